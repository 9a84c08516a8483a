package console

import (
	"encoding/base64"
	"encoding/json"
	"html/template"
	"net/http"
	"strings"
)

// tone is how a badge or a notice looks. Each has a shape beside its colour.
type tone = string

const (
	good tone = "good"
	warn tone = "warn"
	bad  tone = "bad"
	info tone = "info"
)

const (
	noticeCookie = "pontoon-notice"
	// noticeSeconds is how long a notice waits for its page, and noticeArgBound the characters of one of its arguments:
	// browsers drop a cookie of more than 4096 bytes.
	noticeSeconds  = 60
	noticeArgBound = 400
)

// notice tells on the next page what a form did. It travels in a cookie, since any node may serve that page and a link must
// not be able to put words on it. It holds no secret.
type notice struct {
	Tone tone
	Key  string
	Args []string
	// Link is a page of the console to go on with, and LinkKey its text. Both may be empty.
	Link, LinkKey string
}

// done sends the browser on to a page, which shows the notice once.
func (v *visit) done(to string, n notice) error {
	args := make([]string, len(n.Args))
	for i, arg := range n.Args {
		args[i] = shorten(arg, noticeArgBound)
	}
	n.Args = args
	encoded, err := json.Marshal(n)
	if err != nil {
		return err
	}
	v.remember(noticeCookie, base64.RawURLEncoding.EncodeToString(encoded), noticeSeconds)
	return v.redirect(to)
}

// remember sets a cookie that is worth nothing to a thief, or with seconds below zero removes it.
func (v *visit) remember(name, value string, seconds int) {
	http.SetCookie(v.w, &http.Cookie{
		Name: name, Value: value, Path: home, MaxAge: seconds,
		HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: v.r.TLS != nil || strings.HasPrefix(v.r.Header.Get("Origin"), "https:"),
	})
}

// shownNotice is a notice in the visitor's language.
type shownNotice struct {
	Tone           tone
	Text, LinkText template.HTML
	Link           string
}

// takeNotice is the notice that waits for this page, or nil.
func (v *visit) takeNotice() *shownNotice {
	cookie, err := v.r.Cookie(noticeCookie)
	if err != nil {
		return nil
	}
	v.remember(noticeCookie, "", -1)
	var n notice
	encoded, err := base64.RawURLEncoding.DecodeString(cookie.Value)
	if err != nil || json.Unmarshal(encoded, &n) != nil || v.language.texts[n.Key] == "" {
		return nil // of another release, or not ours
	}
	args := make([]any, len(n.Args))
	for i, arg := range n.Args {
		args[i] = arg
	}
	shown := &shownNotice{Tone: n.Tone, Text: v.language.html(n.Key, args...)}
	if v.language.texts[n.LinkKey] != "" && n.Link != "" {
		shown.Link, shown.LinkText = localPath(n.Link), v.language.html(n.LinkKey)
	}
	return shown
}

// shorten cuts a text after so many characters.
func shorten(s string, most int) string {
	for i := range s {
		if most--; most < 0 {
			return s[:i] + "…"
		}
	}
	return s
}
