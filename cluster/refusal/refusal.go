// Package refusal says no in the words that callers of a cluster rely on, and carries a refusal from node to node.
//
// It promises that Unavailable is said only where certainly nothing was changed, so that trying again is safe, and
// UnknownOutcome where nobody can know; and that a refusal arrives as it was said. It decides nothing itself.
package refusal

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// codeOf is the gRPC code of a kind. The kind itself travels as a detail, so a
// code that two kinds share loses nothing.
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

// ToStatus is the gRPC error of a refusal; any other error is internal, and only its text crosses.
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

// FromStatus is the refusal in a gRPC error. An error without one never reached
// the service, or lost its answer, and stays as it is.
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

// Unavailable says that certainly nothing was changed, and that it is worth trying again.
func Unavailable(format string, args ...any) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, format, args...)
}

// UnknownOutcome says that the command may or may not take effect.
func UnknownOutcome(format string, args ...any) *meta.Error {
	return meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, format, args...)
}

// Is says whether err is one of ours rather than a lost call.
func Is(err error) bool {
	var refusal *meta.Error
	return errors.As(err, &refusal)
}

// IsUnavailable says whether nothing was changed, and trying again may help.
func IsUnavailable(err error) bool { return meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE }

// LostCall sorts the errors of a call: a refusal is the service's own word; what
// was never put on a connection certainly has not come there; of anything else
// nobody knows how far it came.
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
