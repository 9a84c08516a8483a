package admin

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/api/await"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// newServices creates all services of the admin API.
func newServices(c Config) []service {
	overviews := make(overviewSlots, maxOverviews)
	history := historyService{c.Ledger, c.NoDelete, c.Lifecycle, signatureMerger{c.Ledger, c.Store, c.Pusher}}
	images := anatomy.NewSource(c.Store)
	return []service{
		serve(adminv1connect.NewAccessServiceHandler)(newAccessService(c)),
		serve(adminv1connect.NewAdoptServiceHandler)(newAdoptService(c)),
		serve(adminv1connect.NewAgentServiceHandler)(agentService{c.Ledger, c.Agents, c.Preheaters}),
		serve(adminv1connect.NewAnomalyServiceHandler)(anomalyService{c.Ledger, c.Anomalies}),
		serve(adminv1connect.NewAuditServiceHandler)(newAuditService(c)),
		serve(adminv1connect.NewBrowseServiceHandler)(browseService{history, images}),
		serve(adminv1connect.NewCareServiceHandler)(careService{
			history,
			&measureLimiter{busy: map[string]bool{}},
			c.ReadOnly,
			c.Images,
			&await.Room{},
		}),
		serve(adminv1connect.NewCertificateServiceHandler)(certificateService{c.Ledger, c.NoACME}),
		serve(adminv1connect.NewCollectionServiceHandler)(&gcService{c.Ledger, c.Collector, c.Holds, cyclePollInterval, cycleStartTimeout}),
		serve(adminv1connect.NewDenialServiceHandler)(denialService{c.Ledger, c.Denials}),
		serve(adminv1connect.NewDescriptionServiceHandler)(descriptionService{c.Ledger}),
		serve(adminv1connect.NewDoctorServiceHandler)(cmp.Or[Doctor](c.Doctor, adminv1connect.UnimplementedDoctorServiceHandler{})),
		serve(adminv1connect.NewFeedServiceHandler)(newFeedService(c, history.throttleIfLong)),
		serve(adminv1connect.NewHistoryServiceHandler)(history),
		serve(adminv1connect.NewIdentityServiceHandler)(identityService{newAccessService(c)}),
		serve(adminv1connect.NewJoinTokenServiceHandler)(joinTokenService{c.Ledger, c.NewJoinToken}),
		serve(adminv1connect.NewLockServiceHandler)(&lockService{c.Ledger}),
		serve(adminv1connect.NewMemberServiceHandler)(&memberService{c.Members, c.Membership, c.Ledger, c.CurrentUsers}),
		serve(adminv1connect.NewMirrorServiceHandler)(newMirrorService(c)),
		serve(adminv1connect.NewMirrorUpdateServiceHandler)(newMirrorUpdateService(c)),
		serve(adminv1connect.NewObjectServiceHandler)(newObjectService(c)),
		serve(adminv1connect.NewObjectSourceServiceHandler)(newObjectService(c)),
		serve(adminv1connect.NewOffboardingServiceHandler)(offboardingService{newAccessService(c)}),
		serve(adminv1connect.NewOldStoreServiceHandler)(newOldStoreService(c)),
		serve(adminv1connect.NewPackageServiceHandler)(newPackageService(c)),
		serve(adminv1connect.NewPermissionServiceHandler)(permissionService{newAccessService(c)}),
		serve(adminv1connect.NewProviderServiceHandler)(newProviderService(c)),
		serve(adminv1connect.NewPinServiceHandler)(pinService{c.Ledger}),
		serve(adminv1connect.NewMinAgeServiceHandler)(minAgeService{c.Ledger}),
		serve(adminv1connect.NewProjectServiceHandler)(newProjectService(c)),
		serve(adminv1connect.NewProjectAccessServiceHandler)(newProjectService(c)),
		serve(adminv1connect.NewProxyServiceHandler)(proxyService{c.Ledger, c.Fetcher}),
		serve(adminv1connect.NewQuotaServiceHandler)(quotaService{c.Ledger}),
		serve(adminv1connect.NewRemoteServiceHandler)(newRemoteService(c)),
		serve(adminv1connect.NewRenameServiceHandler)(renameService{
			verdictService{history, c.Signatures}, newAccessService(c), c.ReadOnly, c.HasTokenServer,
		}),
		serve(adminv1connect.NewRepositoryServiceHandler)(&repositoryService{history, images, c.ReadOnly}),
		serve(adminv1connect.NewResumeServiceHandler)(resumeService{c.Ledger, c.Sides, c.Members}),
		serve(adminv1connect.NewRetentionServiceHandler)(retentionService{history}),
		serve(adminv1connect.NewSecurityServiceHandler)(newSecurityService(c, overviews)),
		serve(adminv1connect.NewSecurityOverviewServiceHandler)(overviewService{c.Ledger, overviews}),
		serve(adminv1connect.NewSbomServiceHandler)(newSbomService(c)),
		serve(adminv1connect.NewSnapshotServiceHandler)(&snapshotService{c.Ledger, c.Backups, snapshotPollInterval}),
		serve(adminv1connect.NewStatusServiceHandler)(&statusService{
			c.Members,
			c.Ledger,
			c.Notifier,
			c.Remotes,
			c.Fetcher,
			c.Mirrors,
			c.ReadOnly,
		}),
		serve(adminv1connect.NewReplicaServiceHandler)(newReplicaService(c.Storage)),
		serve(adminv1connect.NewStorageServiceHandler)(storageService{c.Ledger, c.Storage, c.Scrub}),
		serve(adminv1connect.NewScrubServiceHandler)(scrubService{c.Ledger, c.Scrub}),
		serve(adminv1connect.NewRegionServiceHandler)(regionService{c.Ledger, c.Regions, c.Inventory}),
		serve(adminv1connect.NewProtectionServiceHandler)(protectionService{c.Protection}),
		serve(adminv1connect.NewTagBatchServiceHandler)(tagBatchService{&repositoryService{history, images, c.ReadOnly}, c.Audit}),
		serve(adminv1connect.NewTrustServiceHandler)(&trustService{c.Trust}),
		serve(adminv1connect.NewUsageServiceHandler)(usageService{c.Ledger}),
		serve(adminv1connect.NewUserServiceHandler)(userService{c.Ledger, c.LocalUsers, c.LocalLoginsDisabled}),
		serve(adminv1connect.NewCredentialServiceHandler)(credentialService{userService{ledger: c.Ledger, local: c.LocalUsers}}),
		serve(adminv1connect.NewVerdictServiceHandler)(newVerdictService(c, history)),
		serve(adminv1connect.NewProjectPolicyServiceHandler)(newProjectPolicyService(c, history)),
		serve(adminv1connect.NewWebhookServiceHandler)(newWebhookService(c)),
		serve(adminv1connect.NewWebhookUpdateServiceHandler)(newWebhookUpdateService(c)),
	}
}

// methods has one row for each method of each service, with its permission and its audit action. See method for the options.
var methods = map[string]method{
	adminv1connect.StatusServiceGetStatusProcedure: onCluster(policy.Review).duringOutage(),

	adminv1connect.DoctorServiceExamineProcedure: onCluster(policy.Administer),

	adminv1connect.CertificateServiceRenewCertificateProcedure: onCluster(policy.Administer).
		auditEvent(metav1.Action_ACTION_RENEW_CERTIFICATE),

	adminv1connect.AuditServiceSearchAuditProcedure:       onNamed(policy.Review).auditCall("audit.read"),
	adminv1connect.AuditServiceVerifyAuditProcedure:       onCluster(policy.Review).auditCall("audit.verify"),
	adminv1connect.AuditServiceGetAuditRetentionProcedure: onNamed(policy.Review),
	adminv1connect.AuditServiceSetAuditRetentionProcedure: onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_KEEP_AUDIT),

	adminv1connect.AnomalyServiceListAnomaliesProcedure:    onCluster(policy.Review),
	adminv1connect.AnomalyServiceTestAnomalyRulesProcedure: onCluster(policy.Review).auditCall("anomaly.test"),

	adminv1connect.OffboardingServiceDescribeUserProcedure: onCluster(policy.Review),
	adminv1connect.OffboardingServiceOffboardProcedure:     onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_HAND_OVER_OBJECT),

	adminv1connect.TrustServiceGetTrustProcedure: onCluster(policy.Review),

	adminv1connect.WebhookServiceCreateWebhookProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_CREATE_WEBHOOK),
	adminv1connect.WebhookServiceListWebhooksProcedure:  onNamed(policy.Administer),
	adminv1connect.WebhookServiceRemoveWebhookProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_REMOVE_WEBHOOK),
	adminv1connect.WebhookServiceTestWebhookProcedure:   onNamed(policy.Administer).auditCall("webhook.test"),
	adminv1connect.WebhookServiceResendEventsProcedure:  onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_RESEND_NOTICES),

	adminv1connect.WebhookUpdateServiceUpdateWebhookProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_UPDATE_WEBHOOK),

	adminv1connect.MirrorServiceCreateMirrorProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_CREATE_MIRROR),
	adminv1connect.MirrorServiceListMirrorsProcedure:  onNamed(policy.Administer),
	adminv1connect.MirrorServiceRemoveMirrorProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_REMOVE_MIRROR),
	adminv1connect.MirrorServiceSteerMirrorProcedure:  onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_STEER_MIRROR),
	adminv1connect.MirrorServiceVerifyMirrorProcedure: onNamed(policy.Administer).auditCall("mirror.verify"),

	adminv1connect.MirrorUpdateServiceUpdateMirrorProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_UPDATE_MIRROR),

	adminv1connect.RemoteServiceAddRemoteProcedure:    onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_ADD_REMOTE),
	adminv1connect.RemoteServiceChangeRemoteProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_CHANGE_REMOTE),
	adminv1connect.RemoteServiceListRemotesProcedure:  onNamed(policy.Administer),
	adminv1connect.RemoteServiceCheckRemoteProcedure:  onNamed(policy.Administer).auditCall("remote.check"),
	adminv1connect.RemoteServiceRemoveRemoteProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_REMOVE_REMOTE),

	adminv1connect.ObjectServiceListObjectsProcedure: onNamed(policy.Review).orProjectCreator(),
	adminv1connect.ObjectServiceApplyObjectsProcedure: onNamed(policy.Administer).orProjectCreator().orReviewer().
		auditCall("object.apply").accepting(maxObjectBytes),

	adminv1connect.ObjectSourceServiceGetObjectSourcesProcedure: onOwn(),

	adminv1connect.RenameServiceRenameRepositoryProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_START_RENAME),
	adminv1connect.RenameServiceGetRenameProcedure:        onOwn(),
	adminv1connect.RenameServiceCancelRenameProcedure:     onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_CANCEL_RENAME),
	adminv1connect.RenameServiceListAliasesProcedure:      onNamed(policy.List),
	adminv1connect.RenameServiceRemoveAliasProcedure:      onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_REMOVE_ALIAS),

	adminv1connect.ResumeServiceGetPauseProcedure:      onCluster(policy.Administer),
	adminv1connect.ResumeServiceResumeClusterProcedure: onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_RESUME_WEBHOOKS),

	adminv1connect.JoinTokenServiceCreateJoinTokenProcedure: onSocket().auditEvent(metav1.Action_ACTION_CREATE_JOIN_TOKEN),
	adminv1connect.JoinTokenServiceListJoinTokensProcedure:  onCluster(policy.Review),
	adminv1connect.JoinTokenServiceRevokeJoinTokenProcedure: onCluster(policy.Administer).
		auditEvent(metav1.Action_ACTION_REVOKE_JOIN_TOKEN),

	adminv1connect.MemberServiceListMembersProcedure:        onCluster(policy.Review).duringOutage(),
	adminv1connect.MemberServiceRemoveMemberProcedure:       onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_REMOVE_NODE),
	adminv1connect.MemberServiceLeaveClusterProcedure:       onSocket().auditCall("node.leave"),
	adminv1connect.MemberServiceTransferLeadershipProcedure: onCluster(policy.Administer).auditCall("cluster.transfer"),
	adminv1connect.MemberServiceFinalizeUpgradeProcedure:    onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_RAISE_VERSION),

	adminv1connect.LockServiceListLocksProcedure:   onCluster(policy.Review),
	adminv1connect.LockServiceAcquireLockProcedure: onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_ACQUIRE_LOCK),
	adminv1connect.LockServiceRenewLockProcedure:   onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_ACQUIRE_LOCK),
	adminv1connect.LockServiceReleaseLockProcedure: onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_RELEASE_LOCK),

	adminv1connect.CollectionServiceGetCollectionProcedure: onCluster(policy.Review),
	adminv1connect.CollectionServiceListCyclesProcedure:    onCluster(policy.Review),
	adminv1connect.CollectionServicePlanCycleProcedure:     onCluster(policy.Review),
	adminv1connect.CollectionServiceRunCycleProcedure:      onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_REQUEST_CYCLE),
	adminv1connect.CollectionServiceGiveUpRestoreProcedure: onCluster(policy.Administer).auditCall("gc.giveup"),
	adminv1connect.CollectionServiceVerifyStoreProcedure:   onCluster(policy.Administer).readingStores().auditCall("gc.verify"),
	adminv1connect.CollectionServiceAdoptStoreProcedure:    onCluster(policy.Administer).auditCall("gc.adopt"),

	adminv1connect.RegionServiceListRegionsProcedure: onCluster(policy.Review),
	adminv1connect.RegionServiceAddRegionsProcedure: onCluster(policy.Administer).readingStores().
		auditEvent(metav1.Action_ACTION_ADD_REGION_STORE),
	adminv1connect.RegionServiceRemoveRegionProcedure: onCluster(policy.Administer).readingStores().
		auditEvent(metav1.Action_ACTION_REMOVE_REGION_STORE),
	adminv1connect.RegionServiceDeclareRegionLostProcedure: onCluster(policy.Administer).readingStores().
		auditEvent(metav1.Action_ACTION_LOSE_REGION_STORE),

	adminv1connect.StorageServiceGetStorageProcedure:              onCluster(policy.Review),
	adminv1connect.StorageServiceApproveReplicaDeletionsProcedure: onCluster(policy.Administer).auditCall("replica.approve"),
	adminv1connect.StorageServiceSwapStoresProcedure:              onCluster(policy.Administer).readingStores().auditCall("replica.swap"),

	adminv1connect.ReplicaServiceCheckReplicaProcedure: onCluster(policy.Review).readingStores(),
	adminv1connect.ReplicaServiceClaimReplicaProcedure: onCluster(policy.Administer).auditCall("replica.claim"),
	adminv1connect.ReplicaServicePruneReplicaProcedure: onCluster(policy.Administer).readingStores().auditCall("replica.prune"),

	adminv1connect.ScrubServiceGetScrubProcedure:    onCluster(policy.Review),
	adminv1connect.ScrubServiceStartScrubProcedure:  onCluster(policy.Administer).auditCall("scrub.start"),
	adminv1connect.ScrubServiceCancelScrubProcedure: onCluster(policy.Administer).auditCall("scrub.cancel"),

	adminv1connect.ProtectionServiceVerifyProtectionProcedure: onCluster(policy.Administer).readingStores().auditCall("storage.verify"),

	adminv1connect.OldStoreServiceListOldStoresProcedure: onCluster(policy.Review).readingStores(),
	adminv1connect.OldStoreServiceDecideOldStoreProcedure: onCluster(policy.Administer).readingStores().
		auditEvent(metav1.Action_ACTION_SETTLE_STORE),

	// A snapshot contains all manifests, so an auditor may list snapshots but not read one.
	adminv1connect.SnapshotServiceListSnapshotsProcedure:    onCluster(policy.Review),
	adminv1connect.SnapshotServiceSaveSnapshotProcedure:     onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_OPEN_BACKUP),
	adminv1connect.SnapshotServiceReadSnapshotProcedure:     onCluster(policy.Administer).auditCall("snapshot.read"),
	adminv1connect.SnapshotServiceCompleteSnapshotProcedure: onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_COMPLETE_BACKUP),
	adminv1connect.SnapshotServiceRetireSnapshotProcedure:   onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_RETIRE_BACKUP),

	adminv1connect.RepositoryServiceListRepositoriesProcedure: onOwn(),
	adminv1connect.RepositoryServiceListTagsProcedure:         onNamed(policy.List),
	adminv1connect.RepositoryServiceListManifestsProcedure:    onNamed(policy.List),
	adminv1connect.RepositoryServiceRemoveTagProcedure:        onNamed(policy.Delete).auditEvent(metav1.Action_ACTION_DELETE_TAG),
	adminv1connect.RepositoryServiceRemoveManifestProcedure:   onNamed(policy.Delete).auditEvent(metav1.Action_ACTION_DELETE_MANIFEST),
	adminv1connect.RepositoryServiceRemoveRepositoryProcedure: onNamed(policy.Administer).
		auditEvent(metav1.Action_ACTION_DELETE_REPOSITORY),

	adminv1connect.TagBatchServiceRemoveTagsProcedure: onNamed(policy.Delete).auditEvent(metav1.Action_ACTION_DELETE_TAG),

	adminv1connect.DescriptionServiceGetDescriptionProcedure: onNamed(policy.List),
	adminv1connect.DescriptionServiceSetDescriptionProcedure: onNamed(policy.Push).auditEvent(metav1.Action_ACTION_DESCRIBE_REPOSITORY),

	adminv1connect.ProjectAccessServiceGetOwnAccessProcedure:   onOwn(),
	adminv1connect.ProjectAccessServiceSuggestMembersProcedure: onNamed(policy.Administer),

	adminv1connect.DenialServiceListDenialsProcedure: onOwn(),

	adminv1connect.PermissionServiceListPermissionsProcedure: onCluster(policy.Review),
	adminv1connect.ProviderServiceResolveUserProcedure:       onCluster(policy.Review),
	adminv1connect.ProviderServiceResolveGroupProcedure:      onCluster(policy.Review),

	adminv1connect.BrowseServiceListProjectsProcedure:  onOwn(),
	adminv1connect.BrowseServiceDescribeImageProcedure: onNamed(policy.Pull),

	adminv1connect.HistoryServiceListHistoryProcedure: onNamed(policy.List),
	adminv1connect.HistoryServiceListTrashProcedure:   onNamed(policy.List),
	adminv1connect.HistoryServiceRestoreProcedure:     onNamed(policy.Push).auditEvent(metav1.Action_ACTION_RESTORE_REPOSITORY),
	adminv1connect.HistoryServiceEmptyTrashProcedure:  onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_EMPTY_TRASH),

	adminv1connect.RetentionServiceGetRetentionProcedure:  onNamed(policy.Review),
	adminv1connect.RetentionServicePlanRetentionProcedure: onNamed(policy.Review),
	adminv1connect.RetentionServiceSetRetentionProcedure:  onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_SET_RETENTION),
	adminv1connect.RetentionServiceApplyRetentionProcedure: onNamed(policy.Administer).
		auditEvent(metav1.Action_ACTION_RUN_RETENTION).accepting(maxPlanBytes),

	adminv1connect.CareServiceListFreezesProcedure:  onNamed(policy.List),
	adminv1connect.CareServiceSetFreezeProcedure:    onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_FREEZE),
	adminv1connect.CareServiceMeasureSpaceProcedure: onNamed(policy.Pull),
	adminv1connect.CareServicePromoteProcedure:      onNamed(policy.Push).auditEvent(metav1.Action_ACTION_PUT_TAG),

	adminv1connect.QuotaServiceListQuotasProcedure: onNamed(policy.List),
	adminv1connect.QuotaServiceSetQuotaProcedure:   onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_SET_QUOTA),

	adminv1connect.UsageServiceGetUsageProcedure: onNamed(policy.List),

	adminv1connect.IdentityServiceConfirmUsersProcedure: onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_CONFIRM_ACCOUNT),
	adminv1connect.IdentityServiceMoveUsersProcedure:    onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_MOVE_USER),

	adminv1connect.UserServiceCreateUserProcedure:    onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_CREATE_USER),
	adminv1connect.UserServiceUpdateUserProcedure:    onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_UPDATE_USER),
	adminv1connect.UserServiceResetPasswordProcedure: onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_RESET_PASSWORD),
	adminv1connect.UserServiceImportUsersProcedure: onCluster(policy.Administer).
		auditEvent(metav1.Action_ACTION_IMPORT_USER).accepting(maxImportBytes),

	// An import sets the passwords and tokens of other users, which no admin may do over the network.
	adminv1connect.CredentialServiceImportCredentialsProcedure: onSocket().auditCall("credentials.import").accepting(maxCredentialBytes),

	adminv1connect.CredentialServiceListImportedCredentialsProcedure: onCluster(policy.Review),

	adminv1connect.AdoptServiceAdoptProcedure: onCluster(policy.Administer).auditCall("store.adopt"),

	adminv1connect.AgentServiceListAgentsProcedure: onCluster(policy.Review),
	adminv1connect.AgentServicePreheatProcedure:    onNamed(policy.Pull).auditCall("image.preheat"),

	adminv1connect.ProxyServiceListProxiesProcedure: onNamed(policy.Review),
	adminv1connect.ProxyServiceSetProxyProcedure:    onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_SET_PROXY),
	adminv1connect.ProxyServiceRemoveProxyProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_REMOVE_PROXY),

	adminv1connect.MinAgeServiceListWaitingImagesProcedure: onNamed(policy.Review),
	adminv1connect.MinAgeServiceReleaseImageProcedure:      onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_RELEASE_IMAGE),

	adminv1connect.VerdictServiceGetVerdictPolicyProcedure: onCluster(policy.Review),
	adminv1connect.VerdictServiceSetVerdictPolicyProcedure: onCluster(policy.Administer).
		auditEvent(metav1.Action_ACTION_SET_VERDICT_POLICY).accepting(maxPolicyBytes),
	adminv1connect.VerdictServiceListVerdictsProcedure:   onNamed(policy.Pull),
	adminv1connect.VerdictServiceExplainVerdictProcedure: onNamed(policy.Pull),
	adminv1connect.VerdictServiceListExceptionsProcedure: onNamed(policy.Pull),
	adminv1connect.VerdictServiceSetExemptionProcedure:   onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_EXEMPT),
	adminv1connect.VerdictServiceSetRevocationProcedure:  onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_REVOKE_SIGNATURES),

	adminv1connect.ProjectPolicyServiceGetProjectPolicyProcedure:    onNamed(policy.Review),
	adminv1connect.ProjectPolicyServiceListProjectPoliciesProcedure: onNamed(policy.Review),
	adminv1connect.ProjectPolicyServiceSetProjectPolicyProcedure: onNamed(policy.Administer).
		auditEvent(metav1.Action_ACTION_SET_VERDICT_POLICY).accepting(maxPolicyBytes),

	adminv1connect.PackageServiceSearchPackagesProcedure: onOwn(),
	adminv1connect.PackageServiceListPackagesProcedure:   onNamed(policy.Pull),

	adminv1connect.SecurityServiceSearchImagesProcedure:   onOwn(),
	adminv1connect.SecurityServiceListViolationsProcedure: onOwn(),
	adminv1connect.SecurityServiceGetScanStatusProcedure:  onOwn(),
	adminv1connect.SecurityServiceRequestScanProcedure:    onNamed(policy.Push).auditEvent(metav1.Action_ACTION_REQUEST_SCAN),

	adminv1connect.SecurityOverviewServiceGetSecurityOverviewProcedure:    onOwn(),
	adminv1connect.SecurityOverviewServiceExportSecurityOverviewProcedure: onOwn(),
	adminv1connect.SbomServiceDownloadSbomProcedure:                       onNamed(policy.Pull),

	adminv1connect.FeedServiceWatchEventsProcedure: onNamed(policy.Pull),

	adminv1connect.PinServiceListPinsProcedure: onNamed(policy.List),
	adminv1connect.PinServiceSetPinProcedure:   onNamed(policy.Pin).auditEvent(metav1.Action_ACTION_PIN),

	adminv1connect.ProjectServiceGetProjectOptionsProcedure:   onOwn(),
	adminv1connect.ProjectServiceCreateProjectProcedure:       onOwn().auditEvent(metav1.Action_ACTION_CREATE_PROJECT),
	adminv1connect.ProjectServiceGetProjectProcedure:          onOwn(),
	adminv1connect.ProjectServiceUpdateProjectProcedure:       onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_UPDATE_PROJECT),
	adminv1connect.ProjectServiceDeleteProjectProcedure:       onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_DELETE_PROJECT),
	adminv1connect.ProjectServiceListProjectMembersProcedure:  onNamed(policy.Review),
	adminv1connect.ProjectServiceSetProjectMemberProcedure:    onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_SET_MEMBER),
	adminv1connect.ProjectServiceRemoveProjectMemberProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_REMOVE_MEMBER),
	adminv1connect.ProjectServiceSetProjectRobotProcedure:     onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_UPDATE_ROBOT),

	adminv1connect.ProjectServiceListProjectProtectionsProcedure: onNamed(policy.Review),
	adminv1connect.ProjectServiceSetProjectProtectionProcedure: onNamed(policy.Administer).
		auditEvent(metav1.Action_ACTION_SET_PROTECTION),
	adminv1connect.ProjectServiceRemoveProjectProtectionProcedure: onNamed(policy.Administer).
		auditEvent(metav1.Action_ACTION_REMOVE_PROTECTION),

	adminv1connect.AccessServiceGetPolicyProcedure:     onNamed(policy.Review),
	adminv1connect.AccessServiceListRevisionsProcedure: onNamed(policy.Review),
	adminv1connect.AccessServiceListGrantsProcedure:    onNamed(policy.Review),
	adminv1connect.AccessServiceListRobotsProcedure:    onNamed(policy.Review),
	adminv1connect.AccessServiceListUsersProcedure:     onCluster(policy.Review),
	adminv1connect.AccessServiceForgetUserProcedure:    onCluster(policy.Administer).auditEvent(metav1.Action_ACTION_FORGET_ACCOUNT),
	adminv1connect.AccessServiceApplyPolicyProcedure: onNamed(policy.Administer).
		auditEvent(metav1.Action_ACTION_APPLY_POLICY).accepting(maxPolicyBytes),
	adminv1connect.AccessServiceCreateRobotProcedure:    onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_CREATE_ROBOT),
	adminv1connect.AccessServiceRotateRobotProcedure:    onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_ISSUE_SECRET),
	adminv1connect.AccessServiceRemoveRobotProcedure:    onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_REMOVE_ROBOT),
	adminv1connect.AccessServiceDisableSubjectProcedure: onNamed(policy.Administer).auditEvent(metav1.Action_ACTION_DISABLE_SUBJECT),
	adminv1connect.AccessServiceCheckAccessProcedure:    onOwn(),
	adminv1connect.AccessServiceListVerbsProcedure:      onOwn(),
	adminv1connect.AccessServiceCreateTokenProcedure:    onOwn().auditEvent(metav1.Action_ACTION_ISSUE_SECRET),
	adminv1connect.AccessServiceListTokensProcedure:     onOwn(),
	adminv1connect.AccessServiceRevokeSecretProcedure:   onOwn().auditEvent(metav1.Action_ACTION_REVOKE_SECRET),
}
