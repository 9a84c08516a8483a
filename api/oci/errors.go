package oci

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file is the only place that maps errors to HTTP statuses and OCI error codes (distribution-spec, section "Error
// Codes").

// statusClientClosed is the status that reverse proxies log when the client has disconnected. No client receives it.
const statusClientClosed = 499

// errorStatus is an HTTP status with an OCI error code.
type errorStatus struct {
	status int
	code   string
}

// statusError overrides the status that an error's kind and noun would map to.
type statusError struct {
	errorStatus
	err error
}

func (e *statusError) Error() string { return e.err.Error() }
func (e *statusError) Unwrap() error { return e.err }

// errTakenOver ends an attempt because a later request is writing the same upload.
var errTakenOver = errors.New("a newer request is writing this upload")

// errStalled ends a request body that was idle for too long.
var errStalled = errors.New("no data received within the idle timeout")

func invalid(noun metav1.Noun, format string, args ...any) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_INVALID, noun, format, args...)
}

func unknown(noun metav1.Noun, format string, args ...any) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, noun, format, args...)
}

// missingContent gives the code MANIFEST_BLOB_UNKNOWN to the error for a manifest that references missing content.
func missingContent(err error) error {
	var e *meta.Error
	if !errors.As(err, &e) || e.Kind != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	if e.Noun != metav1.Noun_NOUN_BLOB && e.Noun != metav1.Noun_NOUN_MANIFEST {
		return err
	}
	return &statusError{errorStatus{http.StatusNotFound, "MANIFEST_BLOB_UNKNOWN"}, err}
}

// unsupportedManifest maps an unsupported manifest type to 400, because 405 would refer to the method.
func unsupportedManifest(err error) error {
	if meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED {
		return err
	}
	return &statusError{errorStatus{http.StatusBadRequest, "MANIFEST_INVALID"}, err}
}

// outOfOrder returns the 416 error for a chunk that does not continue the upload.
func outOfOrder(format string, args ...any) error {
	return &statusError{errorStatus{http.StatusRequestedRangeNotSatisfiable, "BLOB_UPLOAD_INVALID"},
		invalid(metav1.Noun_NOUN_RANGE, format, args...)}
}

// tooManyTags returns the specification's 414 error.
func tooManyTags(n int) error {
	return &statusError{errorStatus{http.StatusRequestURITooLong, "TAG_INVALID"}, meta.Refuse(metav1.Kind_KIND_TOO_LARGE,
		metav1.Noun_NOUN_TAG, "tag: got %d tags, expected at most %d", n, meta.MaxTags)}
}

// rangeNotSatisfiable returns the 416 error for a Range outside the blob.
func rangeNotSatisfiable(header string, size int64) error {
	return &statusError{errorStatus{http.StatusRequestedRangeNotSatisfiable, "SIZE_INVALID"}, invalid(metav1.Noun_NOUN_RANGE,
		"Range: got %q, expected bytes=<first>-<last> within %d bytes", clip(header), size)}
}

// takenOver returns the error for the earlier of two requests that write one upload.
func takenOver() error {
	return &statusError{errorStatus{http.StatusRequestedRangeNotSatisfiable, "BLOB_UPLOAD_INVALID"}, errTakenOver}
}

// notFoundAsUnavailable maps a not-found error to 503, for cases in which a client would misread 404, for example as "no
// such API".
func notFoundAsUnavailable(err error) error {
	if meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	return &statusError{errorStatus{http.StatusServiceUnavailable, "UNAVAILABLE"}, err}
}

// noSuchRoute returns 404 for an extension that the cluster does not support yet, which is how clients detect that.
func noSuchRoute(err error) error {
	return &statusError{errorStatus{http.StatusNotFound, "UNSUPPORTED"}, err}
}

// stalled returns the 408 error for a request body that timed out.
func stalled(err error) error {
	return &statusError{errorStatus{http.StatusRequestTimeout, "BLOB_UPLOAD_INVALID"}, err}
}

// clientGone returns the error for a connection that broke during a read or write.
func clientGone(err error) error {
	return &statusError{errorStatus{statusClientClosed, "UNKNOWN"}, fmt.Errorf("client has gone: %w", err)}
}

// bodyError distinguishes a malformed HTTP body, which gets 400, from a client that has disconnected.
func (c *call) bodyError(err error) error {
	var network net.Error
	if c.r.Context().Err() != nil || errors.As(err, &network) || errors.Is(err, io.ErrUnexpectedEOF) {
		return clientGone(err)
	}
	cause := invalid(metav1.Noun_NOUN_SIZE, "body: it cannot be read to its end: %v", err)
	return &statusError{errorStatus{http.StatusBadRequest, "SIZE_INVALID"}, cause}
}

// retryAfter returns the Retry-After value of a rate limit error or of a write during a rename, or "" for any other error.
func retryAfter(err error) string {
	if meta.IsRenaming(err) {
		return "5"
	}
	var limited interface{ RetryAfter() string }
	if errors.As(err, &limited) {
		return limited.RetryAfter()
	}
	return ""
}

// statusOf maps an error to its HTTP status and OCI error code.
func statusOf(err error) errorStatus {
	var override *statusError
	if errors.As(err, &override) {
		return override.errorStatus
	}
	if retryAfter(err) != "" {
		return errorStatus{http.StatusTooManyRequests, "TOOMANYREQUESTS"}
	}
	var e *meta.Error
	if errors.As(err, &e) {
		return statusOfMetaError(e)
	}
	switch {
	case errors.Is(err, context.Canceled):
		return errorStatus{statusClientClosed, "UNKNOWN"}
	case errors.Is(err, blobs.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return errorStatus{http.StatusServiceUnavailable, "UNAVAILABLE"}
	case errors.Is(err, blobs.ErrNoRoom):
		return errorStatus{http.StatusInsufficientStorage, "UNAVAILABLE"}
	}
	return errorStatus{http.StatusInternalServerError, "UNKNOWN"}
}

func statusOfMetaError(e *meta.Error) errorStatus {
	switch e.Kind {
	case metav1.Kind_KIND_INVALID:
		return errorStatus{http.StatusBadRequest, invalidCode(e.Noun)}
	case metav1.Kind_KIND_UNKNOWN:
		return errorStatus{http.StatusNotFound, unknownCode(e.Noun)}
	case metav1.Kind_KIND_UNAUTHENTICATED:
		return errorStatus{http.StatusUnauthorized, "UNAUTHORIZED"}
	case metav1.Kind_KIND_DENIED, metav1.Kind_KIND_IMMUTABLE, metav1.Kind_KIND_QUOTA, metav1.Kind_KIND_FROZEN:
		return errorStatus{http.StatusForbidden, "DENIED"}
	case metav1.Kind_KIND_UNSUPPORTED:
		return errorStatus{http.StatusMethodNotAllowed, "UNSUPPORTED"}
	case metav1.Kind_KIND_PRECONDITION:
		return errorStatus{http.StatusPreconditionFailed, "DENIED"}
	case metav1.Kind_KIND_CONFLICT:
		if e.Noun == metav1.Noun_NOUN_UPLOAD {
			return errorStatus{http.StatusRequestedRangeNotSatisfiable, "BLOB_UPLOAD_INVALID"}
		}
		return errorStatus{http.StatusConflict, "DENIED"}
	case metav1.Kind_KIND_TOO_LARGE:
		return errorStatus{http.StatusRequestEntityTooLarge, "SIZE_INVALID"}
	case metav1.Kind_KIND_PENDING: // clients retry, and load balancers do not mark the node as failed
		return errorStatus{http.StatusTooManyRequests, "TOOMANYREQUESTS"}
	case metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_OUTCOME_UNKNOWN:
		return errorStatus{http.StatusServiceUnavailable, "UNAVAILABLE"}
	}
	return errorStatus{http.StatusInternalServerError, "UNKNOWN"}
}

func invalidCode(noun metav1.Noun) string {
	switch noun {
	case metav1.Noun_NOUN_DIGEST:
		return "DIGEST_INVALID"
	case metav1.Noun_NOUN_NAME, metav1.Noun_NOUN_REPOSITORY:
		return "NAME_INVALID"
	case metav1.Noun_NOUN_TAG:
		return "TAG_INVALID"
	case metav1.Noun_NOUN_MANIFEST:
		return "MANIFEST_INVALID"
	case metav1.Noun_NOUN_UPLOAD, metav1.Noun_NOUN_BLOB, metav1.Noun_NOUN_RANGE:
		return "BLOB_UPLOAD_INVALID"
	case metav1.Noun_NOUN_SIZE:
		return "SIZE_INVALID"
	}
	return "UNSUPPORTED"
}

func unknownCode(noun metav1.Noun) string {
	switch noun {
	case metav1.Noun_NOUN_REPOSITORY, metav1.Noun_NOUN_NAME:
		return "NAME_UNKNOWN"
	case metav1.Noun_NOUN_MANIFEST, metav1.Noun_NOUN_TAG:
		return "MANIFEST_UNKNOWN"
	case metav1.Noun_NOUN_BLOB, metav1.Noun_NOUN_DIGEST:
		return "BLOB_UNKNOWN"
	case metav1.Noun_NOUN_UPLOAD:
		return "BLOB_UPLOAD_UNKNOWN"
	}
	return "UNSUPPORTED"
}

// errorMessage prefixes the message with distribution's text for the code, because scripts and tools match on that text.
func errorMessage(code string, e *meta.Error) string {
	prefix := ""
	switch code {
	case "NAME_UNKNOWN":
		prefix = "repository name not known to registry"
	case "MANIFEST_UNKNOWN":
		prefix = "manifest unknown"
	case "BLOB_UNKNOWN", "MANIFEST_BLOB_UNKNOWN":
		prefix = "blob unknown to registry"
	case "BLOB_UPLOAD_UNKNOWN":
		prefix = "blob upload unknown to registry"
	default:
		if e.Kind != metav1.Kind_KIND_DENIED || e.Noun == metav1.Noun_NOUN_PIN || e.Noun == metav1.Noun_NOUN_PROXY ||
			e.Noun == metav1.Noun_NOUN_VERDICT { // different credentials would not help
			return e.Message
		}
		prefix = "requested access to the resource is denied"
	}
	return prefix + ": " + e.Message
}

// clip truncates client input for use in an error message.
func clip(s string) string { return units.Excerpt(s, 128) }
