package remote

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Kinds of errors, for use with errors.Is. Retrying later can help only after ErrLimited, ErrUnavailable and ErrNoRoom.
var (
	// ErrNotFound means that the registry itself reported that the resource does not exist.
	ErrNotFound = errors.New("not found")
	// ErrDenied means that authentication failed or the operation is not permitted.
	ErrDenied = errors.New("denied")
	// ErrLimited means that a rate limit applies, reported in this response or an earlier one. RetryAfter returns the
	// delay.
	ErrLimited = errors.New("too many requests")
	// ErrUnavailable means that the response was missing, truncated or not from a registry. The request may have taken
	// effect.
	ErrUnavailable = errors.New("unavailable")
	// ErrNoRoom means that the registry's disk or quota is full, or that the content is too large for it.
	ErrNoRoom = errors.New("no space left")
	// ErrCorrupt means that content does not match its digest.
	ErrCorrupt = errors.New("corrupt")
	// ErrUnsupported means that the registry lacks the feature, or returned content that this package does not accept.
	ErrUnsupported = errors.New("not supported")
	// ErrRejected means that the registry rejected the name or content.
	ErrRejected = errors.New("rejected")
	// ErrChanged means that the request's own precondition failed. The error also matches ErrRejected. Other responses with
	// status 412, such as Harbor's for an immutable tag, match only ErrRejected.
	ErrChanged = errors.New("changed concurrently")
)

// maxText limits how many characters of a registry's message an error quotes. maxWait caps Retry-After.
const maxText, maxWait = 300, time.Hour

// Error describes a failed operation of a Client, which returns it wrapped; use errors.As. Errors of the context and of
// the reader passed to PushBlob are not converted to an Error.
type Error struct {
	// Kind is one of this package's sentinel errors.
	Kind error
	// Status and Code come from the response, if there was one. Code and Message contain no control characters.
	Status        int
	Code, Message string
	// Wait is the delay that the registry requested, or 0 if it requested none.
	Wait time.Duration
	// Written is the header Pontoon-Written, with which a Pontoon reports when a missing tag was deleted.
	Written string

	cause error
	// quote is the part of Message that comes from the response body.
	quote string
	// foreign is true if a redirect target that is not a registry rejected the request. It is false for a 5xx status.
	foreign bool
	// fromTokenServer is true if the error comes from a token request, and redirected if it comes from another origin.
	fromTokenServer, redirected bool
	// needsScope is true if the registry asked for an action other than pull, and denied the request all the same.
	needsScope bool
	// unconditional is true unless a status 412 is known to result from the request's precondition.
	unconditional bool
	// unsent is true if a rate limit prevented the request, and unconfirmed if a 404 did not look like a registry's.
	unsent, unconfirmed bool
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

// Is reports whether target is the error's Kind, or is ErrChanged and a precondition failed.
func (e *Error) Is(target error) bool {
	return target == e.Kind ||
		(target == ErrChanged && e.Status == http.StatusPreconditionFailed && e.Kind == ErrRejected && !e.unconditional)
}

// Quote returns the text of the response body, shortened and safe to show, or "" if there was none. Unlike Message, it
// contains nothing from the client's configuration, such as the registry's address.
func (e *Error) Quote() string { return e.quote }

// Unwrap returns the transport's error, if any.
func (e *Error) Unwrap() error { return e.cause }

// RetryAfter returns the Wait of the *Error in err's chain, or 0 if there is none.
func RetryAfter(err error) time.Duration {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Wait
	}
	return 0
}

func newError(kind error, format string, args ...any) *Error {
	return &Error{Kind: kind, Message: sanitize(fmt.Sprintf(format, args...))}
}

// sanitize makes untrusted text safe for a terminal and for a single log line.
func sanitize(text string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return truncate(strings.Join(words, " "), maxText)
}

func truncate(text string, characters int) string {
	if r := []rune(text); len(r) > characters {
		return string(r[:characters]) + "…"
	}
	return text
}

func kindOf(status int, code, message string) error {
	switch {
	case status == http.StatusTooManyRequests, code == "TOOMANYREQUESTS":
		return ErrLimited
	// Distribution reports ENOSPC in a 500 response, as text or as a number. Harbor and Pontoon report an exceeded quota
	// with 403.
	case status == http.StatusInsufficientStorage, status == http.StatusRequestEntityTooLarge,
		status >= 500 && (strings.Contains(message, "no space left") || strings.Contains(message, `"err":28`)),
		status == http.StatusForbidden &&
			(strings.Contains(message, "quota") || strings.Contains(message, "exceed the configured upper limit")):
		return ErrNoRoom
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return ErrDenied
	case status == http.StatusNotFound && code != "BLOB_UPLOAD_UNKNOWN" && code != "BLOB_UPLOAD_INVALID":
		return ErrNotFound
	case status == http.StatusMethodNotAllowed, status == http.StatusNotImplemented, status < 500 && code == "UNSUPPORTED":
		return ErrUnsupported
	case status < 400, status >= 500, status == http.StatusRequestTimeout, status == http.StatusNotFound:
		return ErrUnavailable
	case code == "DIGEST_INVALID", code == "SIZE_INVALID":
		return ErrCorrupt
	}
	return ErrRejected
}

// retryAfter parses Retry-After as seconds or a date (RFC 9110, 10.2.3). A date is compared with the response's Date
// header, to avoid clock skew.
func retryAfter(h http.Header) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 63); err == nil {
		return time.Duration(min(seconds, uint64(maxWait/time.Second))) * time.Second
	}
	retryAt, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(max(retryAt.Sub(now), 0), maxWait)
}
