package console

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

func seedLocalUser(d *actionFixture, project, text string) {
	name := project + "-maria"
	d.enroll(name)
	d.submit(d.logIn("root").get("/ui/admin/users/edit?name="+name).form("save-user", "full_name", text)).has("Saved " + name)
}

func TestUserListIsSearchableAndPaged(t *testing.T) {
	d := newActionFixture(t)
	f := d.logIn("root").get("/ui/admin/users/new").form("create-user", "email", "team@example.com")
	for i := range listRows + 1 {
		f.values.Set("name", fmt.Sprintf("dev%03d", i))
		d.submit(f).wantStatus(http.StatusOK)
	}
	p := d.submit(d.get("/ui/admin/users").form("search-users", "q", "EXAMPLE.com"))
	last := fmt.Sprintf("dev%03d", listRows)
	p.has("dev000", "Link not used yet")
	p.lacks("Disable ann", last)
	links := p.isText()
	p = d.get(links[slices.IndexFunc(links, func(link string) bool { return strings.Contains(link, "page=") })])
	p.has(last)
	p.lacks("Disable root", "dev000")

	for _, taken := range []string{"dev000", "ann"} {
		f.values.Set("name", taken)
		if p := d.submit(f).wantStatus(http.StatusConflict); p.form("create-user").values.Encode() != f.values.Encode() {
			t.Errorf("the form lost its input:\n%s", p.text())
		}
	}
}

func TestAdminResetsCredentialsAndAuditorCannot(t *testing.T) {
	d := newActionFixture(t)
	d.grant("user:ben", "auditor", policy.Everything)
	d.enroll("maria")
	session := d.newBrowser()
	d.logIn("root").get("/ui/admin/users/reset?name=ann").offersNo("confirm-reset")
	edit := d.get("/ui/admin/users/edit?name=maria").form("save-user", "full_name", "Maria Silva")
	reset := d.get("/ui/admin/users/reset?name=maria").form("confirm-reset")
	remove := d.get("/ui/admin/users/totp?name=maria").form("confirm-removal")
	d.logIn("ben").get("/ui/admin/users/show?name=maria").lacks("Edit", "Reset password", "Remove second factor")
	for _, f := range []form{edit, reset, remove} {
		d.submit(f).wantStatus(http.StatusForbidden)
	}

	d.logIn("root")
	d.submit(edit).has("Maria Silva")
	link := d.submit(reset).copied()
	d.submit(reset).wantStatus(http.StatusConflict) // as a reload does
	d.client.Jar = session
	d.get(accountPath).has("Your session has ended")
	d.logInWith("maria", firstPassword).wantStatus(http.StatusForbidden)
	d.redeem(link, secondPassword)
	d.logInWith("maria", secondPassword).has("Authentication code")

	d.logIn("root")
	d.submit(remove).has("Second factor Off")
	d.newBrowser()
	d.logInWith("maria", secondPassword).has("Log out")
}
