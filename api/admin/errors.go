package admin

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// toConnectError is the only place that maps an error to a Connect code. A *meta.Error is also attached as an error
// detail, so that the client receives its fields.
func toConnectError(err error) error {
	var coded *connect.Error
	if errors.As(err, &coded) {
		return err
	}
	var rejection *meta.Error
	if !errors.As(err, &rejection) {
		return connect.NewError(codeOfOtherError(err), redactedError{err})
	}
	out, details := connect.NewError(codeOfKind(rejection.Kind), redactedError{err}), rejection.Proto()
	details.Message = redact.Text(details.GetMessage())
	if detail, derr := connect.NewErrorDetail(details); derr == nil {
		out.AddDetail(detail)
	}
	return out
}

// redactedError removes secrets from an error's text, in case a client sent a secret in place of a name.
type redactedError struct{ error }

func (e redactedError) Error() string { return redact.Text(e.error.Error()) }
func (e redactedError) Unwrap() error { return e.error }

func codeOfKind(k metav1.Kind) connect.Code {
	switch k {
	case metav1.Kind_KIND_INVALID:
		return connect.CodeInvalidArgument
	case metav1.Kind_KIND_UNKNOWN:
		return connect.CodeNotFound
	case metav1.Kind_KIND_DENIED:
		return connect.CodePermissionDenied
	case metav1.Kind_KIND_UNAUTHENTICATED:
		return connect.CodeUnauthenticated
	case metav1.Kind_KIND_UNSUPPORTED, metav1.Kind_KIND_IMMUTABLE,
		metav1.Kind_KIND_PRECONDITION, metav1.Kind_KIND_FROZEN, metav1.Kind_KIND_PENDING:
		return connect.CodeFailedPrecondition
	case metav1.Kind_KIND_CONFLICT:
		return connect.CodeAborted
	case metav1.Kind_KIND_QUOTA:
		return connect.CodeResourceExhausted
	case metav1.Kind_KIND_TOO_LARGE:
		return connect.CodeOutOfRange
	case metav1.Kind_KIND_UNAVAILABLE:
		return connect.CodeUnavailable
	case metav1.Kind_KIND_OUTCOME_UNKNOWN:
		return connect.CodeUnknown
	}
	return connect.CodeInternal
}

// codeOfOtherError returns the code for an error that is not a *meta.Error: a timeout, a cancellation or an internal
// error.
func codeOfOtherError(err error) connect.Code {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return connect.CodeDeadlineExceeded
	case errors.Is(err, context.Canceled):
		return connect.CodeCanceled
	}
	return connect.CodeInternal
}
