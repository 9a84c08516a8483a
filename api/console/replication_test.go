package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func seedReplication(d *actionFixture, project, text string) {
	d.harness.command(`put_remote {remote {name: "%s/seed" url: "https://far.example" user: %q}}`, project, text)
	revision := d.harness.command(`create_mirror {name: "%s/seed" rule {repositories: "%[1]s/**" remote: "%[1]s/seed" remote_repositories: "copy/**"}}`, project)
	d.harness.command(`advance_mirror {name: "%s/seed" revision: %d setbacks {task {repository: "%[1]s/app" reference: "v1"} reason: %[3]q}}`, project, revision, text)
}

// storedRemotes and storedMirrors stand in for the packages of the cluster layer, which the console cannot import. They store
// settings without encryption, and connect to nothing.
type (
	storedRemotes struct{}
	storedMirrors struct{ admin.Mirrors }
)

func (storedRemotes) Advice(*meta.View) []string    { return nil }
func (storedRemotes) Problem(*metav1.Remote) string { return "" }

func (storedRemotes) Check(_ context.Context, row *metav1.Remote, _ string) *adminv1.CheckRemoteResponse {
	if string(row.GetSealed()) != "hunter2" {
		return &adminv1.CheckRemoteResponse{Problem: "wrong password"}
	}
	return &adminv1.CheckRemoteResponse{}
}

func (storedRemotes) Prepare(_ context.Context, was *metav1.Remote, s *adminv1.RemoteSettings) (*metav1.Remote, error) {
	row := proto.CloneOf(was)
	row.Url, row.User, row.Shared, row.BytesPerSecond = s.GetUrl(), s.GetUser(), s.GetShared(), s.GetBytesPerSecond()
	if s.Password != nil {
		row.Sealed = []byte(s.GetPassword())
	}
	if strings.Contains(s.GetUrl(), "@") {
		return nil, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_REMOTE, "the URL has credentials")
	}
	return row, nil
}

func (storedMirrors) Advice(*meta.View) ([]string, error) { return nil, nil }
func (storedMirrors) Check(*metav1.MirrorRule) error      { return nil }

func (storedMirrors) Describe(_ *meta.View, row *metav1.Mirror) (*adminv1.Mirror, error) {
	state := cmp.Or(map[bool]string{true: "paused"}[row.GetPaused()], "active")
	return &adminv1.Mirror{Name: row.GetName(), Rule: row.GetRule(), State: state, RuleRevision: meta.MirrorRuleRevision(row)}, nil
}

// hidesSecret fails if a response has the test's secret anywhere.
func (p testPage) hidesSecret() testPage {
	p.t.Helper()
	if strings.Contains(fmt.Sprint(p.url, p.header, p.body), "hunter2") {
		p.t.Errorf("%s shows a secret:\n%s", p.url, p.body)
	}
	return p
}

func (d *actionFixture) wantMirrorRule(name string, want *metav1.MirrorRule) {
	d.t.Helper()
	d.must(d.ledger.View(d.t.Context(), meta.Read{}, func(v *meta.View) error {
		row, err := v.Mirrors().Named(name)
		if !proto.Equal(row.GetRule(), want) {
			d.t.Errorf("got %v, expected %v", row.GetRule(), want)
		}
		return err
	}))
}

func TestProjectAdminManagesRemotesAndMirrors(t *testing.T) {
	const tab = "/ui/projects/shop/replication"
	d := newActionFixture(t)
	form := d.click(d.click(d.get(tab), "New replication rule"), "New remote registry")
	d.submit(form.form("save-remote", "name", "dr", "url", "https://ci:hunter2@far.example", "password", "hunter2")).hidesSecret().wantStatus(http.StatusBadRequest)
	list := d.submit(form.form("save-remote", "name", "dr", "url", "https://far.example", "user", "ci", "password", "hunter2")).hidesSecret()
	edit := d.click(list, "Edit shop/dr").hidesSecret()
	d.submit(edit.form("save-remote", "bandwidth", "1MiB/s")).has("was saved")
	d.submit(edit.form("test-remote")).has("is reachable")
	d.submit(d.get(edit.url).form("save-remote", "user", ""))
	d.submit(edit.form("test-remote")).has("failed: wrong password")

	details := d.submit(d.click(list, "New replication rule").form("save-mirror", "name", "copy", "tags", "v*, w", "overwrite", "never", "bandwidth", "1234567B/s"))
	d.submit(d.click(details, "Edit").form("save-mirror", "schedule", "@daily")).has("@daily")
	d.wantMirrorRule("shop/copy", &metav1.MirrorRule{
		Repositories: "shop/**", Remote: "shop/dr", RemoteRepositories: "shop/**", Tags: []string{"v*", "w"}, Events: true, Schedule: "@daily",
		Overwrite: metav1.Overwrite_OVERWRITE_NEVER, BytesPerSecond: 1234567,
	})
	d.submit(details.form("run-mirror")).has("was requested")
	d.submit(d.submit(details.form("pause-mirror")).form("resume-mirror")).has("was resumed")
	d.submit(d.click(list, "New replication rule").form("save-mirror", "name", "in", "direction", "pull", "repositories", "shop/base", "remote_repositories", "alpine"))
	d.wantMirrorRule("shop/in", &metav1.MirrorRule{Repositories: "shop/base", Remote: "shop/dr", RemoteRepositories: "alpine", Pull: true})

	d.submit(d.click(list, "Remove shop/dr").form("remove")).has("is used by replication rule shop/copy")
	d.logIn("root").get("/ui/admin/replication").lists("shop/copy", "shop/in")
	d.get("/ui/projects/shop/replication/view?name=other/copy").has("does not exist")
	for _, name := range []string{"copy", "in"} {
		d.submit(d.click(d.get(tab), "Remove "+name).form("remove")).has("was removed")
	}
	d.submit(d.click(d.get("/ui/admin/remotes"), "Remove shop/dr").form("remove")).has("No remote registries")
}
