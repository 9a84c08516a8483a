package console

import (
	"net/http"
	"testing"
)

const imageV1 = "/ui/image?repository=shop/app&reference=v1"

func TestAddingATagOverwritesOnlyTheConfirmedImage(t *testing.T) {
	d := newActionFixture(t)
	first, second := d.plain("shop/app", "1", "v1").Digest.String(), d.plain("shop/app", "2", "stable", "other").Digest.String()
	page := d.click(d.logIn("ben").get(imageV1), "Add tag")
	d.plain("shop/app", "pushed while the form is open", "v1")
	for range 2 {
		d.submit(page.form("add-tag", "tag", "new")).has("Added the tag shop/app:new")
	}
	d.wantTag("new", first)
	d.submit(page.form("add-tag", "tag", "no tag")).wantStatus(http.StatusBadRequest)

	rejected := d.audit.rejected.Load()
	asked := d.submit(page.form("add-tag", "tag", "stable")).wantStatus(http.StatusUnprocessableEntity)
	confirmed := "shop/app:stable@" + second
	asked.has("already points to another image", confirmed)
	d.submit(asked.form("add-tag"))
	d.wantTag("stable", second)
	d.submit(asked.form("add-tag", "overwrite", confirmed, "tag", "other"))
	d.wantTag("other", second)

	third := d.plain("shop/app", "3", "stable").Digest.String()
	asked = d.submit(asked.form("add-tag", "overwrite", confirmed))
	d.wantTag("stable", third)
	d.submit(asked.form("add-tag", "overwrite", "shop/app:stable@"+third)).has("Added")
	d.wantTag("stable", first)
	if n := d.audit.rejected.Load() - rejected; n != 0 {
		t.Errorf("the prompts left %d rejected calls in the audit log", n)
	}

	d.between(func() { d.plain("shop/app", "2", "raced") })
	d.submit(page.form("add-tag", "tag", "raced")).wantStatus(http.StatusConflict)
	d.wantTag("raced", second)
}

func TestCopyObeysPermissionsAndRulesOfTheTarget(t *testing.T) {
	d := newActionFixture(t)
	index, _, _ := d.index("base/app", "1", "v1")
	d.artifact("base/app", "application/spdx+json", &index)
	protected := d.plain("shop/app", "2", "seed").Digest.String()
	seedProject(d, "shop", "text")
	seedPolicies(d, "shop", "text")
	d.grant("user:ben", "viewer", "base/**")
	source := d.logIn("ben").get("/ui/image?repository=base/app&reference=v1")
	source.offersNo("to-add-tag")
	page := d.click(source, "Copy to project")

	d.submit(page.form("copy-image", "project", "bank")).wantStatus(http.StatusForbidden)
	denied := d.submit(page.form("copy-image", "project", "shop", "tag", "seed")).wantStatus(http.StatusConflict)
	if got := denied.linkOf(accessLink); got != "/ui/projects/shop/access" {
		t.Errorf("the denial links to %q", got)
	}
	d.wantTag("seed", protected)
	d.submit(page.form("copy-image", "project", "shop", "tag", "unused")).has("shop/signed")
	d.wantTag("unused", "")
	d.submit(page.form("copy-image", "project", "shop")).has("Copied the image to shop/app:v1", "linux/arm64", "application/spdx+json")
	d.wantTag("v1", index.Digest.String())
}
