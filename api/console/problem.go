package console

import (
	"context"
	"errors"
	"html/template"
	"net/http"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// consoleError is an error raised by the console itself, with a translated message.
type consoleError struct {
	status int
	key    string
	args   []any
}

func (e *consoleError) Error() string { return e.key }

func newConsoleError(status int, key string, args ...any) error {
	return &consoleError{status, key, args}
}

// badRequest returns a 400 error with a translated message.
func badRequest(key string, args ...any) error {
	return newConsoleError(http.StatusBadRequest, key, args...)
}

// problem is an error prepared for display: a title, the server's message, and advice.
type problem struct {
	// Status is the HTTP status to use if the problem is the page's only content.
	Status int
	Title  string
	// Message is the server's message, in English. It may be empty.
	Message string
	Advice  template.HTML
	// FieldLabels names the form controls that the error concerns. It may be empty.
	FieldLabels string
	// AccessURL leads to the admins of the project in which a request was denied. It may be empty.
	AccessURL string
}

// Tone returns warn for a missing permission or name, and bad for other problems.
func (p *problem) Tone() tone {
	switch p.Status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound:
		return warn
	}
	return bad
}

// problem converts err for display. It returns nil if err is nil.
func (v *visit) problem(err error) *problem {
	if err == nil {
		return nil
	}
	if consoleErr, ok := errors.AsType[*consoleError](err); ok {
		return &problem{
			Status: consoleErr.status,
			Title:  v.text("problem.title." + kindOfStatus(consoleErr.status)),
			Advice: v.language.html(consoleErr.key, consoleErr.args...),
		}
	}
	status, message := statusOf(err), err.Error()
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		message = coded.Message()
	}
	kind := kindOfStatus(status)
	if status == http.StatusGatewayTimeout && v.r.Method == http.MethodPost {
		kind = "unknown"
	}
	p := &problem{
		Status:  status,
		Title:   v.text("problem.title." + kind),
		Message: message,
		Advice:  v.language.html("problem.advice." + kind),
	}
	if deniedByRule(err) {
		p.AccessURL = v.accessURL()
	}
	if p.AccessURL != "" && v.r.Method == http.MethodPost {
		p.Advice = v.language.html("own.admins.help")
	}
	return p
}

func statusOf(err error) int {
	if metaErr, ok := errors.AsType[*meta.Error](err); ok { // from the authenticator, not from an API call
		switch metaErr.Kind {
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
	if coded, ok := errors.AsType[*connect.Error](err); ok && coded.Meta().Get("Retry-After") != "" {
		return http.StatusTooManyRequests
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
	case connect.CodeFailedPrecondition, connect.CodeAborted, connect.CodeAlreadyExists,
		connect.CodeResourceExhausted, connect.CodeUnimplemented:
		return http.StatusConflict
	case connect.CodeUnavailable:
		return http.StatusServiceUnavailable
	case connect.CodeUnknown, connect.CodeDeadlineExceeded, connect.CodeCanceled:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// kindOfStatus returns the last element of the translation keys for a problem with this HTTP status.
func kindOfStatus(status int) string {
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge:
		return "invalid"
	case http.StatusUnprocessableEntity: // only the console responds with it, and gives its own advice
		return "unconfirmed"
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

// errorPage is the page for a request that failed entirely.
type errorPage struct {
	*problem
	// RetryURL is the URL for a retry, or empty if retrying would not help.
	RetryURL  string
	RequestID string
	// Cluster is true if the cluster page may have more information.
	Cluster bool
}

// setRetryAfter sets the Retry-After header if err comes from a rate limit or login throttling.
func (v *visit) setRetryAfter(err error) {
	var throttled interface{ RetryAfter() string }
	if errors.As(err, &throttled) {
		v.w.Header().Set("Retry-After", throttled.RetryAfter())
	}
}

// fail renders the error page, or redirects to the login page if logging in may help.
func (v *visit) fail(err error) {
	page := errorPage{problem: v.problem(err), RequestID: v.w.Header().Get(requestIDHeader)}
	_, fromConsole := errors.AsType[*consoleError](err)
	denied := v.user.anonymous() && page.Status == http.StatusForbidden && !fromConsole
	if v.user.CanLogIn && v.r.URL.Path != loginPath && (denied || page.Status == http.StatusUnauthorized) {
		if v.r.Method == http.MethodPost {
			_ = v.redirectWith(v.loginLink(), notice{Tone: warn, Key: "login.unsent"}) // never fails
			return
		}
		_ = v.redirect(v.loginLink()) // never fails
		return
	}
	if page.Status == http.StatusTooManyRequests {
		v.w.Header().Set("Retry-After", budget.RetryAfter) // unless err has a value
	}
	v.setRetryAfter(err)
	page.Cluster = page.Status >= http.StatusServiceUnavailable && !v.user.anonymous()
	if page.Status == http.StatusTooManyRequests || page.Status >= http.StatusInternalServerError {
		page.RetryURL = v.here()
	}
	if page.Status == http.StatusInternalServerError {
		v.console.cfg.Log.ErrorContext(v.r.Context(), "console page failed", "route", v.r.Pattern, "request", page.RequestID, "error", err)
	}
	if err := v.renderAs(page.Status, "error", page); err != nil {
		http.Error(v.w, err.Error(), http.StatusInternalServerError)
	}
}
