package console

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// visit holds the state of one page request or form submission.
type visit struct {
	console  *Console
	w        http.ResponseWriter
	r        *http.Request
	user     visitor
	language *language
	// releaseSlot releases the request's concurrency slot, if it still holds one.
	releaseSlot func()
	// clientGone reports whether the browser has cancelled the request, as it does with superseded searches.
	clientGone func() bool
}

type visitKey struct{}

// ctx returns the context for API calls, which carries the visitor's identity (CONSOLE-1).
func (v *visit) ctx() context.Context { return context.WithValue(v.r.Context(), visitKey{}, v) }

// recovering calls fn and converts a panic to an error.
func (v *visit) recovering(fn func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			v.console.cfg.OnPanic(v.r, cause)
			err = panicError()
		}
	}()
	return fn()
}

func panicError() error {
	return connect.NewError(connect.CodeInternal, errors.New("internal error; see the node's log for the cause"))
}

// goPart loads a section of a page in a goroutine. It recovers from panics, which would otherwise crash the node.
func (v *visit) goPart(parts *sync.WaitGroup, fn func()) {
	parts.Go(func() { _ = v.recovering(func() error { fn(); return nil }) }) // after a panic, the section stays empty
}

// query returns a trimmed URL parameter.
func (v *visit) query(name string) string { return cleanInput(v.r.URL.Query().Get(name)) }

// form returns a trimmed field of the submitted form.
func (v *visit) form(name string) string { return cleanInput(v.r.PostForm.Get(name)) }

// cleanInput trims user input and makes it valid UTF-8, which the API requires.
func cleanInput(s string) string { return strings.TrimSpace(strings.ToValidUTF8(s, "\uFFFD")) }

func (v *visit) readForm(memory *budget.Reservation) error {
	if v.r.Method != http.MethodPost {
		return nil
	}
	var limit int64 = maxFormSize
	if v.user.anonymous() {
		limit = maxAnonymousFormSize
	}
	body := http.MaxBytesReader(v.w, v.r.Body, limit)
	v.r.Body = io.NopCloser(memory.Body(v.w, v.r, body))
	err := v.r.ParseForm()
	if errors.Is(err, budget.ErrExhausted) {
		memory.Release()
		_, _ = io.Copy(io.Discard, body) // browsers read no response until they have sent the form
		return newConsoleError(http.StatusTooManyRequests, "frame.busy")
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return cmp.Or(v.user.ended, newConsoleError(http.StatusRequestEntityTooLarge, "frame.form.large", units.Bytes(limit)))
	}
	if err != nil {
		return badRequest("frame.form.broken")
	}
	return nil
}

// text returns a translation in the visitor's language, as plain text.
func (v *visit) text(key string, args ...any) string { return v.language.plain(key, args...) }

// redirect responds with 303 See Other.
func (v *visit) redirect(to string) error {
	v.w.Header().Set("Location", to)
	v.w.WriteHeader(http.StatusSeeOther)
	return nil
}

// with returns the current URL with the given name and value pairs set. An empty value removes the parameter.
func (v *visit) with(pairs ...string) string {
	return linkWith(v.r.URL.EscapedPath(), v.r.URL.Query(), pairs)
}

// here returns the URL to return to after a login or a language change. For a POST, that is the page that contained the
// form.
func (v *visit) here() string {
	if strings.HasPrefix(v.r.URL.Path, loginPath+"/") { // login steps must not be repeated
		return loginPath
	}
	if v.r.Method != http.MethodPost {
		return localPath(v.r.URL.RequestURI())
	}
	from, err := url.Parse(v.r.Referer())
	if err != nil {
		return home
	}
	return localPath(from.RequestURI())
}

// link returns path with the given name and value pairs as its query. Empty values are omitted.
func link(path string, pairs ...string) string { return linkWith(path, url.Values{}, pairs) }

func linkWith(path string, query url.Values, pairs []string) string {
	for ; len(pairs) >= 2; pairs = pairs[2:] {
		query.Del(pairs[0])
		if pairs[1] != "" {
			query.Set(pairs[0], pairs[1])
		}
	}
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// localPath returns next if it is a console URL, and otherwise the start page. The result is safe to redirect to.
func localPath(next string) string {
	u, err := url.Parse(next)
	if err != nil || !strings.HasPrefix(next, home) || strings.Contains(u.Path, `\`) || slices.Contains(strings.Split(u.Path, "/"), "..") {
		return home
	}
	return u.String()
}
