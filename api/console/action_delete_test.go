package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const deleteApp = "/ui/delete?repository=shop/app"

func TestTagDeleteAndUndoAreIdempotent(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "a", "v1", "latest").Digest.String()
	preview := d.get(deleteApp + "&tag=v1")
	preview.has("is kept, with these tags: latest", "None: the image has other tags", "You can undo this until")
	d.wantTag("v1", image)

	d.submit(preview.form("delete")).has("Deleted shop/app:v1.", "shop/app:v1 can still be restored")
	deleted := d.submit(preview.form("delete"))
	deleted.has("was already deleted")
	d.wantTag("v1", "")
	d.wantTag("latest", image)
	d.get(deleteApp + "&tag=v1").has("shop/app:v1 was not found")

	d.loseAndRetry(deleted.form("undo")).has("shop/app:v1 is already restored")
	d.wantTag("v1", image)
	d.submit(preview.form("delete")).has("changed after the preview")
	d.wantTag("v1", image)
	d.submit(d.loseAndRetry(d.get(deleteApp + "&tag=v1").form("delete")).form("undo")).has("Restored shop/app:v1.")
}

func TestDeletionFailsAfterChangeSincePreview(t *testing.T) {
	d := newActionFixture(t)
	first := d.plain("shop/app", "a", "v1").Digest.String()
	tag, image := d.get(deleteApp+"&tag=v1").form("delete"), d.get(deleteApp+"&digest="+first).form("delete")
	whole := d.get(deleteApp).form("delete", "name", "shop/app")
	d.plain("shop/app", "a", "release")
	second := d.plain("shop/app", "b", "v1").Digest.String()
	for _, f := range []form{tag, image, whole} {
		p := d.submit(f)
		if p.has("changed after the preview"); p.status != http.StatusConflict {
			t.Errorf("got %d", p.status)
		}
	}
	d.wantTag("release", first)
	d.wantTag("v1", second)

	for i, query := range []string{"&tag=v1", "&digest=" + second, ""} {
		f := d.get(deleteApp + query).form("delete")
		f.values.Set("name", "shop/app")
		d.between(func() { d.plain("shop/app", "b", "v1", fmt.Sprint("late", i)) })
		d.submit(f).has("changed after the preview", "What will be deleted")
		d.wantTag("v1", second)
	}
}

// tagged pushes an image with n tags, named t0, t1 and so on, and returns its digest.
func (d *actionFixture) tagged(n int) (image string) {
	var tags []string
	for i := range n {
		tags = append(tags, fmt.Sprint("t", i))
	}
	for some := range slices.Chunk(tags, 10) {
		image = d.plain("shop/app", "a", some...).Digest.String()
	}
	return image
}

func TestDeletionDetectsChangesNotShownInPreview(t *testing.T) {
	d := newActionFixture(t)
	image := d.tagged(listedTags)
	f := d.get(deleteApp + "&digest=" + image).form("delete")
	d.plain("shop/app", "a", "z-release") // sorts after the tags that the preview lists
	d.submit(f).has("changed after the preview")

	other := d.plain("shop/app", "b").Digest.String()
	f = d.get(deleteApp).form("delete", "name", "shop/app")
	d.plain("shop/app", "b", "t0") // The counts in the preview do not change.
	d.submit(f).has("changed after the preview")
	d.wantTag("t0", other)
}

func TestResubmittedDeletionAfterUndoDeletesNothing(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "a", "v1")
	for _, query := range []string{"&digest=" + d.plain("shop/app", "b").Digest.String(), ""} {
		f := d.get(deleteApp + query).form("delete")
		f.values.Set("name", "shop/app")
		d.submit(d.submit(f).form("undo")).has("Restored")
		d.submit(f).has("changed after the preview")
	}
}

func TestPreviewOmitsSlowStatistics(t *testing.T) {
	t.Parallel()
	d := newActionFixture(t)
	d.plain("shop/app", "a", "v1")
	d.heavy.Store(true)
	p := d.get(deleteApp)
	p.has("pontoon du shop/app, which has no time limit")
	p.lacks("Can be freed")
	d.heavy.Store(false)
	d.get(deleteApp).has("Can be freed") // This would be rejected if the earlier measurement were still running.
	d.submit(p.form("delete", "name", "shop/app")).has("Deleted")
}

//test:norace
func TestLeaderFinishesInterruptedDeletion(t *testing.T) {
	d := newActionFixture(t)
	image := d.tagged(1300)
	d.submitLosingResponse(d.get(deleteApp).form("delete", "name", "shop/app"))
	tidy := func(after time.Duration) {
		d.clock.Add(int64(after))
		for range 3 {
			d.command(&metav1.Command{Kind: &metav1.Command_Tidy{Tidy: &metav1.Tidy{}}})
		}
	}
	tidy(time.Second)
	d.get("/ui/restore?repository=shop/app").has("is being deleted")
	tidy(time.Minute)
	d.submit(d.click(d.get("/ui/trash"), "Restore shop/app").form("undo")).has("Restored shop/app.")
	d.get(deleteApp + "&digest=" + image).has("What will be deleted")
	d.get(deleteApp).has("Tags 1,300")
}

func TestInterruptedRestoreCanBeFinished(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "a", "v1").Digest.String()
	deletion := d.get(deleteApp).form("delete", "name", "shop/app")
	undo := d.submit(deletion).form("undo")
	d.after.Store(new(func() error { // Fail the third command, after the restore has begun and restored the only tag.
		d.after.Store(new(func() error {
			d.before.Store(new(func() error { return context.DeadlineExceeded }))
			return nil
		}))
		return nil
	}))
	d.submit(undo).has("has not confirmed")
	d.submit(deletion).lacksWithStatus(http.StatusNotFound, "Deleted")
	p := d.click(d.get("/ui/trash"), "Restore shop/app")
	p.has("hidden until you finish the restore")
	d.submit(p.form("undo")).has("Restored shop/app.")
	d.wantTag("v1", image)
}

func TestEmptyTrashSkipsFrozenRepositories(t *testing.T) {
	d := newActionFixture(t)
	for _, repository := range []string{"shop/app", "shop/held"} {
		d.plain(repository, "a", "v1")
		d.plain(repository, "b", "v1")
	}
	freeze := func(ttl int64) {
		d.command(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: &metav1.SetFreeze{Repositories: "shop/held", Reason: "audit", Ttl: ttl}}})
	}
	freeze(1e12)
	f := d.get("/ui/trash/empty?repositories=shop/**").form("empty", "name", "shop/**")
	freeze(0)
	d.submit(f).has("changed after the preview", "2 deleted images and earlier tag versions")
	freeze(1e12)
	p := d.submit(f)
	p.has("only partly emptied", "left out: shop/held")
	p.lists("shop/held:v1")
}

func TestImageDeletionShowsFreedSpaceAndUndoRestoresTags(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "a", "old", "v1", "v1.0").Digest.String()
	d.plain("shop/other", "b", "v1")
	d.submit(d.get(deleteApp + "&tag=old").form("delete"))
	preview := d.get(deleteApp + "&digest=" + image)
	preview.has("Tags v1 v1.0", "Shared (kept) "+size(2048), "Only repositories that you can pull from")

	deleted := d.submit(preview.form("delete"))
	d.wantTag("v1", "")
	deleted.lists("v1", "v1.0")
	d.submit(deleted.form("undo")).has("Restored shop/app@sha256:")
	d.wantTag("v1", image)
	d.wantTag("v1.0", image)
	d.wantTag("old", "")
}

func TestIndexIsDeletableButItsPlatformIsNot(t *testing.T) {
	d := newActionFixture(t)
	index, amd, _ := d.index("shop/app", "a")
	p := d.get(deleteApp + "&digest=" + amd.Digest.String())
	p.offersNo("delete")
	p.lacks("Can be freed")
	p.has("a platform of other images", shortDigest(index.Digest.String()))
	p = d.get(deleteApp + "&digest=" + index.Digest.String())
	p.has("Platforms Also deleted")
	d.submit(d.submit(p.form("delete")).form("undo")).has("Restored")
	d.get(deleteApp + "&digest=" + index.Digest.String()).has("What will be deleted")
}

//test:norace
func TestRepositoryDeletionNeedsNameAndCanBeRestored(t *testing.T) {
	d := newActionFixture(t)
	image := d.tagged(1010) // more tags than one command can remove
	preview := d.get(deleteApp)
	preview.has("Tags 1,010", "Can be freed 2.")
	d.submit(preview.form("delete", "name", "shop/ap")).has("does not match")
	d.wantTag("t0", image)

	d.loseAndRetry(preview.form("delete", "name", "shop/app")).has("Deleted shop/app.", "The list is truncated")
	trash := d.get("/ui/trash?repositories=shop/**")
	trash.lists("shop/app")
	d.submit(d.click(trash, "Restore shop/app").form("undo")).has("Restored shop/app.")
	d.wantTag("t0", image)
	d.wantTag("t999", image)
}

func TestUndoIsOfferedOnlyWithTrash(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "a", "v1")
	image := d.plain("shop/app", "b", "v2").Digest.String()
	forEver := d.click(d.get(deleteApp+"&tag=v1"), "Delete permanently, skipping the trash…")
	forEver.has("This cannot be undone", "Layers are deleted from storage")
	d.submit(forEver.form("delete")).has("does not match")
	d.submit(forEver.form("delete", "name", "shop/app")).has("Deleted shop/app:v1.")
	d.get("/ui/trash").has("The trash is empty")

	d.holdFor(0)
	preview := d.get(deleteApp + "&digest=" + image)
	preview.has("may not be able to undo")
	deleted := d.submit(preview.form("delete"))
	deleted.has("Deleted")
	deleted.offersNo("undo")
}

func TestInterruptedPermanentDeletionIsReported(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "a", "v1")
	p := d.loseAndRetry(d.get(deleteApp+"&forever=1").form("delete", "name", "shop/app"))
	p.has("it is still in the trash")
	p.lists("shop/app")
	d.submit(d.click(p, "Empty the trash").form("empty", "name", "shop/app")).has("The trash was emptied")
	d.get("/ui/trash").lists()
}

func TestDeletionChecksPermissionsAndShowsRestrictions(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "a", "v1").Digest.String()
	f := d.get(deleteApp + "&tag=v1").form("delete")
	d.logIn("ben")
	if got, sent := d.get(deleteApp+"&tag=v1"), d.submit(f); got.status != http.StatusForbidden || sent.status != http.StatusForbidden {
		t.Errorf("a developer: got %d and %d", got.status, sent.status)
	}
	d.grant("user:ben", "maintainer", "shop/app")
	d.get(deleteApp + "&tag=v1").lacks("permanently")
	d.command(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: &metav1.SetFreeze{Repositories: "shop/**", Reason: "audit", Ttl: 1e12}}})
	d.get(deleteApp + "&tag=v1").offersNo("delete")
	p := d.submit(f)
	p.has("audit", "First remove the restrictions")
	d.click(p, "Freezes").has("audit")
	p.offersNo("delete")
	d.wantTag("v1", image)
}

func TestTagRestoreFailsIfPushedAfterPreview(t *testing.T) {
	d := newActionFixture(t)
	first := d.plain("shop/app", "a", "v1").Digest.String()
	second := d.plain("shop/app", "b", "v1").Digest.String()
	d.logIn("ben")
	preview := d.click(d.get("/ui/trash"), "Restore shop/app:v1")
	preview.has("The tag currently points to " + shortDigest(second) + ". After the restore it points to " + shortDigest(first))
	third := d.plain("shop/app", "c", "v1").Digest.String()
	d.submit(preview.form("undo")).has("Restored: 0. Rejected: 1", "was pushed again")
	d.wantTag("v1", third)
	d.submit(d.get(preview.url).form("undo")).has("Restored shop/app:v1.")
	d.wantTag("v1", first)
}

func TestTrashIsPagedAndOnlyPreviewedEntriesAreEmptied(t *testing.T) {
	d := newActionFixture(t)
	for i := range listRows + 2 {
		d.plain("shop/app", fmt.Sprint(i), "a")
	}
	trash := d.get("/ui/trash?repositories=shop/app")
	d.click(trash, "Next").lists("shop/app:a")
	d.get("/ui/trash?repositories=bank").form("/ui/trash") // The search form remains on the error page.

	preview := d.click(trash, "Empty the trash")
	preview.has("51 deleted images and earlier tag versions")
	d.plain("shop/app", "x", "late")
	d.plain("shop/app", "y", "late")
	d.submit(preview.form("empty")).has("does not match")
	d.submit(preview.form("empty", "name", "shop/app")).has("Entries removed: 51")
	again := d.submit(preview.form("empty", "name", "shop/app"))
	again.has("is no longer in the trash")
	again.lists("shop/app:late")
	d.logIn("ben")
	d.get(trash.url).lacks("Empty the trash")
}

func TestDeleteAndUndoIncludePlatformsAndSignatures(t *testing.T) {
	d := newActionFixture(t)
	index, amd, arm := d.index("shop/app", "a", "v1", "latest")
	d.artifact("shop/app", "application/spdx+json", &index)
	d.artifact("shop/app", "application/vnd.in-toto+json", &amd)
	signed := "sha256-" + index.Digest.Encoded() + ".sig"
	signature := d.artifact("shop/app", "application/vnd.dev.cosign.simplesigning.v1+json", nil, signed).Digest.String()
	d.image("shop/app", "arm64", "a", v1.ImageConfig{}, "arm") // The tag keeps this platform.
	d.get(deleteApp).has("Tags 4 Manifests 6")
	d.get(deleteApp + "&tag=arm").has("Deleting the image instead can free " + size(0)) // The index still references it.

	preview := d.get(deleteApp + "&digest=" + index.Digest.String())
	preview.has("Platforms Also deleted", "Signatures and SBOMs Also deleted")
	deleted := d.submit(preview.form("delete"))
	d.get(deleteApp).has("Tags 1 Manifests 1")
	d.wantTag("arm", arm.Digest.String())
	d.submit(deleted.form("undo")).has("Restored")
	d.get(deleteApp).has("Tags 4 Manifests 6")
	d.wantTag(signed, signature)
	d.get("/ui/trash").lists()
}

func TestDeletionReturnsToSearch(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "a", "dev-1", "dev-2", "v1")
	const list = "/ui/repositories/shop/app?order=name&q=dev"
	d.header.Set("Referer", d.server.URL+list)
	deleted := d.submit(d.get(deleteApp + "&tag=dev-1").form("delete"))
	if done, undone := deleted.linkOf("Done"), d.submit(deleted.form("undo")).url; done != list || undone != list {
		t.Errorf("got to %s and %s", done, undone)
	}
}

func TestAReadOnlyNodeOffersNoDeletion(t *testing.T) {
	s := imageFixtureOn(t, func(t testing.TB, changes ...func(*admin.Config)) *harness {
		return newHarness(t, append(changes, func(c *admin.Config) {
			c.ReadOnly = meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE, "is read-only")
		})...)
	})
	s.plain("shop/app", "a", "v1")
	p := s.get(deleteApp + "&tag=v1")
	p.has("is read-only")
	p.offersNo("delete")
}
