package console

import (
	"encoding/base64"
	"encoding/json"
	"html/template"
	"net/http"
	"strings"
)

// tone is the style of a badge or notice. Each tone has an icon as well as a colour.
type tone = string

const (
	good tone = "good"
	warn tone = "warn"
	bad  tone = "bad"
	info tone = "info"
)

const (
	noticeCookie = "pontoon-notice"
	// noticeSeconds is the lifetime of the notice cookie. maxNoticeArg limits each argument, in characters, because
	// browsers drop cookies over 4096 bytes.
	noticeSeconds = 60
	maxNoticeArg  = 400
)

// notice is a flash message that reports a form's result on the next page. It is stored in a cookie, because any node may
// serve that page and a link must not be able to inject text. It must not contain secrets.
type notice struct {
	Tone tone
	Key  string
	Args []string
	// Warning is an optional message from the server.
	Warning string
	// Link is an optional console URL to continue at, and LinkKey is the translation key of its text.
	Link, LinkKey string
}

// redirectWith redirects to a page, which shows the notice once.
func (v *visit) redirectWith(to string, n notice) error {
	args := make([]string, len(n.Args))
	for i, arg := range n.Args {
		args[i] = shorten(arg, maxNoticeArg)
	}
	n.Args, n.Warning = args, shorten(n.Warning, maxNoticeArg)
	encoded, err := json.Marshal(n)
	if err != nil {
		return err
	}
	v.setCookie(noticeCookie, base64.RawURLEncoding.EncodeToString(encoded), noticeSeconds)
	return v.redirect(to)
}

// setCookie sets a cookie that holds nothing sensitive. A negative lifetime deletes it.
func (v *visit) setCookie(name, value string, seconds int) {
	http.SetCookie(v.w, &http.Cookie{
		Name: name, Value: value, Path: home, MaxAge: seconds,
		HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: v.r.TLS != nil || strings.HasPrefix(v.r.Header.Get("Origin"), "https:"),
	})
}

// shownNotice is a notice in the visitor's language.
type shownNotice struct {
	Tone           tone
	Text, LinkText template.HTML
	Link, Warning  string
}

// takeNotice returns and clears the pending notice. It returns nil if there is none.
func (v *visit) takeNotice() *shownNotice {
	cookie, err := v.r.Cookie(noticeCookie)
	if err != nil {
		return nil
	}
	v.setCookie(noticeCookie, "", -1)
	var n notice
	encoded, err := base64.RawURLEncoding.DecodeString(cookie.Value)
	if err != nil || json.Unmarshal(encoded, &n) != nil || v.language.texts[n.Key] == "" {
		return nil // from another release, or not set by the console
	}
	args := make([]any, len(n.Args))
	for i, arg := range n.Args {
		args[i] = arg
	}
	shown := &shownNotice{Tone: n.Tone, Warning: n.Warning, Text: v.language.html(n.Key, args...)}
	if v.language.texts[n.LinkKey] != "" && n.Link != "" {
		shown.Link, shown.LinkText = localPath(n.Link), v.language.html(n.LinkKey)
	}
	return shown
}

// shorten truncates s to limit characters and marks the cut with an ellipsis.
func shorten(s string, limit int) string {
	for i := range s {
		limit--
		if limit < 0 {
			return s[:i] + "…"
		}
	}
	return s
}
