package producttest

// excusedMethods lists the admin methods that no operation calls.
var excusedMethods = []methodExcuse{
	// The simulated sites cannot run these methods.
	{"MemberService", "RemoveMember LeaveCluster TransferLeadership", "needs several nodes"},
	{"JoinTokenService", "CreateJoinToken ListJoinTokens RevokeJoinToken", "needs several nodes"},
	{"MemberService", "FinalizeUpgrade", "needs a cluster of an earlier release"},
	{"AgentService", "ListAgents Preheat", "needs hosts with agents"},
	{"CertificateService", "RenewCertificate", "needs an ACME server"},
	{"DoctorService", "Examine", "examines the real host and its network"},
	{"AdoptService", "Adopt", "needs the store of a previous registry"},
	{"OldStoreService", "ListOldStores DecideOldStore", "needs the store of a previous registry"},
	{"AnomalyService", "ListAnomalies TestAnomalyRules", "needs a long history of pulls"},
	{"AuditService", "SetAuditRetention", "takes effect after days, and a run lasts minutes"},

	// These methods change neither images nor the access to them.
	{"LockService", "AcquireLock RenewLock ReleaseLock ListLocks", "make chaos checks locks against its own model"},
	{"DescriptionService", "SetDescription", "stores text that no other feature reads"},
	{"FeedService", "WatchEvents", "the model has no events"},
	{"WebhookService", "CreateWebhook ListWebhooks RemoveWebhook TestWebhook ResendEvents", "the model has no events"},
	{"WebhookUpdateService", "UpdateWebhook", "the model has no events"},
	{"ObjectSourceService", "GetObjectSources", "the model does not track which source manages an object"},
	{"MirrorService", "VerifyMirror", "the model compares both sites itself"},
	{"VerdictService", "ExplainVerdict", "the model checks the decisions, not their explanations"},

	// These methods are gaps in the model.
	{"ProjectService", "SetProjectRobot", "only apply changes the role of a robot"},
	{"RemoteService", "ChangeRemote CheckRemote RemoveRemote", "all remotes name the second site, with a fixed login"},
	{"MinAgeService", "ReleaseImage", "the caches have no minimum age"},
	{"SecurityService", "RequestScan", "the vulnerabilities of an image never change"},
	{"ScrubService", "CancelScrub", "a pass ends within one step"},
	{"StorageService", "ApproveReplicaDeletions SwapStores", "nothing expires in the replica, and the stores are never swapped"},
	{"SnapshotService", "ReadSnapshot CompleteSnapshot", "backups are saved only to the backup location"},
	{"SnapshotService", "RetireSnapshot", "every backup stays restorable"},
	{"CollectionService", "GiveUpRestore", "every backup stays restorable"},
}
