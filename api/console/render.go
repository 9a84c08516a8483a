package console

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

//go:embed pages static texts
var embedded embed.FS

const (
	loginPath = home + "login"
	// statusClientClosed keeps abandoned requests out of the node's server errors, as at /v2/.
	statusClientClosed = 499
)

// readPages parses the shared templates in pages/parts/. Each page is parsed on first use, because it needs its own copy
// of the shared templates and most nodes serve few pages in few languages.
func (l *language) readPages(files assets) error {
	// Only unexecuted templates can be cloned.
	shared, err := template.New("").Funcs(l.components(files)).ParseFS(embedded, "pages/parts/*.html")
	if err == nil {
		l.parts, err = shared.Clone()
	}
	if err != nil {
		return fmt.Errorf("parse shared templates: %w", err)
	}
	names, err := fs.Glob(embedded, "pages/*.html")
	if err != nil {
		return fmt.Errorf("list pages: %w", err)
	}
	l.pages = map[string]func() (*template.Template, error){}
	for _, name := range names {
		l.pages[strings.TrimSuffix(path.Base(name), ".html")] = sync.OnceValues(func() (*template.Template, error) {
			page, err := shared.Clone()
			if err != nil {
				return nil, err
			}
			return page.ParseFS(embedded, name)
		})
	}
	return nil
}

// layout is the data of the frame around every page.
type layout struct {
	Data      any
	Visitor   visitor
	Language  *language
	Languages languages
	NavItems  []navItem
	Notice    *shownNotice
	// ReturnURL is the URL to return to after changing the language. LoginURL is empty on the login page.
	ReturnURL, LoginURL string
	// OneTime is true if the page cannot be requested again, even in another language, because it may show a secret.
	OneTime bool
	// GuessedOrigin is the origin used in commands if http.host is not set. The script compares it with the browser's origin.
	GuessedOrigin string
}

// Name returns the visitor's name without the "user:" prefix.
func (l layout) Name() string { return strings.TrimPrefix(l.Visitor.Name, "user:") }

// loginLink returns the URL of the login page, which then redirects back to the current page.
func (v *visit) loginLink() string {
	if v.here() == home {
		return loginPath
	}
	return link(loginPath, "next", v.here())
}

// render responds with the template pages/NAME.html, executed with data.
func (v *visit) render(name string, data any) error { return v.renderAs(http.StatusOK, name, data) }

// renderAs is like render with the given status. If it returns an error, it has written nothing.
func (v *visit) renderAs(status int, name string, data any) error {
	if status >= http.StatusInternalServerError && v.clientGone() {
		v.w.WriteHeader(statusClientClosed)
		return nil
	}
	parsed, ok := v.language.pages[name]
	if !ok {
		return fmt.Errorf("render %s: page not found", name)
	}
	page, err := parsed()
	if err != nil {
		return fmt.Errorf("render %s: %w", name, err)
	}
	frame := layout{
		Data: data, Visitor: v.user, Language: v.language, Languages: v.console.languages,
		NavItems: v.navItems(status), Notice: v.takeNotice(), ReturnURL: v.here(),
		OneTime: v.r.Method == http.MethodPost && status == http.StatusOK,
	}
	if !v.console.cfg.Logins.HasHost() {
		frame.GuessedOrigin = v.user.Site.String()
	}
	if !strings.HasPrefix(v.r.URL.Path, loginPath) {
		frame.LoginURL = v.loginLink()
	}
	var out bytes.Buffer
	if err := page.ExecuteTemplate(&out, "layout", frame); err != nil {
		return fmt.Errorf("render %s: %w", name, err)
	}
	body := escapeInvisible(out.Bytes())
	v.releaseSlot() // a slow client must not hold a slot
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	v.w.WriteHeader(status)
	v.w.Write(body)
	return nil
}

// escapeInvisible replaces characters that could reorder or hide text, or control a terminal when pasted, with their code
// points (CONSOLE-3). It processes the whole page so that no template can omit it. The templates contain no such
// characters.
func escapeInvisible(page []byte) []byte {
	out := make([]byte, 0, len(page))
	for len(page) > 0 {
		r, size := utf8.DecodeRune(page)
		switch {
		case r >= ' ' && r <= '~':
			out = append(out, byte(r))
		case isInvisible(r):
			out = fmt.Appendf(out, "‹U+%04X›", r)
		default:
			out = utf8.AppendRune(out, r)
		}
		page = page[size:]
	}
	return out
}

func isInvisible(r rune) bool {
	switch r {
	case '\n', '\r', '\t', '\u200C', '\u200D': // Persian and emoji need the joiners
		return false
	}
	return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp)
}
