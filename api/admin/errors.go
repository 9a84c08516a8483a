package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// toConnectError is the only place that maps an error to a Connect code. A *meta.Error is also attached as error
// details: a metav1.Refusal for clients of earlier releases, an ErrorInfo, and a BadRequest if it names an invalid field.
func toConnectError(err error) error {
	var coded *connect.Error
	if errors.As(err, &coded) {
		return err
	}
	var rejection *meta.Error
	if !errors.As(err, &rejection) {
		return connect.NewError(codeOfOtherError(err), redactedError{err})
	}
	out := connect.NewError(codeOfKind(rejection.Kind), redactedError{err})
	refusal := rejection.Proto()
	refusal.Message, refusal.Detail = redact.Text(refusal.GetMessage()), nil
	addDetail(out, refusal)
	about := field.Of(err)
	addDetail(out, errorInfo(rejection, about))
	if about.Field != "" && out.Code() == connect.CodeInvalidArgument {
		violation := &errdetails.BadRequest_FieldViolation{Field: about.Field, Description: redact.Text(cmp.Or(about.Problem, err.Error()))}
		addDetail(out, &errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{violation}})
	}
	return out
}

func errorInfo(rejection *meta.Error, about *field.Error) *errdetails.ErrorInfo {
	metadata := map[string]string{"object": redact.Text(about.Object), "relatedFields": strings.Join(about.Related, ",")}
	if rejection.Noun != metav1.Noun_NOUN_UNSPECIFIED {
		metadata["objectType"] = strings.TrimPrefix(rejection.Noun.String(), "NOUN_")
	}
	maps.DeleteFunc(metadata, func(_, value string) bool { return value == "" })
	return &errdetails.ErrorInfo{Domain: "pontoon", Reason: strings.TrimPrefix(rejection.Kind.String(), "KIND_"), Metadata: metadata}
}

// addDetail adds a detail to err, unless the detail cannot be encoded.
func addDetail(err *connect.Error, message proto.Message) {
	if detail, encodeErr := connect.NewErrorDetail(message); encodeErr == nil {
		err.AddDetail(detail)
	}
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
