package admin

import (
	"context"
	"errors"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Like /v2/, the admin API does not show user names to a console visitor who has not logged in. The interceptor removes them
// from every response and error, so the methods do not have to.

// isAnonymous reports whether the caller has not logged in. It is false in a registry without logins, where every visitor
// is an auditor of all repositories.
func isAnonymous(ctx context.Context) bool {
	id, _ := identityOf(ctx)
	return strings.TrimPrefix(id.Subject, policy.KindForeign) == policy.Anonymous
}

// hideUsers removes the user names from a response and all messages in it.
func hideUsers(response any) error {
	root, ok := response.(proto.Message)
	if !ok {
		return errors.New("hide user names: the response is not a protobuf message")
	}
	return protorange.Range(root.ProtoReflect(), func(path protopath.Values) error {
		message, ok := path.Index(-1).Value.Interface().(protoreflect.Message)
		if !ok || !message.IsValid() {
			return nil
		}
		switch m := message.Interface().(type) {
		case *adminv1.Act:
			m.By = ""
		case *adminv1.Tag:
			m.PushedBy, m.Undeletable = "", redact.Users(m.GetUndeletable())
		case *adminv1.Manifest:
			m.PushedBy = ""
		case *adminv1.Referrer:
			m.PushedBy = ""
		case *adminv1.Project:
			m.PersonalOf = ""
		case *adminv1.Restored:
			m.Refusal = redact.Users(m.GetRefusal())
		case *adminv1.Verdict:
			m.Reason = redact.Users(m.GetReason())
		}
		return nil
	})
}

// hideUsersInError returns err without user names.
func hideUsersInError(err error) error {
	denial, ok := errors.AsType[*meta.Error](err)
	if !ok || redact.Users(err.Error()) == err.Error() {
		return err
	}
	hidden := *denial
	hidden.Message = redact.Users(err.Error())
	return &hidden
}

// anonymousStream removes the user names from each message that it sends.
type anonymousStream struct{ connect.StreamingHandlerConn }

// Send implements connect.StreamingHandlerConn.
func (s anonymousStream) Send(message any) error {
	if err := hideUsers(message); err != nil {
		return err
	}
	return s.StreamingHandlerConn.Send(message)
}
