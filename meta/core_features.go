package meta

// feature lists the Raft commands, key ranges and event actions that one feature adds. It is declared at the top of the
// feature's main file.
type feature struct {
	commands []commandSpec
	ranges   []keyRange
	// actions names the feature's events for the audit log, except those in contentActions.
	actions actionNames
}

// features lists every feature once. The order has no effect.
var features = []feature{
	// The cluster.
	clusterFeature, nodeFeature, joinTokenFeature, originFeature, lockFeature, eventFeature, acmeFeature, backupFeature, replicaFeature,
	regionFeature,
	// Content.
	uploadFeature, blobFeature, manifestFeature, tagFeature, repositoryFeature, promotionFeature, descriptionFeature, activityFeature,
	renameFeature,
	// Lifecycle of content.
	gcFeature, scrubFeature, historyFeature, retentionFeature, quotaFeature, pinFeature, freezeFeature, dayFeature, checkpointFeature,
	sealFeature,
	// Access control.
	accessFeature, accountFeature, userFeature, sessionFeature, projectFeature, anomalyFeature, offboardingFeature, credentialFeature,
	identityFeature,
	// Declarative configuration.
	objectFeature,
	// Other systems.
	webhookFeature, ticketFeature, remoteFeature, proxyFeature, upstreamFeature, mirrorFeature, mirrorUploadFeature, adoptionFeature,
	// Signatures and vulnerabilities.
	verdictFeature, reportFeature, searchFeature, scanRequestFeature, packageListFeature, advisoryFeature,
}

// NewestVersion is the newest cluster version that this code supports (META-7).
const NewestVersion = 12

// Cluster versions (META-7). The behavior of Apply depends on the version in the state, never on the binary. A leader
// proposes no command that is newer than the cluster version.
//
//	1  the initial version
//	2  RaiseVersion, RaiseIncarnation; a node that does not support the cluster version cannot register
//	3  garbage collection cycles, backups; RaiseIncarnation.life; deleted subjects are recorded (gc_untagged.go)
//	4  optional content is kept if it is present: non-distributable layers (gc_link_backfill.go) and the
//	   subjects of tagged manifests (gc_untagged.go)
//	5  access rules, secrets and protected tags; events for the tags of a deleted repository and for a changed
//	   media type; events record the credential and the rule; event consumers
//	6  tag history, the trash, retention, quotas and pins
//	7  external identity providers and token exchange; events carry details for their consumers
//	   (event_content.go); freezes and promotions
//	8  remotes, pull-through caches, mirrors and in-place imports; signature verification, scan reports and
//	   admission rules
//	9  features of the console: sessions, the time index of tags, preview preconditions (core_preconditions.go),
//	   deletion of whole images, and Tidy finishing interrupted repository deletions
//	10 push times of tags, retention of replaced images, restores into a reused name, except_tags,
//	   fail-closed policies, attachments by repository, failed LDAP binds
//	11 local users; revocations outlive their robot; corrections to projects, pull-through caches and duplicate layers
//	12 a new incarnation raises the fencing tokens; a recovery pauses the cluster; seals and leftovers; timelines
//	   an image whose operating system was not assessed is unscanned
//	   collected images enter the trash; restores in caches; former tags limit deletions by digest, and are indexed
//	   revocations and aliases follow a renamed repository; a new cache covers no alias
//	   the issuers of links and of the logins of remotes; restores keep mirrors and webhooks revoked
//	   security settings for standbys, which a failover keeps; webhooks behind an HTTP proxy
//	   user names are reserved, and roles and objects follow a renamed user
//	   tag history and advisories expire
const (
	version1  = 1
	version2  = 2
	version3  = 3
	version4  = 4
	version5  = 5
	version6  = 6
	version7  = 7
	version8  = 8
	version9  = 9
	version10 = 10
	version11 = 11
	version12 = 12
)
