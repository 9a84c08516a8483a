package remote

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// What went wrong, for errors.Is. Only after ErrLimited, ErrUnavailable and ErrNoRoom can waiting help.
var (
	// ErrNotFound: the registry itself says that it has no such thing.
	ErrNotFound = errors.New("not found")
	// ErrDenied: the login failed, or does not allow this.
	ErrDenied = errors.New("denied")
	// ErrLimited: the registry asks to wait, now or before. RetryAfter says how long.
	ErrLimited = errors.New("too many requests")
	// ErrUnavailable: no answer, half of one, or one that is not a registry's. Nothing can be said of the effect.
	ErrUnavailable = errors.New("unavailable")
	// ErrNoRoom: the registry's disk or quota is full, or it takes nothing so large.
	ErrNoRoom = errors.New("no space left")
	// ErrCorrupt: bytes do not fit their digest.
	ErrCorrupt = errors.New("corrupt")
	// ErrUnsupported: the registry does not do this, or has what this package does not take.
	ErrUnsupported = errors.New("not supported")
	// ErrRejected: the registry refuses this name or content.
	ErrRejected = errors.New("rejected")
	// ErrChanged: the condition of a request does not hold (412). It comes with ErrRejected.
	ErrChanged = errors.New("changed concurrently")
)

// maxText bounds, in characters, what an error repeats of a registry's words. maxWait bounds the wait that one may ask for.
const maxText, maxWait = 300, time.Hour

// Error is every error of a Client but a context's.
type Error struct {
	// Kind is one of the errors above.
	Kind error
	// Status and Code are those of the answer, if there was one. Code and Message have no control characters.
	Status        int
	Code, Message string
	// Wait is how long the registry wants to be left alone; 0 if it did not say.
	Wait time.Duration

	cause error
	// foreign says that a server to which the registry has sent us refuses, and not as a registry would.
	foreign bool
}

func (e *Error) Error() string {
	text := e.Kind.Error()
	if e.Status != 0 {
		text += " (" + strings.TrimSpace(strconv.Itoa(e.Status)+" "+e.Code) + ")"
	}
	if e.Message != "" {
		text += ": " + e.Message
	}
	return text
}

// Is compares with the kind.
func (e *Error) Is(target error) bool {
	return target == e.Kind || target == ErrChanged && e.Status == http.StatusPreconditionFailed && e.Kind == ErrRejected
}

// Unwrap answers the transport's error, if there was one.
func (e *Error) Unwrap() error { return e.cause }

// RetryAfter is the Wait of an Error, else 0.
func RetryAfter(err error) time.Duration {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Wait
	}
	return 0
}

// isForeign says whether the refusal is that of a bucket or a web site, which may have nothing against another request.
func isForeign(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.foreign
}

func failure(kind error, format string, args ...any) *Error {
	return &Error{Kind: kind, Message: plain(fmt.Sprintf(format, args...))}
}

// plain makes foreign text fit for a terminal and for one line of a log.
func plain(text string) string {
	text = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
	if r := []rune(text); len(r) > maxText {
		return string(r[:maxText]) + "…"
	}
	return text
}

func contentType(res *http.Response) string {
	t, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type")) // what cannot be read is no type
	return t
}

func isPage(res *http.Response) bool { return contentType(res) == "text/html" }

func pageError(res *http.Response) *Error {
	return &Error{Kind: ErrUnavailable, Status: res.StatusCode, Message: "the response is a web page, not a registry response: check the URL and any proxy in front of the registry"}
}

// refusal reads an answer that is no success. hidden are the secrets that were sent, in case the answer repeats them.
func refusal(res *http.Response, body []byte, hidden ...string) *Error {
	var said struct {
		Errors []struct {
			Code, Message string
			Detail        json.RawMessage
		}
		Details string // Docker Hub's token server
	}
	_ = json.Unmarshal(body, &said) // without words, the status tells
	e := &Error{Status: res.StatusCode, Message: said.Details, Wait: retryAfter(res.Header)}
	var detail string
	if len(said.Errors) > 0 {
		e.Code, e.Message, detail = said.Errors[0].Code, said.Errors[0].Message, string(said.Errors[0].Detail)
	}
	e.Kind = kindOf(e.Status, e.Code, strings.ToLower(e.Message+detail))
	if isPage(res) && e.Code == "" {
		if e.Message = pageError(res).Message; errors.Is(e.Kind, ErrRejected) || errors.Is(e.Kind, ErrUnsupported) {
			e.Kind = ErrUnavailable
		}
	}
	for _, secret := range hidden {
		if secret != "" {
			e.Code, e.Message = strings.ReplaceAll(e.Code, secret, "…"), strings.ReplaceAll(e.Message, secret, "…")
		}
	}
	e.Code, e.Message = plain(e.Code), plain(cmp.Or(e.Message, http.StatusText(e.Status)))
	return e
}

func kindOf(status int, code, words string) error {
	switch {
	case status == http.StatusTooManyRequests, code == "TOOMANYREQUESTS":
		return ErrLimited
	// distribution passes ENOSPC on in a 500, as text or as its number. Harbor and Pontoon refuse for a quota with 403.
	case status == http.StatusInsufficientStorage, status == http.StatusRequestEntityTooLarge,
		status >= 500 && (strings.Contains(words, "no space left") || strings.Contains(words, `"err":28`)),
		status == http.StatusForbidden && (strings.Contains(words, "quota") || strings.Contains(words, "exceed the configured upper limit")):
		return ErrNoRoom
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return ErrDenied
	case status == http.StatusNotFound && code != "BLOB_UPLOAD_UNKNOWN" && code != "BLOB_UPLOAD_INVALID":
		return ErrNotFound
	case status == http.StatusMethodNotAllowed, status < 500 && code == "UNSUPPORTED":
		return ErrUnsupported
	case status < 400, status >= 500, status == http.StatusRequestTimeout, status == http.StatusNotFound:
		return ErrUnavailable
	case code == "DIGEST_INVALID", code == "SIZE_INVALID":
		return ErrCorrupt
	}
	return ErrRejected
}

// retryAfter reads seconds or a date (RFC 9110, 10.2.3). A date is held against the answer's own, not against our clock.
func retryAfter(h http.Header) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 63); err == nil {
		return time.Duration(min(seconds, uint64(maxWait/time.Second))) * time.Second
	}
	then, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(max(then.Sub(now), 0), maxWait)
}
