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

// browserProfile are how somebody uses a browser.
type browserProfile struct {
	keyboard   bool // and no mouse
	scriptless bool
	language   string       // as in Accept-Language; empty: English
	zone       string       // empty: UTC
	judges     []appearance // in which they examine each page; none: they only use it
}

// consoleUser is a person before a browser. They find things by what these are called, and see only what is shown.
type consoleUser struct {
	chromium
	browserProfile
	t    *testing.T
	base string
}

// pageTimeout bounds each wait for a page.
const pageTimeout = time.Minute

// seat gives the browser to somebody new, who has no cookies. All that it complains of fails the test, unless expects takes it.
func (c chromium) seat(t *testing.T, base string, h browserProfile) *consoleUser {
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
		c.devtools("Emulation.setFocusEmulationEnabled", fields{"enabled": true}, nil), // its window is in front
	))
	u.wear(appearance{})
	t.Cleanup(func() {
		if u.expects(); t.Failed() {
			t.Logf("the browser is at %s, which says:\n%.1500s", u.location(), u.text())
		}
	})
	return u
}

// expects fails for each complaint of the browser so far, but for answers with these statuses.
func (u *consoleUser) expects(statuses ...int) {
	u.t.Helper()
	all, err := u.complaints()
	harness.Must(u.t, err)
	for _, c := range all {
		is := func(status int) bool { return strings.Contains(c.Message, fmt.Sprintf("status of %d", status)) }
		if c.Source != "network" || !slices.ContainsFunc(statuses, is) {
			u.t.Errorf("the browser complains (%s): %s", c.Source, c.Message)
		}
	}
}

func (u *consoleUser) ask(path string, command fields) {
	u.t.Helper()
	harness.Must(u.t, u.chromium.ask(http.MethodPost, path, command, nil))
}

// open goes to a URL, or to a path of the console's host.
func (u *consoleUser) open(address string) {
	u.t.Helper()
	if strings.HasPrefix(address, "/") {
		address = u.base + address
	}
	u.ask("/url", fields{"url": address})
}

// value is that of an expression in the page.
func (u *consoleUser) value(expression string, arguments ...any) string {
	u.t.Helper()
	var v string
	harness.Must(u.t, u.evaluate(&v, "return (async () => String("+expression+"))()", arguments...))
	return v
}

func (u *consoleUser) location() string { return strings.TrimPrefix(u.value("location.href"), u.base) }

func (u *consoleUser) text() string { return u.value("document.body.innerText") }

// status is that with which the page came.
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

// sees fails unless the page shows each text.
func (u *consoleUser) sees(texts ...string) {
	u.t.Helper()
	shown := u.text()
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			u.t.Fatalf("the page does not show %q", text)
		}
	}
}

// findControl answers the first control that is shown and is called so; else the first whose name has that in it. The content of
// the page goes before what surrounds it.
const findControl = `const [name] = arguments;
const called = e => (e.ariaLabel || e.labels?.[0]?.textContent || e.textContent).replace(/\s+/g, " ").trim();
const all = ["main", "body"].flatMap(part => [...document.querySelectorAll(part + " :is(a, button, summary, input, select, textarea)")]).
	filter(e => e.checkVisibility());
return (/^[#[]/.test(name) ? all.find(e => e.matches(name)) : all.find(e => called(e) === name) ?? all.find(e => called(e).includes(name))) ?? null`

// control finds a link, button or field by its name, or by a selector that begins with # or [.
func (u *consoleUser) control(name string) (e element) {
	u.t.Helper()
	if harness.Must(u.t, u.evaluate(&e, findControl, name)); e.ID == "" {
		u.t.Fatalf("the page has no control %q", name)
	}
	return e
}

// watchTabs lets Tab go no further than to an element, so that many can be struck at once. It notes the stops at which nothing shows the focus.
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
			u.t.Fatalf("%d times Tab do not lead to %s", stops, u.value("arguments[0].outerHTML", e))
		}
		harness.Must(u.t, u.strike(strings.Repeat(keyTab, atOnce)))
	}
	if hidden := u.value("endTabs()"); hidden != "" {
		u.t.Errorf("on %s nothing shows that the focus is at\n%s", u.location(), hidden)
	}
}

// press works a control that leaves the page where it is.
func (u *consoleUser) press(name string) {
	u.t.Helper()
	if e := u.control(name); u.keyboard {
		u.tabTo(e)
		harness.Must(u.t, u.strike(keyEnter))
	} else {
		u.ask("/element/"+e.ID+"/click", fields{})
	}
}

// leaves does something that leads to another page, and waits for that.
func (u *consoleUser) leaves(do func()) {
	u.t.Helper()
	u.value("window.former = true")
	do()
	u.until("the next page", `!window.former && document.readyState === "complete"`)
}

// follow works a link, or the button of a form.
func (u *consoleUser) follow(name string) {
	u.t.Helper()
	u.leaves(func() { u.t.Helper(); u.press(name) })
}

// insistsOn sends a form while the cluster may have no leader, and again by Reload for as long as that is why it fails.
func (u *consoleUser) insistsOn(button string) {
	u.t.Helper()
	u.expects()
	u.follow(button)
	harness.Eventually(u.t, pageTimeout, "the form to be taken", func() error {
		status := u.status()
		if status != 0 && status != http.StatusServiceUnavailable && status != http.StatusGatewayTimeout { // 0: no node answered
			return nil
		}
		u.t.Logf("it came with %d: %.300q", status, u.text())
		_, err := u.complaints()
		harness.Must(u.t, err)
		u.ask("/refresh", fields{})
		return fmt.Errorf("it came with %d", status)
	})
}

// fill types into a field, over what it has. In a list that chooses the entry which begins so.
func (u *consoleUser) fill(name, text string) {
	u.t.Helper()
	e := u.control(name)
	if u.keyboard {
		u.tabTo(e)
	}
	u.value("(arguments[0].focus(), arguments[0].select?.())", e)
	harness.Must(u.t, u.strike(text))
}

// submit presses Enter in the field that was filled last.
func (u *consoleUser) submit() {
	u.t.Helper()
	u.leaves(func() { harness.Must(u.t, u.strike(keyEnter)) })
}

// search types into the page's search until something is no longer shown. With scripts that needs no Enter and no new page.
func (u *consoleUser) search(text, gone string) {
	u.t.Helper()
	u.sees(gone)
	u.value("window.searched = true")
	if u.fill("[name=q]", text); u.scriptless {
		u.submit()
	}
	u.until("the search for "+text, `location.search.includes(arguments[0]) && !document.body.innerText.includes(arguments[1])`, text, gone)
	if stayed := u.value(`Boolean(window.searched) && document.activeElement.name === "q"`) == "true"; stayed == u.scriptless {
		u.t.Errorf("page and focus stay: %v, with scripts: %v", stayed, !u.scriptless)
	}
}

// copies answers the text of the copy field within a selector: from the clipboard after its button, or without scripts as it is shown.
func (u *consoleUser) copies(within string) string {
	u.t.Helper()
	shown := u.value(`document.querySelector(arguments[0] + " code").innerText`, within)
	if u.scriptless {
		u.until("no button that does nothing", `!document.querySelector(arguments[0] + " button")?.checkVisibility()`, within)
		return shown
	}
	u.press(within + " button")
	harness.Eventually(u.t, pageTimeout, "the clipboard to have what is shown", func() error {
		if copied, err := u.clipboard(); err != nil || copied != shown {
			return errors.Join(err, fmt.Errorf("it has %q", copied))
		}
		return nil
	})
	return shown
}

// logIn fills the form, which the page has.
func (u *consoleUser) logIn(who harness.Account) {
	u.t.Helper()
	u.fill("[name=user]", who.Name)
	u.fill("[name=password]", who.Password)
	u.submit()
}
