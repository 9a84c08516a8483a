package console

import (
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestRenameShowsPreviewProgressAndAlias(t *testing.T) {
	const old, preview = "/ui/repositories/shop/app", "/ui/rename?repository=shop/app&to=bank/secret"
	d := newActionFixture(t)
	d.plain("shop/app", "1", "v1")
	finish := func() {
		for range 3 {
			d.command(meta.RenameStep("shop/app", "bank/secret"))
		}
	}
	d.submit(d.click(d.get(old), "Rename").form("preview-rename", "to", "bank/secret")).wantStatus(http.StatusForbidden)
	d.grant("user:ann", "admin", "bank/**")
	page := d.get(preview)
	page.has("shop/app will be renamed to bank/secret", "user:ben", "Podman")
	page.lacks("New name", "becomes public", "becomes private")
	d.grant("user:cy", "viewer", "bank/**")
	page = d.submit(page.form("rename")).wantStatus(http.StatusConflict)

	progress := d.submit(page.form("rename"))
	progress.has("0 of 2 manifests and tags")
	d.submit(progress.form("cancel-rename")).has("Canceled the rename")
	finish()
	d.submit(d.get(preview).form("rename"))
	d.submit(progress.form("cancel-rename")).wantStatus(http.StatusConflict) // the form of the first rename
	finish()

	for _, path := range []string{old, imageV1, preview} {
		d.get(path).has("renamed to bank/secret", "Open repository")
	}
	page = d.logIn("ben").get(old)
	page.has("was renamed")
	page.lacks("bank/secret", "Delete alias")
	page = d.logIn("ann").get(old)
	d.submit(page.form("delete-alias", "confirm", "shop/app")).has("Deleted the alias")
	d.get(old).wantStatus(http.StatusNotFound)
}

func TestRenamePreviewWarnsOfAChangeOfVisibility(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "1", "v1")
	d.plain("site/web", "1", "v1")
	d.grant("anonymous", "viewer", "site/**")
	d.logIn("root").get("/ui/rename?repository=shop/app&to=site/app").has("becomes public")
	d.get("/ui/rename?repository=site/web&to=shop/web").has("becomes private")
}

func TestOverviewCountsARenamedRepositoryOnce(t *testing.T) {
	d := newActionFixture(t)
	d.scanned("shop/app", d.plain("shop/app", "1", "v1"), log4Shell)
	d.submit(d.logIn("root").get("/ui/rename?repository=shop/app&to=bank/app").form("rename"))
	manifestOnly := meta.RenameStep("shop/app", "bank/app")
	manifestOnly.GetContinueRename().Limit = 1
	d.command(manifestOnly)
	d.wantProjectTotals("", "shop|1|0|1|0")
	for range 2 { // the switch, then the cleanup
		d.command(meta.RenameStep("shop/app", "bank/app"))
		d.wantProjectTotals("", "bank|1|0|1|0")
	}
}

func TestARenamesConfirmationDoesNotDependOnTheProgressOfItsPreview(t *testing.T) {
	seen := func(denied, unchecked int64) string {
		_, sum := renamePreview(&adminv1.RenamePreview{Pulls: &adminv1.PullComparison{Denied: denied, Unchecked: unchecked}})
		return sum
	}
	if complete := seen(9, 0); complete != seen(4, 5) || complete != seen(0, 9) || complete == seen(0, 0) {
		t.Error("the fingerprint must depend only on whether pulls may be denied")
	}
}
