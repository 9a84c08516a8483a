package adopt

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestImportsAllManifestTypesWithoutReadingLayers(t *testing.T) {
	s := newFixture(t)
	amd, arm := s.image(app, "", "amd"), s.image(app, "", "arm", doc{"mediaType": ""})
	list := s.index(app, "v1", amd, arm)
	docker := s.image(app, "_layers", "amd", doc{"mediaType": meta.MediaTypeDockerManifest})
	large := s.image(app, "large", "large", doc{"annotations": doc{"pad": strings.Repeat("x", meta.MaxInlineBody)}})
	untagged := s.image(app, "", "alone")
	sbom := s.image(app, "", "sbom", doc{"subject": describe(meta.MediaTypeIndex, list), "artifactType": "x/sbom"})
	fallbackTag := strings.Replace(digestOfText(list).String(), ":", "-", 1)
	fallback := s.index(app, fallbackTag, sbom)
	var deep string
	for _, name := range []string{"team", app + "/0/tags", app + "/z", app + "-x"} {
		deep = s.image(name, "v1", "amd")
	}
	s.write(repositories+app+"/_uploads/1/data", "half")
	s.write(repositories+app+"/_uploads/1/startedat", "then")

	const counts, uploaded = "manifests: 12 blobs: 6 new_tags: 8", "uploads team/app|: 1"
	before := s.logIndex()
	s.pass("dry_run: true", counts, uploaded)
	if s.logIndex() != before {
		t.Error("a dry run has written")
	}
	first := s.pass("", counts, uploaded).GetCounts()
	if first.GetRepositories() != 5 || first.GetBytes() != int64(len("{}amdarmlargealonesbom")) {
		t.Errorf("got %v", first)
	}
	s.expectTags(app, map[string]string{"v1": list, "_layers": docker, "large": large, fallbackTag: fallback})
	s.expectTags(app+"/0/tags", map[string]string{"v1": deep})
	for body, want := range map[string]string{arm: meta.MediaTypeImage, list: meta.MediaTypeIndex, docker: meta.MediaTypeDockerManifest, untagged: meta.MediaTypeImage} {
		if got := s.manifest(body).GetMediaType(); got != want {
			t.Errorf("%s is %q, expected %s", body, got, want)
		}
	}
	for _, content := range []string{"amd", large} {
		if b := s.layer(app, content); b.GetStore() != "old" || b.GetKey() != dataKey(digestOfText(content)) || b.GetSize() != int64(len(content)) {
			t.Errorf("%.20s lies at %v", content, b)
		}
	}
	if slices.Contains(s.reads, "open "+dataKey(digestOfText("amd"))) {
		t.Error("a layer was read")
	}
	s.view(func(v *meta.View) {
		found, _, err := v.Referrers(app, digestOfText(list), "x/sbom", meta.ReferrerCursor{}, 10)
		if err != nil || len(found) != 1 || found[0].Digest != digestOfText(sbom) {
			t.Errorf("referrers: got %v, %v", found, err)
		}
	})
	before = s.logIndex()
	if n := s.pass("", "unchanged_tags: 8", uploaded).GetCounts(); n.GetRepositories() != 5 || n.GetKeys() != first.GetKeys() {
		t.Errorf("a listing in stretches has %v, the whole one %v", n, first)
	}
	if len(s.reads) > 0 || s.logIndex() != before+1 {
		t.Errorf("a pass without changes has read %q, and proposed %d commands", s.reads, s.logIndex()-before)
	}
}

func TestImportsTimestampsAndTagHistory(t *testing.T) {
	s := newFixture(t)
	var bodies []string
	var dates []int64
	move := func(n int) {
		for range n {
			bodies, dates = append(bodies, s.image(app, "latest", fmt.Sprint(len(bodies)))), append(dates, s.date.UnixNano())
		}
	}
	move(4)
	s.remove(linkKey(app, inRevisions, digestOfText(bodies[0])))
	s.pass("", "manifests: 3 blobs: 4 new_tags: 1 former_values: 2")
	move(2)
	s.pass("", "manifests: 2 blobs: 2 moved_tags: 1 former_values: 1")
	s.view(func(v *meta.View) {
		life, _, err := v.History().Life(emptyIdentity(), app, meta.Point{})
		must(t, err)
		values, _, err := v.History().Of(life, "latest", "", 10)
		if must(t, err); len(values) != 5 {
			t.Fatalf("got %v", values)
		}
		for i, value := range values {
			if meta.Digest(value.GetDigest()) != digestOfText(bodies[5-i]) || value.GetSince().GetWallTime() != dates[5-i] || !v.History().Restorable(value) {
				t.Errorf("value %d: got %v, expected %s since %d", i, value.FormerValue, bodies[5-i], dates[5-i])
			}
		}
		if got := values[4].GetEnded().GetWallTime(); got != dates[2] {
			t.Errorf("the first ended at %d, expected %d", got, dates[2])
		}
	})
	if got := s.manifest(bodies[1]).GetPushed().GetWallTime(); got != dates[1] {
		t.Errorf("a manifest was pushed at %d, expected %d", got, dates[1])
	}
}

func TestBrokenItemsAreReportedAndSkipped(t *testing.T) {
	s := newFixture(t)
	good := s.image(app, "good", "good")
	s.write(tagKey(app, "mended"), "\ufeff"+digestOfText(good).String()+"\r\n")
	wrongSize := s.image(app, "liar", "x", doc{"layers": []doc{{"digest": s.blob(app, "whole")["digest"], "size": 1}}})
	removed, zero, short := s.image(app, "gone", "gone"), s.image(app, "zero", "zero"), s.image(app, "short", "short")
	s.remove(dataKey(digestOfText("gone")))
	s.write(dataKey(digestOfText("zero")), "")
	s.write(dataKey(digestOfText("short")), "sho")
	child := s.image(app, "", "child")
	orphaned := s.index(app, "orphaned", good, child)
	s.remove(linkKey(app, inRevisions, digestOfText(child)))
	bodiless, altered := s.image(app, "", "bodiless"), s.image(app, "", "altered")
	s.remove(dataKey(digestOfText(bodiless)))
	s.write(dataKey(digestOfText(altered)), good)
	schema1, garbage := s.put(app, "ancient", `{"schemaVersion":1,"fsLayers":[]}`), s.put(app, "", "<html>")
	s.write(tagKey(app, "empty"), "")
	s.write(tagKey(app, "dangling"), digestOfText("nothing").String())
	s.write(tagKey(app, "a\x1b[2J\xff"), digestOfText(good).String())
	s.image("Team/App", "v1", "good")

	res := s.pass("", "manifests: 2 blobs: 3 new_tags: 3 failed_tags: 8 failed_manifests: 8 failed_repositories: 1",
		manifestNote(noteMissing, removed, "its object is missing"), "missing team/app gone|its blob "+digestOfText("gone").String(),
		manifestNote(noteDamaged, zero, "has 0 bytes"), "damaged team/app zero", manifestNote(noteDamaged, short, "does not match its digest: it has 3 bytes, expected 5"), "damaged team/app short",
		manifestNote(noteMissing, orphaned, digestOfText(child).String()), "missing team/app orphaned|validation.manifests.sparse",
		manifestNote(noteMissing, bodiless, "its object is missing"), manifestNote(noteDamaged, altered, "does not match its digest"), manifestNote(noteDamaged, garbage, "JSON"),
		manifestNote(noteSchema1, schema1, ""), "schema1 team/app ancient", "damaged team/app empty|expected a digest", "missing team/app dangling",
		`name team/app "a\x1b[2J\xff"`, "name Team/App|lowercase")
	s.expectTags(app, map[string]string{"good": good, "mended": good, "liar": wrongSize})
	if s.layer(app, "whole").GetSize() != 5 || !strings.Contains(fmt.Sprint(res.GetWarnings()), "--harbor") {
		t.Errorf("got %v, and warnings %q", s.layer(app, "whole"), res.GetWarnings())
	}

	settings := meta.DefaultSettings()
	settings.SparseIndexes, settings.SparseImages = true, true
	must(t, s.solo.Configure(t.Context(), settings))
	_, err := s.try("")
	must(t, err)
	s.expectTags(app, map[string]string{"good": good, "mended": good, "liar": wrongSize, "orphaned": orphaned, "gone": removed, "zero": zero, "short": short})
	if b := s.layer(app, "short"); b != nil {
		t.Errorf("a damaged layer is served: %v", b)
	}
}

func TestReferenceToUnlinkedLayerGrantsNoAccess(t *testing.T) {
	s := newFixture(t)
	s.image("secret/app", "v1", "secret")
	unlinked := s.image(app, "", "x", doc{"layers": []doc{describe("x/y", "secret")}})
	const foreign = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"
	s.blob(app, "own")
	s.image(app, "foreign", "x", doc{"layers": []doc{describe(foreign, "secret"), describe(foreign, "own")}})
	s.pass("", "manifests: 2 blobs: 3 new_tags: 2 failed_manifests: 1", manifestNote(noteMissing, unlinked, "does not have it"))
	if s.layer(app, "secret") != nil || s.layer(app, "own") == nil {
		t.Errorf("got %v and %v", s.layer(app, "secret"), s.layer(app, "own"))
	}
}

func TestLaterPassSyncsAndPreservesLocalChanges(t *testing.T) {
	s := newFixture(t)
	v1 := s.image(app, "", "1")
	for _, tag := range []string{"same", "moved", "deleted", "renewed", "ours", "both", "ours-deleted", "removed", "removed-moved", "confirmed"} {
		s.put(app, tag, v1)
	}
	s.image("team/whole", "v1", "1")
	unwanted, retracted := s.image(app, "", "unwanted"), s.image(app, "", "retracted")
	earlier := s.push(app, "earlier", "pushed before the first pass")
	s.put(app, "earlier", v1)
	s.pass("", "manifests: 4 blobs: 4 new_tags: 11 kept_tags: 1", "kept team/app earlier")

	v2, ours := s.image(app, "new", "2"), "pushed here"
	for _, tag := range []string{"moved", "both", "removed-moved"} {
		s.put(app, tag, v2)
	}
	s.put(app, "renewed", v1)
	for _, tag := range []string{"deleted", "ours-deleted", "confirmed"} {
		s.untag(app, tag)
	}
	s.remove(repositories + "team/whole")
	s.remove(linkKey(app, inRevisions, digestOfText(retracted)))
	for _, tag := range []string{"ours", "both", "ours-deleted"} {
		s.push(app, tag, ours)
	}
	s.push(app, "confirmed", v1)
	s.do(`delete_tag {repository: %q tag: "removed"}`, app)
	s.do(`delete_tag {repository: %q tag: "removed-moved"}`, app)
	s.do(`delete_manifest {repository: %q digest: %+q}`, app, digestOfText(unwanted).Bytes())

	s.pass("", "manifests: 1 blobs: 1 new_tags: 2 moved_tags: 2 deleted_tags: 1 unchanged_tags: 5 kept_tags: 3", "deleted team/app deleted",
		"kept team/whole v1|whole repository was deleted", "kept team/app earlier", "kept team/app both|"+digestOfText(v2).String(), manifestNote(noteDeleted, retracted, ""), "deleted team/whole "+digestOfText(v1).String())
	want := map[string]string{
		"same": v1, "moved": v2, "renewed": v1, "ours": ours, "both": ours, "ours-deleted": ours, "removed-moved": v2, "new": v2, "earlier": earlier, "confirmed": v1,
	}
	s.expectTags(app, want)
	s.expectTags("team/whole", map[string]string{"v1": v1})
	s.do(`delete_tag {repository: "team/whole" tag: "v1"}`)
	if s.manifest(unwanted) != nil || slices.Contains(s.reads, "open "+tagKey(app, "same")) {
		t.Errorf("what was deleted here is %v; it has read %q", s.manifest(unwanted), s.reads)
	}

	s.do(`delete_tag {repository: %q tag: "both"}`, app)
	s.pass("again: true", "manifests: 1 new_tags: 2 unchanged_tags: 7 kept_tags: 1", "kept team/app earlier")
	want["both"], want["removed"] = v2, v1
	s.expectTags(app, want)
}

func TestConcurrentPushIsPreserved(t *testing.T) {
	s := newFixture(t)
	s.image(app, "raced", "1")
	other := s.image(app, "other", "2")
	s.beforePropose = func(*metav1.Command) error {
		s.push(app, "raced", "ours")
		return nil
	}
	s.pass("", "manifests: 2 blobs: 3 new_tags: 1 kept_tags: 1", "kept team/app raced")
	s.expectTags(app, map[string]string{"raced": "ours", "other": other})
}

func TestSlowPassDoesNotOverwriteLaterPass(t *testing.T) {
	s := newFixture(t)
	s.image(app, "latest", "1")
	var newer string
	s.beforePropose = func(*metav1.Command) error {
		s.beforePropose, newer = nil, s.image(app, "latest", "2")
		_, err := s.try("")
		return err
	}
	s.pass("", "manifests: 1 blobs: 2 failed_tags: 1", "refused team/app latest|another import")
	s.expectTags(app, map[string]string{"latest": newer})
}

func TestDetectsTagChangeWithSameTimestamp(t *testing.T) {
	s := newFixture(t)
	s.date = time.Now().Add(-time.Hour)
	s.image(app, "latest", "1")
	s.pass("", "manifests: 1 blobs: 2 new_tags: 1")
	s.date = s.date.Add(-time.Hour)
	second := s.image(app, "latest", "2")
	s.pass("", "manifests: 1 blobs: 1 moved_tags: 1")
	s.expectTags(app, map[string]string{"latest": second})
	s.view(func(v *meta.View) {
		if row, _ := v.Tag(app, "latest"); meta.ProvenanceOf(row).GetTime() <= row.GetPushed().GetWallTime() {
			t.Errorf("a mirror would not take the second for later: %v", row)
		}
	})
}

func TestIncompleteListingDeletesNothing(t *testing.T) {
	s := newFixture(t)
	v1 := s.image(app, "v1", "1")
	s.pass("", "manifests: 1 blobs: 2 new_tags: 1")
	v2 := s.image(app, "v2", "2")
	s.hidden = func(key string) bool {
		return strings.Contains(key, "/tags/v1/") || strings.Contains(key, "/_layers/") || key == linkKey(app, inRevisions, digestOfText(v2))
	}
	s.pass("", "manifests: 1 blobs: 1 new_tags: 1 unchanged_tags: 1")
	s.expectTags(app, map[string]string{"v1": v1, "v2": v2})
}

func TestFailingOrEmptyStoreDeletesNoTag(t *testing.T) {
	s := newFixture(t)
	want := map[string]string{"v1": s.image(app, "v1", "1"), "v2": s.image(app, "v2", "2")}
	s.pass("", "manifests: 2 blobs: 3 new_tags: 2")
	s.untag(app, "v1")
	s.beforeRead = func(verb, _ string) error {
		if verb == "open" {
			return blobs.ErrUnavailable
		}
		return nil
	}
	if _, err := s.try(""); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("got %v", err)
	}
	s.beforeRead = func(verb, _ string) error {
		if verb == "open" {
			s.remove(repositories)
		}
		return nil
	}
	if _, err := s.try(""); err == nil || !strings.Contains(err.Error(), "is now empty") {
		t.Errorf("got %v", err)
	}
	s.expectTags(app, want)
}

func TestInterruptedPassResumes(t *testing.T) {
	s, want := newFixture(t), map[string]string{}
	for i := range 60 {
		tag := fmt.Sprint("v", i)
		want[tag] = s.index(app, tag, s.image(app, "", tag))
	}
	passes := 0
	for err := errors.New("not begun"); err != nil; passes++ {
		taken := false
		s.beforePropose = func(c *metav1.Command) error {
			if n := len(c.GetAdoptContent().GetManifests()) + len(c.GetAdoptContent().GetTags()); n > batchWork {
				t.Errorf("a command has %d items", n)
			}
			if !taken {
				_, err := s.solo.Propose(t.Context(), c)
				taken = err == nil
			}
			return meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, "the leader has died")
		}
		if _, err = s.try(""); passes > 20 {
			t.Fatalf("it does not end: %v", err)
		}
	}
	if s.expectTags(app, want); passes < 5 {
		t.Errorf("it took %d passes", passes)
	}
}

func TestPassRetriesTransientErrors(t *testing.T) {
	s := newFixture(t)
	s.Patience = time.Hour
	s.image(app, "latest", "1")
	latest := s.image(app, "latest", "2")
	s.image("team/next", "v1", "1")
	failed := map[string]bool{}
	s.beforeRead = func(verb, key string) error {
		if verb == "list" && key != tagKey("team/next", "v1") || failed[verb] {
			return nil
		}
		failed[verb] = true
		return blobs.ErrUnavailable
	}
	s.beforePropose = func(c *metav1.Command) error {
		if c.GetAdoptContent().GetRepository() != app {
			return nil
		}
		s.beforePropose = nil
		_, err := s.solo.Propose(t.Context(), c)
		return errors.Join(err, meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, "the leader has died"))
	}
	s.pass("", "manifests: 3 blobs: 3 new_tags: 2 former_values: 1")
	s.expectTags(app, map[string]string{"latest": latest})
	s.view(func(v *meta.View) {
		life, _, _ := v.History().Life(emptyIdentity(), app, meta.Point{})
		if values, _, _ := v.History().Of(life, "latest", "", 10); len(values) != 2 || len(failed) != 3 {
			t.Errorf("the history is %v, after failures of %v", values, failed)
		}
	})
}

func TestPatternLimitsImportedRepositories(t *testing.T) {
	s := newFixture(t)
	v1 := s.image(app, "v1", "1")
	s.image("teams/app", "v1", "1")
	s.pass(`repositories: "team/**"`, "manifests: 1 blobs: 2 new_tags: 1")
	s.untag(app, "v1")
	s.pass(`repositories: "teams/app"`, "manifests: 1 new_tags: 1")
	s.expectTags(app, map[string]string{"v1": v1})
	if _, err := s.try(`repositories: "Team/["`); meta.KindOf(err) != metav1.Kind_KIND_INVALID {
		t.Errorf("got %v", err)
	}
}

func TestRecognizesUnsupportedLayouts(t *testing.T) {
	hex := strings.Repeat("ab", 32)
	for key, want := range map[string]string{
		"zot/team/app/blobs/sha256/" + hex:                 "written by zot",
		"app/oci-layout":                                   "pontoon import layout",
		"datastorage/registry/sha256/ab/" + hex:            "belongs to Quay",
		"prod/" + dataKey(digestOfText("x")):               `add "prod" to its rootdirectory`,
		"blobs/sha256/ab/" + hex + "/data":                 "must end before docker/registry/v2/",
		"notes.txt":                                        "has no docker/registry/v2/",
		dataKey(digestOfText("x")):                         "has nothing under",
		linkKey(app, inRevisions, digestOfText("tagless")): "Harbor keeps tags in its database",
	} {
		s := newFixture(t)
		s.write(key, "")
		before := s.logIndex()
		if _, err := s.try(""); meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED || !strings.Contains(err.Error(), want) || s.logIndex() != before {
			t.Errorf("%s: got %v, expected %q", key, err, want)
		}
	}
	s := newFixture(t)
	s.image(app, "", "1")
	s.pass("without_tags: true", "manifests: 1 blobs: 2")
}

// The old registry gets the images from a replication rule, before they are deleted here.
func TestPassRevivesNothingThatWasDeletedBeforeItWasSeen(t *testing.T) {
	s := newFixture(t)
	v1 := s.image(app, "v1", "1")
	s.pass("", "manifests: 1 blobs: 2 new_tags: 1")
	replicated := func(repository, tag, layer string) string {
		return s.push(repository, tag, s.image(repository, tag, layer))
	}
	leak, untagged, kept := replicated(app, "leak", "2"), replicated(app, "former", "3"), replicated(app, "dropped", "4")
	s.untag(app, "former")
	replicated("team/whole", "v1", "5")
	for _, body := range []string{leak, untagged} {
		s.do(`delete_manifest {repository: %q digest: %+q for_ever: true}`, app, digestOfText(body).Bytes())
	}
	s.do(`delete_tag {repository: %q tag: "dropped"}`, app)
	s.do(`delete_repository {repository: "team/whole" limit: 100}`)
	s.pass("dry_run: true", "unchanged_tags: 4")
	s.pass("", "unchanged_tags: 4")
	s.expectTags(app, map[string]string{"v1": v1})
	if s.manifest(leak) != nil || s.manifest(untagged) != nil {
		t.Errorf("got %v and %v", s.manifest(leak), s.manifest(untagged))
	}

	s.date = time.Now()
	s.put(app, "pushed-again", untagged)
	s.pass("", "kept_tags: 1 unchanged_tags: 4", "kept "+app+" pushed-again|deleted here", manifestNote(noteKept, untagged, ""))
	s.pass("again: true", "manifests: 3 blobs: 3 new_tags: 4 unchanged_tags: 1")
	s.expectTags(app, map[string]string{"v1": v1, "leak": leak, "dropped": kept, "pushed-again": untagged})
}

func TestTagThatAPassDeletedIsImportedAgain(t *testing.T) {
	s := newFixture(t)
	v1 := s.image(app, "v1", "1")
	s.put(app, "other", v1)
	s.pass("", "manifests: 1 blobs: 2 new_tags: 2")
	s.untag(app, "v1")
	s.pass("", "deleted_tags: 1 unchanged_tags: 1", "deleted team/app v1")
	s.put(app, "v1", v1)
	s.pass("", "new_tags: 1 unchanged_tags: 1")
}
