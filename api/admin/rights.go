package admin

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// right is what a method needs of a caller who does not come by the socket.
type right struct {
	scope scope
	verb  policy.Verb
}

type scope int

const (
	// onSocket is for what means the node that answers: behind a balancer that would be any. A method without a line has it too.
	onSocket scope = iota
	// onCluster needs the verb on **.
	onCluster
	// onNamed needs it on the repository that the request names. Where it names none, on any, and then on each rule or robot.
	onNamed
	// onOwn needs a login, for what is the caller's own; for what is not, a right to that.
	onOwn
)

// rights has a line for each method of each service. A snapshot holds all manifests, so reading one takes more than a review.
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

// rightKey leads to the right of the method that a context is for.
type rightKey struct{}

func rightOf(ctx context.Context) right {
	r, _ := ctx.Value(rightKey{}).(right)
	return r
}

// judgeMethod judges what does not depend on the request. The socket needs no state for it, so it works without a quorum.
func judgeMethod(ctx context.Context, ledger meta.Ledger, procedure string) error {
	switch id, _ := identityOf(ctx); {
	case id.Subject == "":
	case rightOf(ctx).scope == onSocket, ledger == nil:
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NODE,
			"this call applies to a single node, and a load balancer may choose any: use the admin socket on that node")
	case originOf(ctx).visit && tellsOfOutage(procedure):
		// A browser has no socket to turn to. The last rules that the node knows count for as long as they do for pulls.
		return ledger.View(ctx, meta.Read{Content: true, Local: id.Subject == policy.Passerby}, func(v *meta.View) error {
			return v.Access().Judge(id, policy.Access{Repository: policy.Everything, Verb: rightOf(ctx).verb})
		})
	case rightOf(ctx).scope == onCluster:
		return look(ctx, ledger, policy.Everything, func(sight) error { return nil })
	}
	return nil
}

// tellsOfOutage says whether a method answers from what this node knows, also when it is closed or without a quorum.
func tellsOfOutage(procedure string) bool {
	return procedure == adminv1connect.StatusServiceGetStatusProcedure || procedure == adminv1connect.MemberServiceListMembersProcedure
}

// sight is a View, and the caller as that state knows them.
type sight struct {
	*meta.View
	id     policy.Identity
	rights policy.Rights
}

// look calls fn with a View in which the caller has the method's right on a repository, or on any for an empty one.
func look(ctx context.Context, ledger meta.Ledger, repository string, fn func(sight) error) error {
	id, _ := identityOf(ctx)
	return ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		if id.Subject != "" && v.Stale() {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER,
				"this node has no quorum, so it cannot check permissions: use the admin socket of a node")
		}
		s := sight{View: v, id: id}
		if s.rights, err = v.Access().Rights(id); err != nil {
			return err
		}
		if verb := rightOf(ctx).verb; verb != "" {
			if err := s.may(verb, repository); err != nil {
				return err
			}
		}
		return fn(s)
	})
}

func (v sight) may(verb policy.Verb, repository string) error {
	err := v.Access().Judge(v.id, policy.Access{Repository: repository, Verb: verb})
	if err != nil && selection(repository).name() != "" && v.rights.Allows(verb, repository+"/**") {
		return fmt.Errorf("%w; that is a single repository, and your permission is on the repositories below it, '%s/**'", err, repository)
	}
	return err
}

func (v sight) guard(repository string) meta.Guard { return v.Access().Guard(v.rights, repository) }

func (v sight) rules() *policy.Rules { return v.Access().Rules() }
