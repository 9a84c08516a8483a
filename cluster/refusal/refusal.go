// Package refusal creates the errors that cluster operations return, and converts them to and from gRPC status errors. A
// refusal is a *meta.Error.
//
// # Guarantees
//
//   - Unavailable means that nothing was changed, so a retry is safe.
//   - UnknownOutcome means that the operation may or may not have taken effect.
//   - A *meta.Error is preserved when it is sent between nodes.
//
// # Non-guarantees
//
//   - The package does not decide whether to reject a request.
package refusal

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// codeOf returns the gRPC code for an error kind. The kind is also sent as a status detail, so kinds may share a code.
func codeOf(kind metav1.Kind) codes.Code {
	switch kind {
	case metav1.Kind_KIND_INVALID, metav1.Kind_KIND_TOO_LARGE:
		return codes.InvalidArgument
	case metav1.Kind_KIND_UNKNOWN:
		return codes.NotFound
	case metav1.Kind_KIND_DENIED, metav1.Kind_KIND_IMMUTABLE:
		return codes.PermissionDenied
	case metav1.Kind_KIND_UNAUTHENTICATED:
		return codes.Unauthenticated
	case metav1.Kind_KIND_UNSUPPORTED:
		return codes.Unimplemented
	case metav1.Kind_KIND_PRECONDITION, metav1.Kind_KIND_FROZEN, metav1.Kind_KIND_PENDING:
		return codes.FailedPrecondition
	case metav1.Kind_KIND_QUOTA:
		return codes.ResourceExhausted
	case metav1.Kind_KIND_CONFLICT:
		return codes.Aborted
	case metav1.Kind_KIND_UNAVAILABLE:
		return codes.Unavailable
	case metav1.Kind_KIND_OUTCOME_UNKNOWN:
		return codes.Unknown
	default:
		return codes.Internal
	}
}

// ToStatus converts err to a gRPC error. A *meta.Error is attached as a detail, and context errors keep their codes. Any
// other error becomes Internal, with only its text.
func ToStatus(err error) error {
	var refusal *meta.Error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, err.Error())
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, err.Error())
	case !errors.As(err, &refusal):
		return status.Error(codes.Internal, err.Error())
	}
	s := status.New(codeOf(refusal.Kind), refusal.Message)
	if detailed, derr := s.WithDetails(refusal.Proto()); derr == nil {
		s = detailed
	}
	return s.Err()
}

// FromStatus returns the *meta.Error in a gRPC error. It returns other errors unchanged, such as when the request or the
// response was lost.
func FromStatus(err error) error {
	if err == nil {
		return nil
	}
	for _, d := range status.Convert(err).Details() {
		if r, ok := d.(*metav1.Refusal); ok {
			return meta.FromRefusal(r)
		}
	}
	return err
}

// Unavailable returns an error that means that nothing was changed and a retry may succeed.
func Unavailable(format string, args ...any) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, format, args...)
}

// UnknownOutcome returns an error that means that the command may or may not take effect.
func UnknownOutcome(format string, args ...any) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, format, args...)
}

// Is reports whether err is or wraps a *meta.Error, as opposed to a transport failure.
func Is(err error) bool {
	var refusal *meta.Error
	return errors.As(err, &refusal)
}

// IsUnavailable reports whether err means that nothing was changed and a retry may succeed.
func IsUnavailable(err error) bool { return meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE }

// LostCall classifies the error of a call to the leader. It returns the leader's own error if there is one. Otherwise it
// returns Unavailable if the request was never sent, and UnknownOutcome if it was.
func LostCall(leader string, err error, sent bool) error {
	err = FromStatus(err)
	if Is(err) {
		return err
	}
	if !sent {
		return Unavailable("the leader %s cannot be reached: %v", leader, err)
	}
	return UnknownOutcome("the call to the leader %s was lost: %v", leader, err)
}
