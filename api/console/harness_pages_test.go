package console

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"
	"golang.org/x/net/html/atom"
)

// seed creates a feature's objects in a project, so that links lead to all pages of the feature. It puts text into every
// field that accepts free text. It runs as root, for the projects shop and bank, each of which has a repository app.
type seed func(d *actionFixture, project, text string)

var seeds = []seed{seedAdministration, seedAlerts, seedAudit, seedImported, seedLocalUser, seedPolicies, seedProject, seedReplication, seedReadme, seedSecurity, seedWebhook}

// forms returns the POST forms in the main part of a page.
func (p testPage) forms() (all []form) {
	page, err := html.Parse(strings.NewReader(p.body))
	if err != nil {
		p.t.Fatal(err)
	}
	for main := range page.Descendants() {
		if main.DataAtom != atom.Main {
			continue
		}
		for n := range main.Descendants() {
			if method, _ := attribute(n, "method"); n.DataAtom == atom.Form && method == "post" {
				all = append(all, p.formAt(n))
			}
		}
	}
	return all
}

func TestProjectAdminCannotSeeOrChangeAnotherProject(t *testing.T) {
	const secret = "classified"
	d := newActionFixture(t)
	d.logIn("root")
	for project, text := range map[string]string{"shop": "ordinary", "bank": secret} {
		d.plain(project+"/app", text, "v1")
		for _, seed := range seeds {
			seed(d, project, text)
		}
	}
	var paths []string
	var forms []form
	for _, found := range d.crawl() {
		paths = append(paths, found...)
	}
	for _, path := range paths {
		if strings.Contains(path, "bank") || strings.HasPrefix(path, adminPath) {
			forms = append(forms, d.get(path).forms()...)
		}
	}

	// The status depends on the page. A server error or a rate limit would hide everything.
	statuses := []int{http.StatusOK, http.StatusBadRequest, http.StatusForbidden, http.StatusNotFound, http.StatusConflict}
	hides := func(p testPage, text string) {
		t.Helper()
		if !slices.Contains(statuses, p.status) {
			t.Errorf("%s: got %d, expected one of %v", p.url, p.status, statuses)
		}
		p.lacksWithStatus(p.status, text)
	}
	d.logIn("ann")
	for _, path := range paths {
		p := d.get(path)
		hides(p, secret)
		if !strings.Contains(path, "bank") {
			hides(p, "bank")
		}
		if rest, ok := strings.CutPrefix(path, projectsPath+"bank/"); ok {
			p.wantStatus(http.StatusNotFound)
			d.get(projectsPath + "shop/" + rest).lacks(secret) // the other project's names under the visitor's own project
		}
	}
	for _, f := range forms {
		p := d.submit(f)
		hides(p, secret)
		if strings.Contains(p.body, `class="note notice good"`) {
			t.Errorf("%s accepted %v:\n%s", f.action, f.values, p.text())
		}
	}
}

func TestFormKeepsInputExceptSecretsAndDetectsChanges(t *testing.T) {
	d := newActionFixture(t)
	state, saved := "1", ""
	d.console.projectTab("settings/test", func(v *visit, at place) (*page, error) {
		return &page{Title: "Test", Body: []element{section{Title: plain("Card"), Body: []element{&inputForm{
			ID: "save", Key: "frame.button.save", Seen: state,
			Fields: formFields{
				{Name: "name", Key: "act.name", Value: "initial"},
				{Name: "password", Key: "act.name", Kind: secretField},
				{Name: "text", Key: "act.name", Kind: areaField},
				{Name: "on", Key: "act.name", Kind: checkField, Value: checked(true)},
				{Name: "one", Key: "act.name", Kind: selectField, Choices: []string{"a", "b"}},
				{Name: "many", Key: "act.name", Kind: checksField, Choices: []string{"a", "b"}, Value: "a b"},
			},
			Preview: func() (element, error) { return paragraph(plain("would save " + v.form("name"))), nil },
			Do: func() error {
				if v.form("name") == "wrong" {
					return badRequest("act.bad.span")
				}
				saved = v.formText("text") + strings.Join(v.formList("many"), "+")
				return v.done(projectsPath+at.Name(), "frame.copied")
			},
		}}}}}, nil
	})
	first := d.get("/ui/projects/shop/settings/test")
	f := first.form("save", "name", "wrong", "password", "hunter2", "text", "x\n</textarea>", "one", "b")
	f.values.Del("on")
	p := d.submit(f).wantStatus(http.StatusBadRequest)
	f.values.Set("password", "")
	if p.has("Choose a duration"); strings.Contains(p.body, "hunter2") || p.form("save").values.Encode() != f.values.Encode() {
		t.Errorf("got %v, expected %v", p.form("save").values, f.values)
	}
	p.has("Enter this value again")
	if required := `autocomplete="new-password" required`; !strings.Contains(p.body, required) || strings.Contains(first.body, required) {
		t.Error("the secret must be required only after its value was discarded")
	}
	d.submit(first.form("save-preview")).lacks("Enter this value again")
	d.submit(first.form("save-preview")).has("would save initial")
	d.post(first.url, url.Values{formIDField: {"other"}}).wantStatus(http.StatusConflict)
	state = "2"
	p = d.submit(first.form("save", "text", "a\r\nb ")).wantStatus(http.StatusConflict)
	if saved != "" {
		t.Errorf("saved %q without a valid submission", saved)
	}
	if d.submit(p.form("save", "text", "a\r\nb ")).has("Copied"); saved != "a\nba+b" {
		t.Errorf("saved %q", saved)
	}
	d.get("/ui/projects/bank/settings/test").wantStatus(http.StatusNotFound)
}
