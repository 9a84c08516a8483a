package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// actionDeniedRead is the audit action for the denied calls of a method without its own action.
const actionDeniedRead = "admin.read"

// recordingStream is a stream that keeps its request for the audit record.
type recordingStream struct {
	connect.StreamingHandlerConn
	request any
}

// Receive implements connect.StreamingHandlerConn.
func (s *recordingStream) Receive(message any) error {
	err := s.StreamingHandlerConn.Receive(message)
	if err == nil {
		s.request = message
	}
	return err
}

// recordCall writes the audit record of a call, if it needs one. request is nil if it was not read.
func (i interceptor) recordCall(ctx context.Context, procedure string, request any, err error) {
	m := methods[procedure]
	action := cmp.Or(m.callAction, m.eventAction)
	preview, _ := request.(interface{ GetDryRun() bool })
	dryRun := preview != nil && preview.GetDryRun()
	switch {
	case i.audit == nil, err == nil && (m.callAction == "" || dryRun):
		return
	case action != "":
	case meta.KindOf(err) == metav1.Kind_KIND_DENIED:
		action = actionDeniedRead
	default:
		return
	}
	id, _ := identityOf(ctx)
	r := &auditv1.Record{
		Action:     action,
		Outcome:    outcomeOf(err),
		User:       id.Name,
		Method:     id.Method,
		Credential: id.Secret,
		Subject:    path.Base(procedure),
	}
	from := originOf(ctx)
	r.Ip, r.RequestId, r.UserAgent = from.address, from.requestID, from.userAgent
	r.Rule, _ = meta.RuleOf(err)
	if rejection, ok := errors.AsType[*meta.Error](err); ok {
		r.Reason = rejection.Message
	}
	describeCall(r, request)
	if m.eventAction != "" {
		r.Repository = cmp.Or(r.GetRepository(), changedRepositories(request))
	}
	i.audit.Record(r)
}

// describeCall adds the request's parameters to a record. The filter of a search goes only into the subject field, so
// that the auditors of a repository do not see that it was searched for.
func describeCall(r *auditv1.Record, request any) {
	switch q := request.(type) {
	case *adminv1.RemoveRepositoryRequest:
		r.Repository = q.GetName()
	case *adminv1.RemoveTagRequest:
		r.Repository, r.Tags = q.GetRepository(), []string{q.GetTag()}
	case *adminv1.SetDescriptionRequest: // the texts are too long for a record
		r.Repository, request = q.GetRepository(), nil
	case *adminv1.RemoveTagsRequest:
		r.Repository, r.Tags = q.GetRepository(), q.GetTags()[:min(len(q.GetTags()), maxTagsPerBatch)]
	case *adminv1.RemoveManifestRequest:
		r.Repository, r.Digest = q.GetRepository(), q.GetDigest()
	case *adminv1.PromoteRequest:
		r.Repository, r.Tags = q.GetRepository(), []string{q.GetTag()}
	case *adminv1.PreheatRequest:
		r.Repository, r.Digest, r.Tags = q.GetRepository(), q.GetDigest(), strings.Fields(meta.ClientText(q.GetTag()))
	case *adminv1.DecideOldStoreRequest:
		r.Action = cmp.Or(
			map[string]string{"stop": "store.stop", "give-up": "store.giveup", "gone": "store.lose"}[q.GetDecision()],
			r.Action,
		)
	case *adminv1.SetFreezeRequest:
		if q.GetTtl() == nil {
			r.Action = "freeze.end"
		}
	case *adminv1.SetExemptionRequest:
		request = q.GetExemption()
		if q.GetExemption().GetUntil() == nil {
			r.Action = "exemption.end"
		}
	case *adminv1.SetRevocationRequest:
		request = q.GetRevocation()
		if q.GetLift() {
			r.Action = "revocation.end"
		}
	case *adminv1.UpdateUserRequest:
		if q.GetRemoveSecondFactor() {
			r.Action = "totp.remove"
		}
	case *adminv1.OffboardRequest:
		if event, ok := offboardingEvents[q.GetAction()]; ok {
			r.Action = meta.ActionName(event)
		}
	case *adminv1.DisableSubjectRequest:
		if q.GetEnable() {
			r.Action = "account.enable"
		}
	}
	q, ok := request.(proto.Message)
	if !ok {
		return
	}
	for m, i := q.ProtoReflect(), 0; i < m.Descriptor().Fields().Len(); i++ {
		f := m.Descriptor().Fields().Get(i)
		if f.Name() == "password" {
			continue
		}
		if m.Has(f) && !f.IsList() && (f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BoolKind) {
			r.Subject += fmt.Sprintf(" %s: %v", f.Name(), m.Get(f))
		}
	}
}

// changedRepositories returns the name or pattern that a request would change, so that its auditors see a failed attempt.
func changedRepositories(request any) string {
	switch q := request.(type) {
	case interface{ GetRepository() string }:
		return q.GetRepository()
	case interface{ GetRepositories() string }:
		return q.GetRepositories()
	case *adminv1.SetExemptionRequest:
		return q.GetExemption().GetRepositories()
	case *adminv1.SetRevocationRequest:
		return q.GetRevocation().GetRepositories()
	case *adminv1.SetProjectPolicyRequest:
		return policyScope(q.GetProject())
	case *adminv1.SetProxyRequest:
		return q.GetProxy().GetRepositories()
	case interface{ GetRule() *metav1.MirrorRule }:
		return q.GetRule().GetRepositories()
	case *adminv1.ApplyRetentionRequest:
		return q.GetPlan().GetRepositories()
	case interface{ GetProject() string }:
		if policy.CheckProjectName(q.GetProject()) == nil {
			return policy.ProjectPattern(q.GetProject())
		}
	}
	return ""
}

func outcomeOf(err error) string {
	if err == nil {
		return "accepted"
	}
	switch connect.CodeOf(err) {
	case connect.CodeUnavailable, connect.CodeUnknown, connect.CodeInternal, connect.CodeCanceled, connect.CodeDeadlineExceeded:
		return "failed"
	}
	return "refused"
}
