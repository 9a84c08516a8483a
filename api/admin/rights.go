package admin

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type right struct {
	scope scope
	verb  policy.Verb
}

type scope int

const (
	onSocket scope = iota
	onCluster
	onNamed
	onOwn
)

var rights = map[string]right{
	adminv1connect.StatusServiceGetStatusProcedure: {onCluster, policy.Review},

	adminv1connect.DoctorServiceExamineProcedure: {onCluster, policy.Administer},

	adminv1connect.CertificateServiceRenewCertificateProcedure: {onCluster, policy.Administer},

	adminv1connect.AuditServiceSearchAuditProcedure:       {onNamed, policy.Review},
	adminv1connect.AuditServiceVerifyAuditProcedure:       {onCluster, policy.Review},
	adminv1connect.AuditServiceGetAuditRetentionProcedure: {onNamed, policy.Review},
	adminv1connect.AuditServiceSetAuditRetentionProcedure: {onCluster, policy.Administer},

	adminv1connect.TrustServiceGetTrustProcedure: {onCluster, policy.Review},

	adminv1connect.WebhookServiceCreateWebhookProcedure: {onNamed, policy.Administer},
	adminv1connect.WebhookServiceListWebhooksProcedure:  {onNamed, policy.Administer},
	adminv1connect.WebhookServiceRemoveWebhookProcedure: {onNamed, policy.Administer},
	adminv1connect.WebhookServiceTestWebhookProcedure:   {onNamed, policy.Administer},
	adminv1connect.WebhookServiceResendEventsProcedure:  {onNamed, policy.Administer},

	adminv1connect.MirrorServiceCreateMirrorProcedure: {onNamed, policy.Administer},
	adminv1connect.MirrorServiceListMirrorsProcedure:  {onNamed, policy.Administer},
	adminv1connect.MirrorServiceRemoveMirrorProcedure: {onNamed, policy.Administer},
	adminv1connect.MirrorServiceSteerMirrorProcedure:  {onNamed, policy.Administer},
	adminv1connect.MirrorServiceVerifyMirrorProcedure: {onNamed, policy.Administer},

	adminv1connect.RemoteServiceAddRemoteProcedure:    {onNamed, policy.Administer},
	adminv1connect.RemoteServiceChangeRemoteProcedure: {onNamed, policy.Administer},
	adminv1connect.RemoteServiceListRemotesProcedure:  {onNamed, policy.Administer},
	adminv1connect.RemoteServiceCheckRemoteProcedure:  {onNamed, policy.Administer},
	adminv1connect.RemoteServiceRemoveRemoteProcedure: {onNamed, policy.Administer},

	adminv1connect.ResumeServiceGetPauseProcedure:      {onCluster, policy.Administer},
	adminv1connect.ResumeServiceResumeClusterProcedure: {onCluster, policy.Administer},

	adminv1connect.MemberServiceListMembersProcedure:        {onCluster, policy.Review},
	adminv1connect.MemberServiceRemoveMemberProcedure:       {onCluster, policy.Administer},
	adminv1connect.MemberServiceLeaveClusterProcedure:       {scope: onSocket},
	adminv1connect.MemberServiceTransferLeadershipProcedure: {onCluster, policy.Administer},
	adminv1connect.MemberServiceFinalizeUpgradeProcedure:    {onCluster, policy.Administer},

	adminv1connect.LockServiceListLocksProcedure:   {onCluster, policy.Review},
	adminv1connect.LockServiceAcquireLockProcedure: {onCluster, policy.Administer},
	adminv1connect.LockServiceRenewLockProcedure:   {onCluster, policy.Administer},
	adminv1connect.LockServiceReleaseLockProcedure: {onCluster, policy.Administer},

	adminv1connect.CollectionServiceGetCollectionProcedure: {onCluster, policy.Review},
	adminv1connect.CollectionServiceListCyclesProcedure:    {onCluster, policy.Review},
	adminv1connect.CollectionServicePlanCycleProcedure:     {onCluster, policy.Review},
	adminv1connect.CollectionServiceRunCycleProcedure:      {onCluster, policy.Administer},
	adminv1connect.CollectionServiceGiveUpRestoreProcedure: {onCluster, policy.Administer},
	adminv1connect.CollectionServiceVerifyStoreProcedure:   {onCluster, policy.Administer},
	adminv1connect.CollectionServiceAdoptStoreProcedure:    {onCluster, policy.Administer},

	adminv1connect.OldStoreServiceListOldStoresProcedure:  {onCluster, policy.Review},
	adminv1connect.OldStoreServiceDecideOldStoreProcedure: {onCluster, policy.Administer},

	adminv1connect.SnapshotServiceListSnapshotsProcedure:    {onCluster, policy.Review},
	adminv1connect.SnapshotServiceSaveSnapshotProcedure:     {onCluster, policy.Administer},
	adminv1connect.SnapshotServiceReadSnapshotProcedure:     {onCluster, policy.Administer},
	adminv1connect.SnapshotServiceCompleteSnapshotProcedure: {onCluster, policy.Administer},
	adminv1connect.SnapshotServiceRetireSnapshotProcedure:   {onCluster, policy.Administer},

	adminv1connect.RepositoryServiceListRepositoriesProcedure: {scope: onOwn},
	adminv1connect.RepositoryServiceListTagsProcedure:         {onNamed, policy.List},
	adminv1connect.RepositoryServiceListManifestsProcedure:    {onNamed, policy.List},
	adminv1connect.RepositoryServiceRemoveTagProcedure:        {onNamed, policy.Delete},
	adminv1connect.RepositoryServiceRemoveManifestProcedure:   {onNamed, policy.Delete},
	adminv1connect.RepositoryServiceRemoveRepositoryProcedure: {onNamed, policy.Administer},

	adminv1connect.BrowseServiceListProjectsProcedure:  {scope: onOwn},
	adminv1connect.BrowseServiceDescribeImageProcedure: {onNamed, policy.Pull},

	adminv1connect.HistoryServiceListHistoryProcedure: {onNamed, policy.List},
	adminv1connect.HistoryServiceListTrashProcedure:   {onNamed, policy.List},
	adminv1connect.HistoryServiceRestoreProcedure:     {onNamed, policy.Push},
	adminv1connect.HistoryServiceEmptyTrashProcedure:  {onNamed, policy.Administer},

	adminv1connect.RetentionServiceGetRetentionProcedure:   {onNamed, policy.Review},
	adminv1connect.RetentionServicePlanRetentionProcedure:  {onNamed, policy.Review},
	adminv1connect.RetentionServiceSetRetentionProcedure:   {onNamed, policy.Administer},
	adminv1connect.RetentionServiceApplyRetentionProcedure: {onNamed, policy.Administer},

	adminv1connect.CareServiceListFreezesProcedure:  {onNamed, policy.List},
	adminv1connect.CareServiceSetFreezeProcedure:    {onNamed, policy.Administer},
	adminv1connect.CareServiceMeasureSpaceProcedure: {onNamed, policy.Pull},
	adminv1connect.CareServicePromoteProcedure:      {onNamed, policy.Push},

	adminv1connect.QuotaServiceListQuotasProcedure: {onNamed, policy.List},
	adminv1connect.QuotaServiceSetQuotaProcedure:   {onCluster, policy.Administer},

	adminv1connect.UsageServiceGetUsageProcedure: {onNamed, policy.List},

	adminv1connect.AdoptServiceAdoptProcedure:       {onCluster, policy.Administer},
	adminv1connect.ProxyServiceListProxiesProcedure: {onNamed, policy.Review},
	adminv1connect.ProxyServiceSetProxyProcedure:    {onNamed, policy.Administer},
	adminv1connect.ProxyServiceRemoveProxyProcedure: {onNamed, policy.Administer},

	adminv1connect.VerdictServiceGetVerdictPolicyProcedure: {onCluster, policy.Review},
	adminv1connect.VerdictServiceSetVerdictPolicyProcedure: {onCluster, policy.Administer},
	adminv1connect.VerdictServiceListVerdictsProcedure:     {onNamed, policy.Pull},
	adminv1connect.VerdictServiceExplainVerdictProcedure:   {onNamed, policy.Pull},
	adminv1connect.VerdictServiceListExceptionsProcedure:   {onNamed, policy.Pull},
	adminv1connect.VerdictServiceSetExemptionProcedure:     {onNamed, policy.Administer},
	adminv1connect.VerdictServiceSetRevocationProcedure:    {onNamed, policy.Administer},

	adminv1connect.FeedServiceWatchEventsProcedure: {onNamed, policy.Pull},

	adminv1connect.PinServiceListPinsProcedure: {onNamed, policy.List},
	adminv1connect.PinServiceSetPinProcedure:   {onNamed, policy.Pin},

	adminv1connect.AccessServiceGetPolicyProcedure:      {onNamed, policy.Review},
	adminv1connect.AccessServiceListRevisionsProcedure:  {onNamed, policy.Review},
	adminv1connect.AccessServiceListGrantsProcedure:     {onNamed, policy.Review},
	adminv1connect.AccessServiceListRobotsProcedure:     {onNamed, policy.Review},
	adminv1connect.AccessServiceListUsersProcedure:      {onCluster, policy.Review},
	adminv1connect.AccessServiceForgetUserProcedure:     {onCluster, policy.Administer},
	adminv1connect.AccessServiceApplyPolicyProcedure:    {onNamed, policy.Administer},
	adminv1connect.AccessServiceCreateRobotProcedure:    {onNamed, policy.Administer},
	adminv1connect.AccessServiceRotateRobotProcedure:    {onNamed, policy.Administer},
	adminv1connect.AccessServiceRemoveRobotProcedure:    {onNamed, policy.Administer},
	adminv1connect.AccessServiceDisableSubjectProcedure: {onNamed, policy.Administer},
	adminv1connect.AccessServiceCheckAccessProcedure:    {scope: onOwn},
	adminv1connect.AccessServiceListVerbsProcedure:      {scope: onOwn},
	adminv1connect.AccessServiceCreateTokenProcedure:    {scope: onOwn},
	adminv1connect.AccessServiceListTokensProcedure:     {scope: onOwn},
	adminv1connect.AccessServiceRevokeSecretProcedure:   {scope: onOwn},
}

type rightKey struct{}

func rightOf(ctx context.Context) right {
	r, _ := ctx.Value(rightKey{}).(right)
	return r
}

// authorizeMethod runs the permission checks that do not depend on the request. It reads no state for the admin socket,
// which therefore works without a quorum.
func authorizeMethod(ctx context.Context, ledger meta.Ledger, procedure string) error {
	switch id, _ := identityOf(ctx); {
	case id.Subject == "":
	case rightOf(ctx).scope == onSocket, ledger == nil:
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NODE,
			"this call applies to a single node, and a load balancer may choose any: use the admin socket on that node")
	case originOf(ctx).fromConsole && worksDuringOutage(procedure):
		// A browser cannot fall back to the admin socket. Use the node's last known rules, for as long as pulls may use
		// them.
		return ledger.View(ctx, meta.Read{Content: true, Local: id.Subject == policy.Passerby}, func(v *meta.View) error {
			return v.Access().Judge(id, policy.Access{Repository: policy.Everything, Verb: rightOf(ctx).verb})
		})
	case rightOf(ctx).scope == onCluster:
		return viewAsCaller(ctx, ledger, policy.Everything, func(callerView) error { return nil })
	}
	return nil
}

// worksDuringOutage reports whether a method responds from local knowledge, even if the node is not ready or has no
// quorum.
func worksDuringOutage(procedure string) bool {
	return procedure == adminv1connect.StatusServiceGetStatusProcedure || procedure == adminv1connect.MemberServiceListMembersProcedure
}

// callerView is a View together with the caller's identity and permissions in that state.
type callerView struct {
	*meta.View
	id     policy.Identity
	rights policy.Rights
}

// viewAsCaller calls fn with a View, after checking that the caller has the method's permission on repository. If
// repository is "", the permission on any repository is enough.
func viewAsCaller(ctx context.Context, ledger meta.Ledger, repository string, fn func(callerView) error) error {
	id, _ := identityOf(ctx)
	return ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		if id.Subject != "" && v.Stale() {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER,
				"this node has no quorum, so it cannot check permissions: use the admin socket of a node")
		}
		s := callerView{View: v, id: id}
		if s.rights, err = v.Access().Rights(id); err != nil {
			return err
		}
		if verb := rightOf(ctx).verb; verb != "" {
			if err := s.authorize(verb, repository); err != nil {
				return err
			}
		}
		return fn(s)
	})
}

func (v callerView) authorize(verb policy.Verb, repository string) error {
	err := v.Access().Judge(v.id, policy.Access{Repository: repository, Verb: verb})
	if err != nil && repoPattern(repository).name() != "" && v.rights.Allows(verb, repository+"/**") {
		return fmt.Errorf("%w; that is a single repository, and your permission is on the repositories below it, '%s/**'", err, repository)
	}
	return err
}

func (v callerView) guard(repository string) meta.Guard {
	return v.Access().Guard(v.rights, repository)
}

func (v callerView) rules() *policy.Rules { return v.Access().Rules() }
