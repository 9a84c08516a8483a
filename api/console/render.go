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
	// statusClientClosed keeps a page that nobody waits for out of the node's errors, as at /v2/.
	statusClientClosed = 499
)

// readPages parses the files of pages/parts/. A file of pages/ is parsed with them when it is first asked for: each takes a copy
// of all parts, and most nodes serve few pages in few languages.
func (l *language) readPages(files assets) error {
	unused, err := template.New("").Funcs(l.components(files)).ParseFS(embedded, "pages/parts/*.html") // only such can be copied
	if err == nil {
		l.parts, err = unused.Clone()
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
			page, err := unused.Clone()
			if err != nil {
				return nil, err
			}
			return page.ParseFS(embedded, name)
		})
	}
	return nil
}

// layout is what stands around every page.
type layout struct {
	Data      any
	Who       visitor
	Language  *language
	Languages languages
	Places    []place
	Notice    *shownNotice
	// Here is where a change of language leads back to. Login is empty on the page of the login.
	Here, Login string
	// Once says that the page cannot be asked for again, in this or another language: it may show a secret.
	Once bool
	// Guessed is the origin that commands name, unless that is configured. The script compares it with the browser's.
	Guessed string
}

// Name is the visitor's, as they typed it.
func (l layout) Name() string { return strings.TrimPrefix(l.Who.Name, "user:") }

// loginLink leads to the login, and from there back here.
func (v *visit) loginLink() string {
	if v.here() == home {
		return loginPath
	}
	return link(loginPath, "next", v.here())
}

// render answers with pages/NAME.html, whose dot is data.
func (v *visit) render(name string, data any) error { return v.renderAs(http.StatusOK, name, data) }

// renderAs is render with another status. On an error nothing was written.
func (v *visit) renderAs(status int, name string, data any) error {
	if status >= http.StatusInternalServerError && v.gone() {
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
	around := layout{
		Data: data, Who: v.who, Language: v.language, Languages: v.console.languages,
		Places: v.places(status), Notice: v.takeNotice(), Here: v.here(),
		Once: v.r.Method == http.MethodPost && status == http.StatusOK,
	}
	if !v.console.cfg.Logins.HasHost() {
		around.Guessed = v.who.Site.String()
	}
	if !strings.HasPrefix(v.r.URL.Path, loginPath) {
		around.Login = v.loginLink()
	}
	var out bytes.Buffer
	if err := page.ExecuteTemplate(&out, "layout", around); err != nil {
		return fmt.Errorf("render %s: %w", name, err)
	}
	body := reveal(out.Bytes())
	v.yield() // a slow reader holds no turn
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	v.w.WriteHeader(status)
	v.w.Write(body)
	return nil
}

// reveal writes characters that would reorder or hide text, or steer a terminal into which they are pasted, by their number
// (CONSOLE-3). It works on the whole page, so that no template can forget it; none of ours has such a character.
func reveal(page []byte) []byte {
	out := make([]byte, 0, len(page))
	for len(page) > 0 {
		r, size := utf8.DecodeRune(page)
		switch {
		case r >= ' ' && r <= '~':
			out = append(out, byte(r))
		case unseen(r):
			out = fmt.Appendf(out, "‹U+%04X›", r)
		default:
			out = utf8.AppendRune(out, r)
		}
		page = page[size:]
	}
	return out
}

func unseen(r rune) bool {
	switch r {
	case '\n', '\r', '\t', '\u200C', '\u200D': // Persian and emoji need the joiners
		return false
	}
	return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp)
}
