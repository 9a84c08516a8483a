package browser

import (
	"flag"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var sitePages = flag.String("browser.site", `^(index|tutorials/.*|concepts/architecture|admin/retention|reference/alerts)$`,
	"a regular expression: the pages of the documentation site that axe-core checks, without .html")

// diagramsDrawn is an expression that is true when Mermaid has drawn all diagrams of the page.
const diagramsDrawn = `[...document.querySelectorAll(".diagram")].every(d => d.querySelector("svg"))`

// TestTheSiteInABrowser reads the output of make site below a path prefix, as GitHub Pages serves it. The browser cannot
// resolve other hosts, so a request to one causes a complaint, which fails the test.
//
//test:browser
func TestTheSiteInABrowser(t *testing.T) {
	site := os.DirFS(harness.RepoPath("bin/site"))
	pages := selectSitePages(t, site)
	server := httptest.NewTLSServer(http.StripPrefix("/pontoon", http.FileServerFS(site)))
	t.Cleanup(server.Close)
	c := newChromium(t, server.Certificate())
	for _, a := range []appearance{{}, {dark: true, narrow: true}, {dark: true}, {narrow: true}} {
		scene := func(name string, play func(*consoleUser)) {
			t.Run(name+" "+a.String(), func(t *testing.T) {
				u := c.newUser(t, server.URL+"/pontoon", browserProfile{appearances: []appearance{a}})
				// The theme remembers the color scheme.
				storage := fields{"origin": server.URL, "storageTypes": "local_storage"}
				harness.Must(t, c.devtools("Storage.clearDataForOrigin", storage, nil))
				play(u)
			})
		}
		scene("search", searchesTheSite)
		scene("colors and diagrams", switchesTheColorScheme)
		scene("pages", func(u *consoleUser) {
			for _, page := range pages {
				u.openSitePage(page)
				u.checkPage("site-" + strings.ReplaceAll(page, "/", "-"))
			}
		})
	}
}

func selectSitePages(t *testing.T, site fs.FS) (pages []string) {
	t.Helper()
	wanted := regexp.MustCompile(*sitePages)
	err := fs.WalkDir(site, ".", func(path string, _ fs.DirEntry, err error) error {
		page, isPage := strings.CutSuffix(path, ".html")
		if isPage && page != "404" && wanted.MatchString(page) { // the error page works only at the published address
			pages = append(pages, page)
		}
		return err
	})
	if err != nil || len(pages) == 0 {
		t.Fatalf("found no pages; run make site: %v", err)
	}
	return pages
}

// openSitePage opens a page in the user's appearance, and waits for its diagrams.
func (u *consoleUser) openSitePage(page string) {
	u.t.Helper()
	u.setAppearance(u.appearances[0])
	u.open("/" + page + ".html")
	u.until("the diagrams", diagramsDrawn)
	foreign := u.value(`performance.getEntriesByType("resource").map(r => r.name).filter(url => !url.startsWith(arguments[0]))`, u.base)
	if foreign != "" {
		u.t.Errorf("%s loads from outside the site: %s", page, foreign)
	}
}

// clickLabel clicks the visible label in the site's header whose target starts with prefix. The theme uses labels as buttons.
func (u *consoleUser) clickLabel(prefix string) {
	u.t.Helper()
	var label element
	harness.Must(u.t, u.evaluate(&label, "return document.querySelector(arguments[0])", "header label[for^="+prefix+"]:not([hidden])"))
	u.post("/element/"+label.ID+"/click", fields{})
}

func searchesTheSite(u *consoleUser) {
	const result = `[href*="admin/retention.html"].md-search-result__link`
	u.openSitePage("index")
	u.until("the search index", `document.querySelector(".md-search-result__meta").textContent.includes("Type to start")`)
	if u.appearances[0].narrow {
		u.clickLabel("__search")
	}
	const highlighted = `[...document.querySelectorAll("mark")].some(mark => mark.textContent.endsWith(arguments[0]))`
	u.fill("[name=query]", "--plain-names")
	u.until("a result for a flag", highlighted, "names")
	u.fill("[name=query]", "unscanned: deny")
	u.until("a result for a line of YAML", highlighted, "deny")
	u.fill("[name=query]", "retention")
	u.until("the final result", `document.querySelector(arguments[0] + " mark")?.textContent.toLowerCase() === "retention"`, result)
	u.checkPage("site-search")
	u.open(u.value("document.querySelector(arguments[0]).href", result))
	u.until("the page of the result", `/retention/i.test(document.querySelector("main h1").textContent)`)
}

// switchesTheColorScheme checks that the page and its diagrams follow first the system's color scheme, and then the switch.
func switchesTheColorScheme(u *consoleUser) {
	const isDark = `(getComputedStyle(document.querySelector(arguments[0]))[arguments[1]].match(/\d+/)[0] < 128) === arguments[2]`
	expect := func(dark bool) {
		u.until("the color of the page", isDark, "body", "backgroundColor", dark)
		u.until("the color of the diagram", isDark, ".diagram .node rect", "fill", dark)
	}
	u.openSitePage("concepts/architecture")
	expect(u.appearances[0].dark)
	u.clickLabel("__palette")
	expect(!u.appearances[0].dark)
	u.openSitePage("concepts/architecture")
	expect(!u.appearances[0].dark)
}
