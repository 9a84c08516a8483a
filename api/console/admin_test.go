package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func seedAdministration(d *actionFixture, project, _ string) {
	if project == "shop" { // the objects are registry-wide
		d.submit(d.get("/ui/admin/users/group").form("save-group", "name", "staff", "members", "user:ben")).has("Saved staff")
		d.cacheWaitingImage()
	}
}

// cacheWaitingImage creates the cache hub/**, with an image that has not reached the minimum age.
func (d *actionFixture) cacheWaitingImage() {
	d.t.Helper()
	d.harness.command(`put_remote {remote {name: "upstream" url: "https://upstream.example"}}`)
	d.submit(d.get("/ui/admin/caches/edit").form("save-cache", "prefix", "hub/", "remote", "upstream", "allow", "**", "min_age", "3d")).has("Saved hub/**")
	body := []byte(metatest.Index())
	fetcher := d.pusher.Into("hub/app", push.Caller{Envelope: &metav1.Envelope{Actor: meta.Fetcher()}})
	_, err := fetcher.Manifest(d.t.Context(), packedDigest(v1.Descriptor{Digest: digest.FromBytes(body)}), v1.MediaTypeImageIndex, body, nil, nil)
	d.must(err)
}

func TestAdministrationNeedsARegistryWideRole(t *testing.T) {
	d := newActionFixture(t)
	d.grant("user:ben", "auditor", policy.Everything)
	for _, path := range []string{"users", "access", "caches", "quotas", "gc", "backups", "audit"} {
		d.logIn("ann").get(adminPath + "/" + path).wantStatus(http.StatusForbidden)
		p := d.logIn("ben").get(adminPath + "/" + path).wantStatus(http.StatusOK)
		if p.lacks("Edit", "Remove granted", "New ", "Disable "); len(p.forms()) > 0 {
			t.Errorf("%s offers a form to an auditor", path)
		}
	}
	d.submit(d.get("/ui/admin/quotas/edit").form("save-quota", "project", "shop", "tags", "1")).wantStatus(http.StatusForbidden)
	if p := newLoginHarness(t).get(adminPath); !strings.HasPrefix(p.url, loginPath) {
		t.Errorf("an anonymous visitor got %s", p.url)
	}
	newHarness(t).get("/ui/admin/gc").wantStatus(http.StatusOK).offersNo("run-gc") // as the cluster page, if there are no logins
}

func TestAccessRuleIsPreviewedSavedAndRemoved(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.plain("bank/core", "a", "v1")
	check := func() testPage {
		return d.submit(d.get("/ui/admin/access/check").form("check", "subject", "user:ben", "repository", "bank/core"))
	}
	d.submit(d.click(d.get("/ui/admin/users"), "New group").form("save-group", "name", "tellers", "members", "user:ben\r\nuser:ann")).has("user:ben, user:ann")
	previewed := d.submit(d.click(d.get("/ui/admin/access"), "New rule").form("save-rule-preview", "name", "bank", "who", "group:tellers", "repositories", "bank/**"))
	previewed.has("Add rule bank")
	check().has("Denied")
	d.grant("user:ann", "viewer", "other/**") // an unrelated change
	list := d.submit(previewed.form("save-rule"))
	list.has("Saved bank", "bank group:tellers viewer bank/**", "other/**", "user:root Add rule bank")
	check().has("Allowed", "Rule bank", "tellers")
	d.submit(previewed.form("save-rule")).has("already in use")

	edit, removal := d.click(list, "Edit bank"), d.click(list, "Remove bank")
	d.submit(edit.form("save-rule", "role", "developer")).has("role: − viewer + developer")
	d.submit(edit.form("save-rule", "role", "admin")).wantStatus(http.StatusConflict)
	again := d.submit(removal.form("remove")).wantStatus(http.StatusConflict)
	d.submit(again.form("remove")).has("Removed bank")
	d.submit(again.form("remove")).has("may already have been removed")
	check().has("Denied")
	d.submit(d.click(d.get("/ui/admin/users"), "Remove tellers").form("remove")).has("Removed tellers", "No groups")
}

func TestAccessRuleWithWarningsIsSavedOnlyAfterReview(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	p := d.submit(d.get("/ui/admin/access/rule").form("save-rule", "name", "typo", "who", "user:ann", "repositories", "shpo/**"))
	p.has("Confirmation required", "was not saved yet", "match no repository")
	d.get("/ui/admin/access").lacks("typo")
	p = d.submit(p.form("save-rule", "repositories", "hsop/**"))
	p.has("was not saved yet")
	d.submit(p.form("save-rule")).has("Saved typo")
}

func TestInitialRuleCanBeRemoved(t *testing.T) {
	d := &actionFixture{imageFixture: &imageFixture{harness: newHarnessWith(t, withUsers(t))}}
	d.harness.command(`apply_policy {sections: "rules" policy {rules {name: "operators" who: "user:root" role: "admin" repositories: "**"}}}`)
	list := d.logIn("root").get("/ui/admin/access")
	list.has("No project is private")
	removal := d.click(list, "Remove initial")
	removal.has("These users lose permissions on all repositories: ann, ben")
	d.submit(removal.form("remove")).lacks("No project is private")
}

func TestSubjectsWithSpacesAndCommasSurviveAnEdit(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.harness.command(`apply_policy {revision: %d sections: "groups" policy {groups {name: "g" members: "user:Ann Lee" members: "user:Roe, Ben"}}}`, d.rules().GetRevision())
	d.submit(d.get("/ui/admin/users/group?name=g").form("save-group-preview")).has("Nothing would change")
}

func TestUserCanBeDisabledAndEnabled(t *testing.T) {
	d := newActionFixture(t)
	list := d.submit(d.click(d.logIn("root").get("/ui/admin/users"), "Disable ben").form("set-state"))
	list.has("ben Disabled htpasswd")
	d.wantAccess("ben", "ben", policy.Pull, false)
	d.submit(d.click(list, "Enable ben").form("set-state")).has("ben Active")
	d.wantAccess("ben", "ben", policy.Pull, true)
	d.click(list, "Disable root").has("your own account")
}

func TestCacheIsEditedWithoutRoundingAndReleasesAnImage(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.cacheWaitingImage()
	list := d.get("/ui/admin/caches")
	list.has("hub/** upstream ** 3 days", "hub/app", "in 3 days")
	d.submit(d.click(list, "Edit hub/**").form("save-cache", "size", "500")).has("500 is not a valid size")
	d.submit(d.click(list, "Edit hub/**").form("save-cache", "keep", "soon")).has("soon is not a valid duration")
	d.submit(d.click(list, "Edit hub/**").form("save-cache", "size", "1.5TB", "max_stale", "1d1h1s", "keep", "6m")).has("minutes, not months")
	if f := d.click(list, "Edit hub/**").form("save-cache"); f.values.Get("size") != "1500000000000" || f.values.Get("max_stale") != "25h0m1s" || f.values.Get("min_age") != "3d" {
		t.Errorf("the form has %v", f.values)
	}
	for _, link := range list.isText() {
		if strings.Contains(link, "/release?") {
			d.submit(d.get(link).form("release"))
		}
	}
	d.get(list.url).has("No images are waiting")
	d.submit(d.click(list, "Remove hub/**").form("remove")).has("No pull-through caches")
}

func TestQuotaIsSetInheritedAndRemoved(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("root")
	d.plain("shop/app", "a", "v1")
	list := d.submit(d.get("/ui/admin/quotas/edit?project=*").form("save-quota", "bytes", "1GiB"))
	list.has("Saved the default quota", "Storage 1.0 GiB Tags No limit", "of 1.0 GiB 1 0 B Default quota")
	d.submit(d.click(list, "Edit shop").form("save-quota", "tags", "1.5")).has("not a whole number")
	d.submit(d.click(list, "Edit shop").form("save-quota", "tags", "10")).has("of 1.0 GiB 1 of 10 0 B Own quota")
	for _, project := range []string{"shop", "*"} {
		edit := d.submit(d.click(list, "Set a quota").form("save-quota", "project", project, "tags", "200"))
		edit.has("already has a quota")
		d.submit(edit.form("save-quota")).has("Storage 1.0 GiB Tags No limit", "of 1.0 GiB 1 of 10 0 B Own quota")
	}
	d.submit(d.click(list, "Edit shop").form("save-quota", "tags", "", "bytes", "")).has("0 B Default quota")
	d.submit(d.click(list, "Set a quota").form("save-quota", "project", "shpo", "tags", "5")).has("is it spelled right?")
}

// Plan reports one item more than a page shows.
func (idleCollector) Plan(_ context.Context, _ []string, yield func(*adminv1.PlanCycleResponse) error) error {
	for i := range listRows + 1 {
		item := &adminv1.PlanItem{Action: "delete-orphan", Key: fmt.Sprint("key-", i), Bytes: 1024, Reason: "no row names it"}
		if err := yield(&adminv1.PlanCycleResponse{Kind: &adminv1.PlanCycleResponse_Item{Item: item}}); err != nil {
			return err
		}
	}
	sum := &adminv1.PlanSum{Totals: map[string]*adminv1.PlanTotal{"delete-orphan": {Count: listRows + 1, Bytes: (listRows + 1) << 10}}}
	return yield(&adminv1.PlanCycleResponse{Kind: &adminv1.PlanCycleResponse_Sum{Sum: sum}})
}

func TestGarbageCollectionDryRunAndRun(t *testing.T) {
	d := newActionFixture(t)
	plan := d.click(d.logIn("root").get("/ui/admin/gc"), "Dry run")
	plan.has("Delete orphaned object 51 51.0 KiB", "key-49", "1 more are not shown")
	d.get("/ui/admin/gc").lacks("Cycle requested")
	d.submit(plan.form("/ui/admin/gc")).has("Requested a cycle", "Cycle requested")
}

// troubledStores opens backups, and reports a replica and a scrub that have problems.
type troubledStores struct {
	admin.Backups
	admin.Storage
	ledger meta.Ledger
}

func (s troubledStores) Request(ctx context.Context, by *metav1.Envelope, _ bool) (string, error) {
	id := strings.Repeat("7", 32)
	_, err := s.ledger.Propose(ctx, &metav1.Command{Envelope: by, Kind: &metav1.Command_OpenBackup{OpenBackup: &metav1.OpenBackup{Id: id, Place: "backup"}}})
	return id, err
}

func (troubledStores) StorageStatus(context.Context) *adminv1.GetStorageResponse {
	return &adminv1.GetStorageResponse{Primary: "s3 one", Replica: &adminv1.ReplicaStatus{
		Location: "s3 two", PendingLayers: 4, Problems: []string{"access denied"}, Held: &adminv1.HeldDeletion{Layers: 9, Bytes: 2048},
	}}
}

func (troubledStores) Status(*meta.View, meta.Digest) (*adminv1.ScrubStatus, error) {
	return &adminv1.ScrubStatus{
		Interval: durationpb.New(30 * 24 * time.Hour), DamagedLayers: 1, Damaged: []*adminv1.DamagedLayer{{Digest: "sha256:ab", Fault: "corrupt", Images: []string{"shop/app:v1"}}},
	}, nil
}

func TestBackupsPageStartsABackupAndShowsReplicaAndScrub(t *testing.T) {
	d := &actionFixture{imageFixture: &imageFixture{harness: newLoginHarness(t, func(c *admin.Config) {
		stores := troubledStores{ledger: c.Ledger}
		c.Backups, c.Storage, c.Scrub = stores, stores, stores
	})}}
	p := d.logIn("root").get("/ui/admin/backups")
	p.has("No backups", "Replica s3 two Complete up to Not complete yet Layers waiting to be copied 4 access denied", "(layers: 9, 2.0 KiB)",
		"One pass in 30 days", "Damaged layers 1", "corrupt shop/app:v1")
	d.submit(p.form("back-up")).has("Requested a backup", "Incomplete", strings.Repeat("7", 32))
}
