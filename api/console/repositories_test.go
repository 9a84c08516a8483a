package console

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	editReadme = "/ui/readme/edit?repository=shop/app"
	appTags    = "/ui/repositories/shop/app"
)

func seedReadme(d *actionFixture, project, text string) {
	readme := "# " + text + "\n\n[link](javascript:x-foreign) ![image](https://example.com/a.png)\n\n" + text
	d.submit(d.get("/ui/readme/edit?repository="+project+"/app").form("save-readme", "description", text, "readme", readme)).has("Saved")
}

// oneDenialEach reports a denial that names its subject, and a node that did not respond.
type oneDenialEach struct{}

func (oneDenialEach) List(_ context.Context, subject string) (*adminv1.ListDenialsResponse, error) {
	d := &auditv1.Denial{Operation: "check", Repository: "other/app", Reference: "v1", Cause: "permission", Reason: subject + " may not pull", Count: 3}
	return &adminv1.ListDenialsResponse{Denials: []*auditv1.Denial{d}, MissingNodes: 1}, nil
}

func TestDeveloperSeesOwnDenials(t *testing.T) {
	d := newActionFixture(t)
	d.logIn("ben")
	d.get(denialsPath).has("other/app:v1", "No permission", "user:ben may not pull", "Ask an admin", "HEAD request", "3 requests", "1 node did not respond")
}

func TestDeveloperEditsDescriptionAndReadme(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "a", "v1")
	d.logIn("ben")
	edit := d.click(d.click(d.get(appTags), "README"), "Edit description and README")
	d.submit(edit.form("save-readme-preview", "readme", "**draft**")).has("draft")
	d.submit(edit.form("save-readme", "description", strings.Repeat("x", 257))).has("at most 256")
	d.submit(edit.form("save-readme-preview", "readme", strings.Repeat("x", 70_000))).has("larger than 64 KiB")
	p := d.submit(edit.form("save-readme", "description", "Checkout", "readme", "\uFEFF    code\r\n\r\n# Usage\r\n"))
	if p.has("Saved", "Checkout", "Last changed"); !strings.Contains(p.body, "<pre><code>code\n</code></pre>\n<h2 id=\"readme-usage\">") {
		t.Errorf("the README is not rendered:\n%s", p.body)
	}
	d.get("/ui/projects/shop").has("Checkout")
	d.submit(edit.form("save-readme", "readme", "from an outdated form")).wantStatus(http.StatusConflict).has("from an outdated form")

	d.logIn("ann")
	undo := d.submit(d.get(deleteApp).form("delete", "name", "shop/app"))
	d.get("/ui/readme?repository=shop/app").wantStatus(http.StatusNotFound)
	d.submit(undo.form("undo"))
	d.get("/ui/readme?repository=shop/app").has("Checkout", "Usage")
	d.submit(d.get("/ui/freeze?repositories=shop/app").form("freeze", "reason", "release"))
	d.get("/ui/readme?repository=shop/app").offersNo("edit-readme")
	d.submit(d.get(editReadme).form("save-readme", "readme", "x")).has("frozen")
}

func TestSeveralTagsAreDeletedAndRestored(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "a", "a", "b", "moved", "v1", "unselected").Digest.String()
	d.submit(d.get("/ui/protect?repository=shop/app&tag=v1").form("protect"))
	list := d.get(appTags + "?order=name")
	d.submit(list.form("delete-selected")).has("Select at least one tag")
	if n := strings.Count(d.click(list, "Select all").body, `" checked>`); n != 5 || strings.Contains(list.body, `" checked>`) {
		t.Errorf("Select all checks %d boxes", n)
	}

	selection := list.form("delete-selected")
	selection.values["tag"] = []string{"a", "b", "moved", "v1", "absent"}
	preview := d.submit(selection)
	preview.has("Delete 3 tags?", "1 tag cannot be deleted", "is protected by rule", "Already deleted", "You can undo this until")
	d.wantTag("a", image)
	other := d.plain("shop/app", "b", "moved").Digest.String()
	result := d.submit(preview.form("delete"))
	result.has("Deleted 2 tags", "2 tags cannot be deleted", "is protected by rule", "after the preview")
	for tag, want := range map[string]string{"a": "", "b": "", "moved": other, "v1": image, "unselected": image} {
		d.wantTag(tag, want)
	}

	d.plain("shop/app", "b", "b")
	d.submit(result.form("undo")).has("Restored: 1. Rejected: 1.", "was pushed again")
	d.submit(preview.form("delete")).has("Deleted 0 tags") // an old form does not delete restored tags
	d.wantTag("a", image)
	d.wantTag("b", other)

	selection.values["tag"] = []string{"a", "b"}
	done := d.submit(d.submit(d.submit(selection).form("delete")).form("undo"))
	if done.has("Restored a, b"); !strings.Contains(done.url, "order=name") {
		t.Errorf("undo returns to %s", done.url)
	}
	d.wantTag("b", other)
	d.logIn("ben")
	d.get(appTags).offersNo("delete-selected")
	d.submit(selection).wantStatus(http.StatusForbidden)
}

func TestListsShowPullsAndOneProjectSize(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "same", "v1")
	d.plain("shop/web", "same", "v1")
	pulls := []*metav1.PullCount{{Repository: "shop/app", Digest: packedDigest(image).Bytes(), Count: 4321}}
	d.command(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{Pulls: pulls}}})
	for _, path := range []string{home, "/ui/projects/shop", appTags} {
		d.get(path).has("4,321", "Last push")
	}
	d.clock.Add(1)
	d.plain("shop/web", "same", "v2")
	for order, want := range map[string]string{"pushed": "shop/web", "pulls": "shop/app"} {
		if got := d.get("/ui/projects/shop?order=" + order).rowNames(); got[0] != want {
			t.Errorf("order %s: got %v", order, got)
		}
	}

	var shared, sum int64
	d.must(d.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		standing, err := v.Quotas().Of("shop")
		app, _ := v.Repository("shop/app")
		shared, sum = standing.Used, 2*app.GetBytes()
		return err
	}))
	for _, path := range []string{home, "/ui/projects/shop"} {
		p := d.get(path)
		p.has(size(shared))
		p.lacks(size(sum))
	}
}
