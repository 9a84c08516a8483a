package console

import (
	"context"
	"errors"
	"html/template"
	"net/http"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// refusal is an error of the console's own, in words that are translated.
type refusal struct {
	status int
	key    string
	args   []any
}

func (r *refusal) Error() string { return r.key }

func refuse(status int, key string, args ...any) error { return &refusal{status, key, args} }

// badRequest refuses an address or a form with a text.
func badRequest(key string, args ...any) error { return refuse(http.StatusBadRequest, key, args...) }

// problem is an error as a page shows it: what kind it is, what the server said, and what to do.
type problem struct {
	// Status is that of HTTP, for a page that has nothing else to show.
	Status int
	Title  string
	// Said is the server's sentence, in English. It may be empty.
	Said   string
	Advice template.HTML
}

// Tone is how alarming the problem looks: a missing right or name is no fault.
func (p *problem) Tone() tone {
	switch p.Status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound:
		return warn
	}
	return bad
}

// problem puts an error into words. It is nil for nil.
func (v *visit) problem(err error) *problem {
	if err == nil {
		return nil
	}
	if own, ok := errors.AsType[*refusal](err); ok {
		return &problem{Status: own.status, Title: v.text("problem.title." + kindOfStatus(own.status)), Advice: v.language.html(own.key, own.args...)}
	}
	status, said := statusOf(err), err.Error()
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		said = coded.Message()
	}
	kind := kindOfStatus(status)
	if status == http.StatusGatewayTimeout && v.r.Method == http.MethodPost {
		kind = "unknown"
	}
	return &problem{Status: status, Title: v.text("problem.title." + kind), Said: said, Advice: v.language.html("problem.advice." + kind)}
}

func statusOf(err error) int {
	if own, ok := errors.AsType[*meta.Error](err); ok { // of the door, which makes no call
		switch own.Kind {
		case metav1.Kind_KIND_UNAUTHENTICATED:
			return http.StatusUnauthorized
		case metav1.Kind_KIND_DENIED:
			return http.StatusForbidden
		case metav1.Kind_KIND_INVALID:
			return http.StatusBadRequest
		case metav1.Kind_KIND_PRECONDITION, metav1.Kind_KIND_UNSUPPORTED:
			return http.StatusConflict
		case metav1.Kind_KIND_QUOTA:
			return http.StatusTooManyRequests
		case metav1.Kind_KIND_OUTCOME_UNKNOWN:
			return http.StatusGatewayTimeout
		}
		return http.StatusServiceUnavailable
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return http.StatusGatewayTimeout
	}
	if !connect.IsWireError(err) && connect.CodeOf(err) == connect.CodeUnknown {
		return http.StatusInternalServerError
	}
	switch connect.CodeOf(err) {
	case connect.CodeInvalidArgument, connect.CodeOutOfRange:
		return http.StatusBadRequest
	case connect.CodeUnauthenticated:
		return http.StatusUnauthorized
	case connect.CodePermissionDenied:
		return http.StatusForbidden
	case connect.CodeNotFound:
		return http.StatusNotFound
	case connect.CodeFailedPrecondition, connect.CodeAborted, connect.CodeAlreadyExists, connect.CodeResourceExhausted, connect.CodeUnimplemented:
		return http.StatusConflict
	case connect.CodeUnavailable:
		return http.StatusServiceUnavailable
	case connect.CodeUnknown, connect.CodeDeadlineExceeded, connect.CodeCanceled:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// kindOfStatus is the last part of the keys of a problem's texts.
func kindOfStatus(status int) string {
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return "invalid"
	case http.StatusUnauthorized:
		return "login"
	case http.StatusForbidden:
		return "denied"
	case http.StatusNotFound:
		return "missing"
	case http.StatusConflict:
		return "refused"
	case http.StatusTooManyRequests:
		return "busy"
	case http.StatusServiceUnavailable:
		return "unavailable"
	case http.StatusGatewayTimeout:
		return "slow"
	}
	return "defect"
}

// errorPage is the page of a request that has nothing to show but its problem.
type errorPage struct {
	*problem
	// Again is the page to try again; empty where that would not help.
	Again     string
	RequestID string
	// Cluster says that its page may tell the visitor more.
	Cluster bool
}

// tellWait passes on how long a brake lasts.
func (v *visit) tellWait(err error) {
	var brake interface{ RetryAfter() string }
	if errors.As(err, &brake) {
		v.w.Header().Set("Retry-After", brake.RetryAfter())
	}
}

// fail answers with the page of an error, or with the way to the login if that may help.
func (v *visit) fail(err error) {
	page := errorPage{problem: v.problem(err), RequestID: v.w.Header().Get(requestIDHeader)}
	_, own := errors.AsType[*refusal](err)
	denied := v.who.stranger() && page.Status == http.StatusForbidden && !own
	if v.who.CanLogIn && v.r.URL.Path != loginPath && (denied || page.Status == http.StatusUnauthorized) {
		if v.r.Method == http.MethodPost {
			_ = v.done(v.loginLink(), notice{Tone: warn, Key: "login.unsent"}) // never fails
			return
		}
		_ = v.redirect(v.loginLink()) // never fails
		return
	}
	v.tellWait(err)
	page.Cluster = page.Status >= http.StatusServiceUnavailable && !v.who.stranger()
	if page.Status == http.StatusTooManyRequests || page.Status >= http.StatusInternalServerError {
		page.Again = v.here()
	}
	if page.Status == http.StatusInternalServerError {
		v.console.cfg.Log.Error("console page failed", "route", v.r.Pattern, "request", page.RequestID, "error", err)
	}
	if err := v.renderAs(page.Status, "error", page); err != nil {
		http.Error(v.w, err.Error(), http.StatusInternalServerError)
	}
}
