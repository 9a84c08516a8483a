package oci

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// errorItem is one entry of an OCI error body.
type errorItem struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Detail  any    `json:"detail,omitempty"`
}

// writeError writes the error response for err. If the header was already sent, it can only abort the connection. With a
// Content-Length, net/http aborts because bytes are missing. Without one, the abort must be explicit or the response
// would look complete.
func (c *call) writeError(err error) {
	st := statusOf(err)
	c.logError(st, err)
	if c.OnError != nil {
		c.OnError(c.r.Context(), err)
	}
	header := c.w.Header()
	if c.sent {
		if header.Get("Content-Length") == "" {
			panic(http.ErrAbortHandler)
		}
		return
	}
	for _, name := range []string{"Content-Length", "Content-Type", "Content-Range", "ETag", "Accept-Ranges"} {
		if st.status != http.StatusRequestedRangeNotSatisfiable || name != "Content-Range" {
			header.Del(name)
		}
	}
	c.setErrorHeaders(st, err)
	items := errorItems(st, err)
	for i := range items {
		if c.anonymous() {
			items[i].Message = redact.Users(items[i].Message)
		}
		items[i].Message = suggest.ForHost(items[i].Message, c.r.Host)
	}
	body, jerr := json.Marshal(map[string][]errorItem{"errors": items})
	if jerr != nil {
		body = []byte(`{"errors":[]}`)
	}
	header.Set("Content-Type", "application/json; charset=utf-8")
	header.Set("Content-Length", strconv.Itoa(len(body)))
	c.sent = true
	if w, ok := c.w.(reasonWriter); ok && c.needsReasonInStatus(st, err) && w.WriteHeadWithReason(st.status, items[0].Message) {
		return
	}
	c.w.WriteHeader(st.status)
	_, _ = c.w.Write(body) // a failed write means that the client has disconnected
}

// reasonWriter is an http.ResponseWriter that may be able to extend the status line.
type reasonWriter interface {
	WriteHeadWithReason(status int, reason string) bool
}

// needsReasonInStatus reports whether a policy has denied containerd's HEAD. That response has no body, and containerd shows only its
// status line.
func (c *call) needsReasonInStatus(st errorStatus, err error) bool {
	return c.r.Method == http.MethodHead && st.status == http.StatusForbidden && meta.NounOf(err) == metav1.Noun_NOUN_VERDICT &&
		strings.HasPrefix(c.r.UserAgent(), "containerd/")
}

func (c *call) setErrorHeaders(st errorStatus, err error) {
	header := c.w.Header()
	switch st.status {
	case http.StatusUnauthorized:
		var challenges interface{ Challenge() []string }
		if errors.As(err, &challenges) {
			for _, value := range challenges.Challenge() {
				header.Add("WWW-Authenticate", value)
			}
		}
	case http.StatusPreconditionFailed:
		var e *meta.Error
		if errors.As(err, &e) && e.Current != "" {
			header.Set("ETag", `"`+e.Current+`"`)
			header.Set(headerDigest, e.Current)
		}
	case http.StatusMethodNotAllowed:
		header.Set("Allow", c.allowedMethods(c.r.Method))
	case http.StatusServiceUnavailable:
		header.Set("Retry-After", "1")
	case http.StatusTooManyRequests:
		header.Set("Retry-After", cmp.Or(retryAfter(err), "1"))
	case http.StatusRequestTimeout:
		header.Set("Connection", "close")
	}
}

// errorItems builds the error body. It includes the details of a *meta.Error, but only the status text of an internal
// error.
func errorItems(st errorStatus, err error) []errorItem {
	var e *meta.Error
	if !errors.As(err, &e) {
		message := http.StatusText(st.status)
		if errors.Is(err, errStalled) || errors.Is(err, errTakenOver) {
			message = err.Error()
		}
		return []errorItem{{Code: st.code, Message: strings.ToLower(message)}}
	}
	message := redact.Text(errorMessage(st.code, e))
	switch {
	case st.code == "MANIFEST_BLOB_UNKNOWN" && len(e.Names) > 0:
		items := make([]errorItem, 0, len(e.Names))
		for _, name := range e.Names {
			items = append(items, errorItem{st.code, message, map[string]string{"digest": name}})
		}
		return items
	case e.Kind == metav1.Kind_KIND_PRECONDITION:
		return []errorItem{{st.code, message, map[string]string{"current": e.Current}}}
	case e.Kind == metav1.Kind_KIND_IMMUTABLE && len(e.Names) == 2:
		return []errorItem{{st.code, message, map[string]string{"rule": e.Names[0], "tag": e.Names[1]}}}
	case e.Kind == metav1.Kind_KIND_UNSUPPORTED && len(e.Names) > 0:
		return []errorItem{{st.code, message, map[string][]string{"users": e.Names}}}
	}
	return []errorItem{{Code: st.code, Message: message}}
}

// logError logs server errors and client disconnects, whose details the client does not receive.
func (c *call) logError(st errorStatus, err error) {
	if st.status < http.StatusInternalServerError && st.status != statusClientClosed {
		return
	}
	attrs := []any{
		"error", err, "status", st.status,
		"method", c.r.Method, "path", clip(c.r.URL.Path), "request", c.RequestID(c.r.Context()),
	}
	if st.status == http.StatusInternalServerError {
		c.Log.ErrorContext(c.r.Context(), "request failed", attrs...)
		return
	}
	c.Log.InfoContext(c.r.Context(), "request ended early", attrs...)
}
