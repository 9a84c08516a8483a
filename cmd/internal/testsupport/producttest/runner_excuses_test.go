package producttest

// excusedMethods lists the admin methods that no operation calls.
var excusedMethods = []methodExcuse{
	// The simulated sites cannot run these methods.
	{"MemberService", "RemoveMember LeaveCluster TransferLeadership", "needs several nodes"},
	{"JoinTokenService", "CreateJoinToken ListJoinTokens RevokeJoinToken", "needs several nodes"},
	{"MemberService", "FinalizeUpgrade", "needs a cluster of an earlier release"},
	{"AgentService", "ListAgents Preheat", "needs hosts with agents"},
	{"CertificateService", "RenewCertificate", "needs an ACME server"},
	{"ProviderService", "ResolveUser ResolveGroup", "needs an identity provider"},
	{"DoctorService", "Examine", "examines the real host and its network"},
	{"OldStoreService", "ListOldStores DecideOldStore", "no run migrates or decommissions an imported store"},
	{"AnomalyService", "ListAnomalies TestAnomalyRules", "needs a long history of pulls"},
	{"AuditService", "SetAuditRetention", "takes effect after days, and a run lasts minutes"},

	// These methods change neither images nor the access to them.
	{"LockService", "AcquireLock RenewLock ReleaseLock ListLocks", "make chaos checks locks against its own model"},
	{"FeedService", "WatchEvents", "the model checks events through webhooks"},
	{"ObjectSourceService", "GetObjectSources", "the model does not track which source manages an object"},
}
