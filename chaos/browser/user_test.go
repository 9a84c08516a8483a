package browser

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// browserProfile describes how a user works with the browser.
type browserProfile struct {
	keyboard    bool // keyboard only, no mouse
	scriptless  bool
	language    string       // as in Accept-Language; empty: English
	zone        string       // empty: UTC
	appearances []appearance // the appearances in which each page is checked; none: pages are only used
}

// consoleUser is a user at a browser, who finds controls by their accessible names and sees only visible content.
type consoleUser struct {
	chromium
	browserProfile
	t    *testing.T
	base string
}

// pageTimeout limits each wait for a page.
const pageTimeout = time.Minute

// newUser returns a new user without cookies. Every complaint of the browser fails the test, unless allowStatuses accepts it.
func (c chromium) newUser(t *testing.T, base string, h browserProfile) *consoleUser {
	t.Helper()
	u := &consoleUser{chromium: c, browserProfile: h, t: t, base: base}
	u.language, u.zone = cmp.Or(h.language, "en"), cmp.Or(h.zone, "UTC")
	var agent string
	harness.Must(t, c.evaluate(&agent, "return navigator.userAgent"))
	harness.Must(t, errors.Join(
		c.devtools("Network.clearBrowserCookies", fields{}, nil),
		c.devtools("Emulation.setUserAgentOverride", fields{"userAgent": agent, "acceptLanguage": u.language}, nil),
		c.devtools("Emulation.setTimezoneOverride", fields{"timezoneId": u.zone}, nil),
		c.devtools("Emulation.setScriptExecutionDisabled", fields{"value": h.scriptless}, nil),
		c.devtools("Emulation.setFocusEmulationEnabled", fields{"enabled": true}, nil), // as if the window had the focus
	))
	u.setAppearance(appearance{})
	t.Cleanup(func() {
		if u.allowStatuses(); t.Failed() {
			t.Logf("the browser is at %s, which shows:\n%.1500s", u.location(), u.text())
		}
	})
	return u
}

// allowStatuses fails the test for each complaint of the browser so far, except for responses with the given statuses.
func (u *consoleUser) allowStatuses(statuses ...int) {
	u.t.Helper()
	all, err := u.complaints()
	harness.Must(u.t, err)
	for _, c := range all {
		is := func(status int) bool { return strings.Contains(c.Message, fmt.Sprintf("status of %d", status)) }
		if c.Source != "network" || !slices.ContainsFunc(statuses, is) {
			u.t.Errorf("the browser logged a problem (%s): %s", c.Source, c.Message)
		}
	}
}

func (u *consoleUser) post(path string, command fields) {
	u.t.Helper()
	harness.Must(u.t, u.command(http.MethodPost, path, command, nil))
}

// open navigates to a URL, or to a path on the console's host.
func (u *consoleUser) open(address string) {
	u.t.Helper()
	if strings.HasPrefix(address, "/") {
		address = u.base + address
	}
	u.post("/url", fields{"url": address})
}

// value evaluates an expression in the page.
func (u *consoleUser) value(expression string, arguments ...any) string {
	u.t.Helper()
	var v string
	harness.Must(u.t, u.evaluate(&v, "return (async () => String("+expression+"))()", arguments...))
	return v
}

func (u *consoleUser) location() string { return strings.TrimPrefix(u.value("location.href"), u.base) }

func (u *consoleUser) text() string { return u.value("document.body.innerText") }

// status returns the HTTP status of the current page.
func (u *consoleUser) status() (status int) {
	harness.Must(u.t, u.evaluate(&status, `return performance.getEntriesByType("navigation")[0].responseStatus`))
	return status
}

// until waits for an expression in the page to be true.
func (u *consoleUser) until(what, expression string, arguments ...any) {
	u.t.Helper()
	harness.Eventually(u.t, pageTimeout, what, func() error {
		var holds bool
		if err := u.evaluate(&holds, "return Boolean("+expression+")", arguments...); err != nil || holds {
			return err
		}
		return errors.New("not so: " + expression)
	})
}

// expectText fails the test unless the page shows each text.
func (u *consoleUser) expectText(texts ...string) {
	u.t.Helper()
	shown := u.text()
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			u.t.Fatalf("the page does not show %q", text)
		}
	}
}

// findControl is a script that returns the first visible control with exactly the name, or else the first whose name
// contains it. The page's main content takes precedence.
const findControl = `const [name] = arguments;
const called = e => (e.ariaLabel || e.labels?.[0]?.textContent || e.textContent).replace(/\s+/g, " ").trim();
const all = ["main", "body"].flatMap(part => [...document.querySelectorAll(part + " :is(a, button, summary, input, select, textarea)")]).
	filter(e => e.checkVisibility());
return (/^[#[]/.test(name) ? all.find(e => e.matches(name)) : all.find(e => called(e) === name) ?? all.find(e => called(e).includes(name))) ?? null`

// control finds a link, button or field by name, or by a selector that starts with # or [.
func (u *consoleUser) control(name string) (e element) {
	u.t.Helper()
	if harness.Must(u.t, u.evaluate(&e, findControl, name)); e.ID == "" {
		u.t.Fatalf("the page has no control %q", name)
	}
	return e
}

// watchTabs is a script that stops Tab at an element, so that many presses can be sent at once. It records the stops without
// a visible focus indicator.
const watchTabs = `const [goal] = arguments, end = new AbortController(), hidden = [];
const marked = e => getComputedStyle(e).outlineStyle !== "none";
addEventListener("keydown", event => document.activeElement === goal && event.preventDefault(), {signal: end.signal});
addEventListener("keyup", () => {
	const e = document.activeElement, box = e.getBoundingClientRect();
	if (e.tabIndex >= 0 && !(marked(e) && box.width > 1 && box.bottom > 0 && box.right > 0)) hidden.push(e.outerHTML.slice(0, 200));
}, {signal: end.signal});
window.endTabs = () => (end.abort(), hidden.join("\n"));`

// tabTo presses Tab until an element has the focus.
func (u *consoleUser) tabTo(e element) {
	u.t.Helper()
	const atOnce, mostStops = 6, 90
	harness.Must(u.t, u.evaluate(nil, watchTabs, e))
	for stops := 0; u.value("document.activeElement === arguments[0]", e) != "true"; stops += atOnce {
		if stops >= mostStops {
			u.t.Fatalf("pressing Tab %d times does not reach %s", stops, u.value("arguments[0].outerHTML", e))
		}
		harness.Must(u.t, u.sendKeys(strings.Repeat(keyTab, atOnce)))
	}
	if hidden := u.value("endTabs()"); hidden != "" {
		u.t.Errorf("%s has no focus indicator for\n%s", u.location(), hidden)
	}
}

// press activates a control that does not navigate.
func (u *consoleUser) press(name string) {
	u.t.Helper()
	if e := u.control(name); u.keyboard {
		u.tabTo(e)
		harness.Must(u.t, u.sendKeys(keyEnter))
	} else {
		u.post("/element/"+e.ID+"/click", fields{})
	}
}

// navigate performs an action that navigates, and waits for the new page.
func (u *consoleUser) navigate(do func()) {
	u.t.Helper()
	u.value("window.former = true")
	do()
	u.until("the next page", `!window.former && document.readyState === "complete"`)
}

// follow activates a link or a form's button.
func (u *consoleUser) follow(name string) {
	u.t.Helper()
	u.navigate(func() { u.t.Helper(); u.press(name) })
}

// submitWithRetries submits a form while the cluster may have no leader, and reloads for as long as it fails for that reason.
func (u *consoleUser) submitWithRetries(button string) {
	u.t.Helper()
	u.allowStatuses()
	u.follow(button)
	harness.Eventually(u.t, pageTimeout, "the form to be taken", func() error {
		status := u.status()
		if status != 0 && status != http.StatusServiceUnavailable && status != http.StatusGatewayTimeout { // 0: no node responded
			return nil
		}
		u.t.Logf("got status %d: %.300q", status, u.text())
		_, err := u.complaints()
		harness.Must(u.t, err)
		u.post("/refresh", fields{})
		return fmt.Errorf("got status %d", status)
	})
}

// fill replaces the text of a field. In a select element, it chooses the option that starts with the text.
func (u *consoleUser) fill(name, text string) {
	u.t.Helper()
	e := u.control(name)
	if u.keyboard {
		u.tabTo(e)
	}
	u.value("(arguments[0].focus(), arguments[0].select?.())", e)
	harness.Must(u.t, u.sendKeys(text))
}

// submit presses Enter in the field that was filled last.
func (u *consoleUser) submit() {
	u.t.Helper()
	u.navigate(func() { harness.Must(u.t, u.sendKeys(keyEnter)) })
}

// search types into the search field until the text gone disappears. With scripts, that needs neither Enter nor a page load.
func (u *consoleUser) search(text, gone string) {
	u.t.Helper()
	u.expectText(gone)
	u.value("window.searched = true")
	if u.fill("[name=q]", text); u.scriptless {
		u.submit()
	}
	u.until("the search for "+text, `location.search.includes(arguments[0]) && !document.body.innerText.includes(arguments[1])`, text, gone)
	if stayed := u.value(`Boolean(window.searched) && document.activeElement.name === "q"`) == "true"; stayed == u.scriptless {
		u.t.Errorf("page and focus stay: %v, with scripts: %v", stayed, !u.scriptless)
	}
}

// copyText returns the text of the copy field within a selector: through its button and the clipboard, or as displayed if
// scripts are off.
func (u *consoleUser) copyText(within string) string {
	u.t.Helper()
	shown := u.value(`document.querySelector(arguments[0] + " code").innerText`, within)
	if u.scriptless {
		u.until("no button that does nothing", `!document.querySelector(arguments[0] + " button")?.checkVisibility()`, within)
		return shown
	}
	u.press(within + " button")
	harness.Eventually(u.t, pageTimeout, "the clipboard to contain the displayed text", func() error {
		if copied, err := u.clipboard(); err != nil || copied != shown {
			return errors.Join(err, fmt.Errorf("it has %q", copied))
		}
		return nil
	})
	return shown
}

// logIn submits the login form on the current page.
func (u *consoleUser) logIn(who harness.Account) {
	u.t.Helper()
	u.fill("[name=user]", who.Name)
	u.fill("[name=password]", who.Password)
	u.submit()
}

// choose selects an option of the named select element by its value, which is the same in every language.
func (u *consoleUser) choose(name, value string) {
	u.t.Helper()
	u.until("the option "+value, "(arguments[0].value = arguments[1], arguments[0].value)", u.control("[name="+name+"]"), value)
}

// submitForm fills the fields given as pairs of name and text, and presses a button. The form must be accepted.
func (u *consoleUser) submitForm(button string, typed ...string) {
	u.t.Helper()
	for ; len(typed) > 0; typed = typed[2:] {
		u.fill("[name="+typed[0]+"]", typed[1])
	}
	if u.follow(button); u.status() != http.StatusOK {
		u.t.Fatalf("submitting the form of %s returned status %d", button, u.status())
	}
}
