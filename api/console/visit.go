package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// visit is one request for a page, or one form that was sent.
type visit struct {
	console  *Console
	w        http.ResponseWriter
	r        *http.Request
	who      visitor
	language *language
	// yield gives up the request's turn, if it still has one.
	yield func()
	// gone says that the browser waits no longer, as with each search that typing overtakes.
	gone func() bool
}

type visitKey struct{}

// ctx is the context for calls: they are made as the visitor (CONSOLE-1).
func (v *visit) ctx() context.Context { return context.WithValue(v.r.Context(), visitKey{}, v) }

// guarded makes an error of a panic in fn.
func (v *visit) guarded(fn func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			v.console.cfg.OnPanic(v.r, cause)
			err = panicked()
		}
	}()
	return fn()
}

func panicked() error {
	return connect.NewError(connect.CodeInternal, errors.New("internal error; see the node's log for the cause"))
}

// aside works on a part of a page in a goroutine of its own, where a panic would else end the node.
func (v *visit) aside(parts *sync.WaitGroup, fn func()) {
	parts.Go(func() { _ = v.guarded(func() error { fn(); return nil }) }) // the part stays empty
}

// query is a parameter of the URL, without space around it.
func (v *visit) query(name string) string { return tidy(v.r.URL.Query().Get(name)) }

// form is a field of the form that was sent, without space around it.
func (v *visit) form(name string) string { return tidy(v.r.PostForm.Get(name)) }

// tidy makes what was typed or pasted fit for a message of the API, which takes only UTF-8.
func tidy(s string) string { return strings.TrimSpace(strings.ToValidUTF8(s, "\uFFFD")) }

func (v *visit) readForm() error {
	if v.r.Method != http.MethodPost {
		return nil
	}
	var most int64 = formBound
	if v.who.stranger() {
		most = strangerFormBound
	}
	v.r.Body = http.MaxBytesReader(v.w, v.r.Body, most)
	err := v.r.ParseForm()
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return cmp.Or(v.who.ended, refuse(http.StatusRequestEntityTooLarge, "frame.form.large", units.Bytes(most)))
	}
	if err != nil {
		return badRequest("frame.form.broken")
	}
	return nil
}

// text is a text in the visitor's language, without markup.
func (v *visit) text(key string, args ...any) string { return v.language.plain(key, args...) }

// redirect sends the browser on to a page, which it asks for by GET.
func (v *visit) redirect(to string) error {
	v.w.Header().Set("Location", to)
	v.w.WriteHeader(http.StatusSeeOther)
	return nil
}

// with is the URL of this page with parameters changed, given as pairs of name and value. An empty value removes one.
func (v *visit) with(pairs ...string) string {
	return linkWith(v.r.URL.EscapedPath(), v.r.URL.Query(), pairs)
}

// here is the page to come back to after a login or a change of language. For a form that is the page it stood on.
func (v *visit) here() string {
	if strings.HasPrefix(v.r.URL.Path, loginPath+"/") { // a step of a login is not taken twice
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

// link is the URL of a path with parameters, given as pairs of name and value. Those without a value are left out.
func link(path string, pairs ...string) string { return linkWith(path, url.Values{}, pairs) }

func linkWith(path string, query url.Values, pairs []string) string {
	for ; len(pairs) >= 2; pairs = pairs[2:] {
		if query.Del(pairs[0]); pairs[1] != "" {
			query.Set(pairs[0], pairs[1])
		}
	}
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// localPath is next if that is a page of the console, and else the first page: it is safe to send a browser to.
func localPath(next string) string {
	u, err := url.Parse(next)
	if err != nil || !strings.HasPrefix(next, home) || strings.Contains(u.Path, `\`) || slices.Contains(strings.Split(u.Path, "/"), "..") {
		return home
	}
	return u.String()
}
