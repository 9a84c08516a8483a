package browser

import (
	"errors"
	"flag"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var (
	axeFile      = flag.String("browser.axe", "bin/axe.min.js", "the script of axe-core, which .ci/install fetches")
	consoleShots = flag.String("browser.shots", "", "a folder that gets a picture of each page of the console in each appearance; empty: none")
	consoleOnly  = flag.String("browser.only", "", "a regular expression: only pages of the console with such names are checked")
)

// appearance is a color scheme and a window width.
type appearance struct{ dark, narrow bool }

func (a appearance) width() int {
	if a.narrow {
		return 320 // the minimum that WCAG requires
	}
	return 1280
}

func (a appearance) scheme() string {
	if a.dark {
		return "dark"
	}
	return "light"
}

func (a appearance) String() string {
	if a.narrow {
		return a.scheme() + "-narrow"
	}
	return a.scheme() + "-wide"
}

func (u *consoleUser) setAppearance(a appearance) {
	u.t.Helper()
	harness.Must(u.t, errors.Join(
		u.devtools("Emulation.setDeviceMetricsOverride", fields{"width": a.width(), "height": 800, "deviceScaleFactor": 1, "mobile": false}, nil),
		u.devtools("Emulation.setEmulatedMedia", fields{"features": []fields{
			{"name": "prefers-color-scheme", "value": a.scheme()}, {"name": "prefers-reduced-motion", "value": "reduce"},
		}}, nil),
	))
}

// findProblems is a script that returns the problems of the current page: violations of WCAG 2.2 AA and of axe's best
// practices, and some that axe does not detect.
const findProblems = `return (async () => {
	await Promise.allSettled(document.getAnimations().map(a => a.finished));
	const faults = [], page = document.documentElement, short = e => e.outerHTML.slice(0, 160);
	if (page.scrollWidth > page.clientWidth) {
		const scrolled = e => e && (getComputedStyle(e).overflowX !== "visible" || scrolled(e.parentElement));
		const beyond = [...document.body.querySelectorAll("*")].filter(e => e.getBoundingClientRect().left + e.scrollWidth > page.clientWidth + 1 && !scrolled(e));
		faults.push("it scrolls sideways, to " + page.scrollWidth + " px: " + beyond.slice(-1).map(short));
	}
	const logo = document.querySelector(".top .brand")?.getBoundingClientRect();
	for (const e of document.querySelectorAll(".top .who > *")) {
		const box = e.getBoundingClientRect();
		if (box.width > 0 && box.left < logo.right && box.top + 1 < logo.bottom) faults.push("it overlaps the logo: " + short(e));
	}
	for (const e of document.querySelectorAll("#planted, [href^='javascript:' i]")) faults.push("foreign text became markup: " + short(e));
	if (document.body.textContent.includes("\u202e")) faults.push("foreign text turns the direction of writing");
	const {violations} = await axe.run({preload: false, resultTypes: ["violations"], selectors: false,
		runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]});
	for (const {id, nodes} of violations) {
		faults.push("axe " + id + ", " + nodes.length + " times: " + nodes[0].html.slice(0, 160) + " " + nodes[0].failureSummary.replace(/\s+/g, " "));
	}
	return faults;
})()`

// checkPage checks the current page in each of the profile's appearances, and leaves it light and wide.
func (u *consoleUser) checkPage(name string) {
	u.t.Helper()
	if len(u.appearances) == 0 || !regexp.MustCompile(*consoleOnly).MatchString(name) {
		return
	}
	axe, err := os.ReadFile(harness.RepoPath(*axeFile))
	if err != nil {
		u.t.Fatalf("make browser fetches axe-core: %v", err)
	}
	harness.Must(u.t, u.devtools("Runtime.evaluate", fields{"expression": string(axe)}, nil))
	if lang := u.value("document.documentElement.lang"); lang[:min(2, len(lang))] != u.language[:2] {
		u.t.Errorf("%s has the language %q for the locale %q", name, lang, u.language)
	}
	u.value(`document.querySelectorAll("details:not([name], .menu)").forEach(d => d.open = true)`) // axe checks only visible content
	for _, a := range u.appearances {
		u.setAppearance(a)
		var faults []string
		harness.Must(u.t, u.evaluate(&faults, findProblems))
		for _, fault := range faults {
			u.t.Errorf("%s, %s: %s", name, a, fault)
		}
		if *consoleShots != "" {
			picture, err := u.screenshot()
			harness.Must(u.t, errors.Join(err, os.MkdirAll(*consoleShots, 0o755)))
			harness.Must(u.t, os.WriteFile(filepath.Join(*consoleShots, name+"."+u.language[:2]+"-"+a.String()+".png"), picture, 0o644))
		}
	}
	u.setAppearance(appearance{})
}

// consolePage is a page to check.
type consolePage struct {
	name, path string
	status     int // 0: 200
}

func consolePages() []consolePage {
	return []consolePage{
		{name: "projects", path: "/ui/"},
		{name: "project", path: "/ui/projects/shop"},
		{name: "tags", path: "/ui/repositories/" + shopRepo},
		{name: "tags-many", path: "/ui/repositories/shop/nightly"},
		{name: "tags-long", path: "/ui/repositories/" + longRepo},
		{name: "tags-odd", path: "/ui/repositories/" + oddRepo},
		{name: "tags-none", path: "/ui/repositories/" + shopRepo + "?q=" + url.QueryEscape(planted)},
		{name: "image", path: "/ui/image?repository=" + shopRepo + "&reference=dev-42"},
		{name: "image-index", path: "/ui/image?repository=" + shopRepo + "&reference=v1.4.0"},
		{name: "image-chart", path: "/ui/image?repository=shop/charts/checkout&reference=1.4.0"},
		{name: "image-long", path: "/ui/image?repository=" + longRepo + "&reference=" + longTag},
		{name: "image-odd", path: "/ui/image?repository=" + oddRepo + "&reference=latest"},
		{name: "verdict", path: "/ui/verdict?repository=" + shopRepo + "&reference=v1.4.0"},
		{name: "verdict-odd", path: "/ui/verdict?repository=" + oddRepo + "&reference=latest"},
		{name: "history-odd", path: "/ui/history?repository=" + oddRepo + "&tag=latest"},
		{name: "delete-tag", path: "/ui/delete?repository=" + shopRepo + "&tag=dev-41"},
		{name: "delete-repository", path: "/ui/delete?repository=" + longRepo},
		{name: "trash-odd", path: "/ui/trash"},
		{name: "protect", path: "/ui/protect?repository=" + shopRepo + "&tag=latest"},
		{name: "retention", path: "/ui/retention?repositories=shop/**"},
		{name: "freeze-odd", path: "/ui/freeze?repositories=odd/**"},
		{name: "robots-odd", path: "/ui/robots"},
		{name: "tokens-odd", path: "/ui/tokens"},
		{name: "cluster-odd", path: "/ui/cluster"},
		{name: "admin-access-check", path: "/ui/admin/access/check?subject=user:ben&verb=delete&repository=" + shopRepo + "&tag=v1.4.0"},
		{name: "security-odd", path: "/ui/security?project=odd&q=" + url.QueryEscape(planted)},
		{name: "security", path: "/ui/security"},
		{name: "security-widespread-odd", path: "/ui/security?show=vulnerabilities"},
		{name: "security-violations", path: "/ui/security?show=violations"},
		{name: "security-unscanned", path: "/ui/security?show=unscanned"},
		{name: "audit-odd", path: "/ui/projects/odd/audit"},
		{name: "missing", path: "/ui/repositories/no/such", status: http.StatusNotFound},
	}
}

// routeOf returns the part of a path that identifies the kind of page, such as image, robots/new or project/members.
func routeOf(path string) string {
	route, _, _ := strings.Cut(strings.TrimPrefix(path, "/ui/"), "?")
	switch first, rest, _ := strings.Cut(route, "/"); first {
	case "repositories":
		return first
	case "projects":
		_, tab, _ := strings.Cut(rest, "/")
		return strings.TrimSuffix("project/"+tab, "/")
	}
	return route
}

// checkAllPages checks consolePages, and one page of every other route that they link to, so that a new page is not
// forgotten.
func (s *consoleCluster) checkAllPages(u *consoleUser) {
	u.open("/ui/login")
	u.checkPage("login")
	u.logIn(harness.User("ann"))
	u.checkLinkedPages(consolePages(), func(route string) bool { return route != "login" })
}

// checkLinkedPages checks the pages, and one page of every wanted route that they link to, directly or indirectly.
func (u *consoleUser) checkLinkedPages(pages []consolePage, wanted func(route string) bool) {
	known := map[string]bool{}
	for _, p := range pages {
		known[routeOf(p.path)] = true
	}
	for ; len(pages) > 0; pages = pages[1:] {
		p := pages[0]
		if u.open(p.path); u.status() != max(p.status, http.StatusOK) {
			u.t.Errorf("%s responded with %d", p.path, u.status())
		}
		if strings.HasSuffix(p.name, "-odd") && !strings.Contains(u.text(), planted) {
			u.t.Errorf("%s does not show %s as text", p.name, planted)
		}
		u.checkPage(p.name)
		u.allowStatuses(u.status())
		var links []string
		harness.Must(u.t, u.evaluate(&links, `return [...document.links].filter(a => a.origin === location.origin).map(a => a.pathname + a.search)`))
		for _, link := range links {
			if route := routeOf(link); route == "sbom" || strings.HasSuffix(route, "/export") {
				continue // a download
			}
			if route := routeOf(link); !known[route] && wanted(route) && strings.HasPrefix(link, "/ui/") {
				known[route] = true
				pages = append(pages, consolePage{name: strings.ReplaceAll(route, "/", "-"), path: link})
			}
		}
	}
	u.t.Log("routes: ", slices.Sorted(maps.Keys(known)))
}

// seesPlantedFaults shows that the checks of pages and of the developer console can fail.
func seesPlantedFaults(u *consoleUser) {
	t := u.t
	u.open("/ui/login")
	u.value(`document.body.append(Object.assign(new Image(2000, 1), {id: "planted"}), Object.assign(document.createElement("style"), {textContent: "*{}"}))`)
	axe, err := os.ReadFile(harness.RepoPath(*axeFile))
	harness.Must(t, errors.Join(err, u.devtools("Runtime.evaluate", fields{"expression": string(axe)}, nil)))
	var faults []string
	harness.Must(t, u.evaluate(&faults, findProblems))
	complaints, err := u.complaints()
	harness.Must(t, err)
	for _, c := range complaints {
		faults = append(faults, c.Message)
	}
	for _, want := range []string{"scrolls sideways", "became markup", "axe image-alt", "Content Security Policy"} {
		if !strings.Contains(strings.Join(faults, "\n"), want) {
			t.Errorf("%q is not among %q", want, faults)
		}
	}
}
