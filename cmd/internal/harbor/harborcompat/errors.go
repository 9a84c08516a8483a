package harborcompat

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// statusClientClosed keeps requests whose client has disconnected out of the server errors in metrics, as in api/oci.
const statusClientClosed = 499

var errReadOnly = meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_UNSPECIFIED,
	"this registry is Pontoon, and its Harbor-compatible API is read-only: use the pontoon command or Pontoon's admin API")

func badRequest(format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_UNSPECIFIED, format, args...)
}

func notFound(format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_UNSPECIFIED, format, args...)
}

func forbidden(format string, args ...any) error {
	return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_UNSPECIFIED, format, args...)
}

// writeError responds in Harbor's error format.
func (c *call) writeError(w http.ResponseWriter, err error) {
	api.NoteError(c.r.Context(), err)
	status, code := statusOf(err)
	message := suggest.ForHost(redact.Text(err.Error()), c.r.Host)
	var challenge *auth.ChallengeError
	var throttled interface{ RetryAfter() string }
	switch {
	case errors.As(err, &challenge):
		c.header["Www-Authenticate"] = challenge.Challenge()
	case errors.As(err, &throttled):
		status, code = http.StatusTooManyRequests, "TOO_MANY_REQUEST"
		c.header.Set("Retry-After", throttled.RetryAfter())
	case status == http.StatusServiceUnavailable:
		c.header.Set("Retry-After", "1")
	case status == http.StatusMethodNotAllowed:
		c.header.Set("Allow", "GET, HEAD")
	case status == http.StatusInternalServerError:
		c.cfg.Log.ErrorContext(c.r.Context(), "request to the Harbor-compatible API failed", "error", err)
		message = "internal error; the registry log has the cause"
	}
	w.WriteHeader(status)
	body := map[string][]map[string]string{"errors": {{"code": code, "message": message}}}
	_ = json.NewEncoder(w).Encode(body) // the client may have disconnected
}

func statusOf(err error) (status int, code string) {
	switch kind := meta.KindOf(err); {
	case kind == metav1.Kind_KIND_INVALID, kind == metav1.Kind_KIND_TOO_LARGE:
		return http.StatusBadRequest, "BAD_REQUEST"
	case kind == metav1.Kind_KIND_UNAUTHENTICATED:
		return http.StatusUnauthorized, "UNAUTHORIZED"
	case kind == metav1.Kind_KIND_DENIED:
		return http.StatusForbidden, "FORBIDDEN"
	case kind == metav1.Kind_KIND_UNKNOWN:
		return http.StatusNotFound, "NOT_FOUND"
	case kind == metav1.Kind_KIND_UNSUPPORTED:
		return http.StatusMethodNotAllowed, "METHOD_NOT_ALLOWED"
	case kind == metav1.Kind_KIND_QUOTA:
		return http.StatusTooManyRequests, "TOO_MANY_REQUEST"
	case errors.Is(err, context.Canceled):
		return statusClientClosed, "UNKNOWN"
	case kind == metav1.Kind_KIND_UNAVAILABLE, errors.Is(err, context.DeadlineExceeded):
		return http.StatusServiceUnavailable, "UNAVAILABLE"
	}
	return http.StatusInternalServerError, "UNKNOWN"
}
