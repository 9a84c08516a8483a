package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var changeActions = map[string]string{
	adminv1connect.CertificateServiceRenewCertificateProcedure: "certificate.renew",

	adminv1connect.VerdictServiceSetVerdictPolicyProcedure: "verdict.apply",
	adminv1connect.VerdictServiceSetExemptionProcedure:     "exemption.set",
	adminv1connect.VerdictServiceSetRevocationProcedure:    "revocation.set",

	adminv1connect.ProxyServiceSetProxyProcedure:    "proxy.set",
	adminv1connect.ProxyServiceRemoveProxyProcedure: "proxy.remove",

	adminv1connect.MemberServiceRemoveMemberProcedure:         "node.remove",
	adminv1connect.MemberServiceFinalizeUpgradeProcedure:      "cluster.upgrade",
	adminv1connect.LockServiceAcquireLockProcedure:            "lock.acquire",
	adminv1connect.LockServiceRenewLockProcedure:              "lock.acquire",
	adminv1connect.LockServiceReleaseLockProcedure:            "lock.release",
	adminv1connect.CollectionServiceRunCycleProcedure:         "gc.request",
	adminv1connect.SnapshotServiceSaveSnapshotProcedure:       "snapshot.begin",
	adminv1connect.SnapshotServiceCompleteSnapshotProcedure:   "snapshot.complete",
	adminv1connect.SnapshotServiceRetireSnapshotProcedure:     "snapshot.retire",
	adminv1connect.RepositoryServiceRemoveTagProcedure:        "tag.delete",
	adminv1connect.RepositoryServiceRemoveManifestProcedure:   "manifest.delete",
	adminv1connect.RepositoryServiceRemoveRepositoryProcedure: "repository.delete",
	adminv1connect.AccessServiceApplyPolicyProcedure:          "policy.apply",
	adminv1connect.AccessServiceCreateRobotProcedure:          "robot.create",
	adminv1connect.AccessServiceRemoveRobotProcedure:          "robot.remove",
	adminv1connect.AccessServiceRotateRobotProcedure:          "secret.issue",
	adminv1connect.AccessServiceCreateTokenProcedure:          "secret.issue",
	adminv1connect.AccessServiceRevokeSecretProcedure:         "secret.revoke",
	adminv1connect.AccessServiceDisableSubjectProcedure:       "account.disable",
	adminv1connect.AccessServiceForgetUserProcedure:           "account.forget",
	adminv1connect.AuditServiceSetAuditRetentionProcedure:     "audit.keep",
	adminv1connect.WebhookServiceCreateWebhookProcedure:       "webhook.create",
	adminv1connect.WebhookServiceRemoveWebhookProcedure:       "webhook.remove",
	adminv1connect.WebhookServiceResendEventsProcedure:        "webhook.resend",
	adminv1connect.ResumeServiceResumeClusterProcedure:        "cluster.resume",
	adminv1connect.MirrorServiceCreateMirrorProcedure:         "mirror.create",
	adminv1connect.MirrorServiceRemoveMirrorProcedure:         "mirror.remove",
	adminv1connect.MirrorServiceSteerMirrorProcedure:          "mirror.steer",
	adminv1connect.RemoteServiceAddRemoteProcedure:            "remote.add",
	adminv1connect.RemoteServiceChangeRemoteProcedure:         "remote.change",
	adminv1connect.RemoteServiceRemoveRemoteProcedure:         "remote.remove",
	adminv1connect.HistoryServiceRestoreProcedure:             "repository.restore",
	adminv1connect.HistoryServiceEmptyTrashProcedure:          "trash.empty",
	adminv1connect.RetentionServiceSetRetentionProcedure:      "retention.set",
	adminv1connect.RetentionServiceApplyRetentionProcedure:    "retention.run",
	adminv1connect.OldStoreServiceDecideOldStoreProcedure:     "store.settle",
	adminv1connect.CareServiceSetFreezeProcedure:              "freeze.set",
	adminv1connect.CareServicePromoteProcedure:                "tag.push",
	adminv1connect.QuotaServiceSetQuotaProcedure:              "quota.set",
	adminv1connect.PinServiceSetPinProcedure:                  "pin.set",
}

var callActions = map[string]string{
	adminv1connect.MemberServiceLeaveClusterProcedure:       "node.leave",
	adminv1connect.MemberServiceTransferLeadershipProcedure: "cluster.transfer",
	adminv1connect.CollectionServiceGiveUpRestoreProcedure:  "gc.giveup",
	adminv1connect.CollectionServiceAdoptStoreProcedure:     "gc.adopt",
	adminv1connect.CollectionServiceVerifyStoreProcedure:    "gc.verify",
	adminv1connect.AdoptServiceAdoptProcedure:               "store.adopt",
	adminv1connect.SnapshotServiceReadSnapshotProcedure:     "snapshot.read",
	adminv1connect.AuditServiceSearchAuditProcedure:         "audit.read",
	adminv1connect.AuditServiceVerifyAuditProcedure:         "audit.verify",
	adminv1connect.WebhookServiceTestWebhookProcedure:       "webhook.test",
	adminv1connect.MirrorServiceVerifyMirrorProcedure:       "mirror.verify",
	adminv1connect.RemoteServiceCheckRemoteProcedure:        "remote.check",
}

// recordingStream is a stream that keeps its request for the audit record.
type recordingStream struct {
	connect.StreamingHandlerConn
	request any
}

// Receive implements connect.StreamingHandlerConn.
func (h *recordingStream) Receive(message any) error {
	err := h.StreamingHandlerConn.Receive(message)
	if err == nil {
		h.request = message
	}
	return err
}

// recordCall writes the audit record of a call, if it needs one. request is nil if it was not read.
func (a interceptor) recordCall(ctx context.Context, procedure string, request any, err error) {
	action, outcome := callActions[procedure], outcomeOf(err)
	preview, _ := request.(interface{ GetDryRun() bool })
	switch {
	case a.audit == nil, err == nil && (action == "" || preview != nil && preview.GetDryRun()):
		return
	case action != "":
	case changeActions[procedure] != "":
		action = changeActions[procedure]
	case meta.KindOf(err) == metav1.Kind_KIND_DENIED:
		action = "admin.read"
	default:
		return
	}
	id, _ := identityOf(ctx)
	r := &auditv1.Record{Action: action, Outcome: outcome, User: id.Name, Method: id.Method, Credential: id.Secret, Subject: path.Base(procedure)}
	from := originOf(ctx)
	r.Ip, r.RequestId, r.UserAgent = from.address, from.requestID, from.userAgent
	r.Rule, _ = meta.RuleOf(err)
	if rejection, ok := errors.AsType[*meta.Error](err); ok {
		r.Reason = rejection.Message
	}
	describeCall(r, request)
	if changeActions[procedure] != "" {
		r.Repository = cmp.Or(r.GetRepository(), changedRepositories(request))
	}
	a.audit.Record(r)
}

// describeCall adds the request's parameters to a record. The filter of a search goes only into the subject field, so
// that the auditors of a repository do not see that it was searched for.
func describeCall(r *auditv1.Record, request any) {
	switch q := request.(type) {
	case *adminv1.RemoveRepositoryRequest:
		r.Repository = q.GetName()
	case *adminv1.RemoveTagRequest:
		r.Repository, r.Tags = q.GetRepository(), []string{q.GetTag()}
	case *adminv1.RemoveManifestRequest:
		r.Repository, r.Digest = q.GetRepository(), q.GetDigest()
	case *adminv1.PromoteRequest:
		r.Repository, r.Tags = q.GetRepository(), []string{q.GetTag()}
	case *adminv1.DecideOldStoreRequest:
		r.Action = cmp.Or(map[string]string{"stop": "store.stop", "give-up": "store.giveup", "gone": "store.lose"}[q.GetDecision()], r.Action)
	case *adminv1.SetFreezeRequest:
		if q.GetTtl() == nil {
			r.Action = "freeze.end"
		}
	case *adminv1.SetExemptionRequest:
		if request = q.GetExemption(); q.GetExemption().GetUntil() == nil {
			r.Action = "exemption.end"
		}
	case *adminv1.SetRevocationRequest:
		if request = q.GetRevocation(); q.GetLift() {
			r.Action = "revocation.end"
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
		if f := m.Descriptor().Fields().Get(i); m.Has(f) && !f.IsList() && (f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BoolKind) {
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
	case *adminv1.SetProxyRequest:
		return q.GetProxy().GetRepositories()
	case *adminv1.CreateMirrorRequest:
		return q.GetRule().GetRepositories()
	case *adminv1.ApplyRetentionRequest:
		return q.GetPlan().GetRepositories()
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
