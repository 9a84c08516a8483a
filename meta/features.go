package meta

// feature holds the rows that one feature adds to the tables of Raft commands, key ranges and event actions. It is declared at the
// top of the feature's main file.
type feature struct {
	commands []commandSpec
	ranges   []keyRange
	// actions names the feature's events for the audit log, except those in contentActions.
	actions actionNames
}

// features lists every feature once. The order has no effect.
var features = []feature{
	// The cluster.
	clusterFeature, nodeFeature, originFeature, lockFeature, eventFeature, acmeFeature, backupFeature,
	// Content.
	uploadFeature, blobFeature, manifestFeature, tagFeature, repositoryFeature, promotionFeature,
	// Lifecycle of content.
	gcFeature, historyFeature, retentionFeature, quotaFeature, pinFeature, freezeFeature, dayFeature,
	// Access control.
	accessFeature, accountFeature, sessionFeature,
	// Other systems.
	webhookFeature, remoteFeature, proxyFeature, mirrorFeature, adoptionFeature,
	// Signatures and vulnerabilities.
	verdictFeature, reportFeature,
}

// NewestVersion is the newest cluster version that this code supports (META-7).
const NewestVersion = 10

// Versions of the cluster (META-7). Apply depends on the state's, never on the
// binary's; a leader proposes no kind that is newer than it.
//
//	1  the first
//	2  RaiseVersion, RaiseIncarnation; an entry of the address book that does not understand the cluster's version is refused
//	3  cycles of garbage collection, backups; RaiseIncarnation.life counts; the departure of a subject is noted (untagged.go)
//	4  what a manifest names and may be absent is needed where it is there: non-distributable layers (linking.go), the
//	   subjects of tagged manifests (untagged.go)
//	5  rules, secrets and protected tags (access.go); the tags of a deleted repository and a manifest that gets
//	   another media type have their events; events name credential and rule, and have followers (events_follow.go)
//	6  history (history.go), what it holds (trash.go), retention (runs.go), quotas and pins
//	7  people and machines who are known elsewhere (access_accounts.go, access_trades.go); events say what their
//	   consumers need (events_content.go); freezes and promotions
//	8  other registries: remotes, proxies, mirrors and adopted stores; verdicts, reports and gates (gates.go)
//	9  what the console needs: sessions (access_sessions.go), tags in the order of time (tags_recent.go); commands
//	   that say what was seen (seen.go), images that go whole, and deletions of repositories that Tidy ends
//	10 push times of tags (tags_pushtime.go), replaced images (untagged_replaced.go), restores into a reused name
//	   (undelete_reused.go), except_tags, fail-closed policies, attachments by repository, failed LDAP binds (access_binds.go)
const (
	versionOfStart      = 1
	versionOfRaises     = 2
	versionOfGC         = 3
	versionOfLinks      = 4
	versionOfAccess     = 5
	versionOfHistory    = 6
	versionOfElsewhere  = 7
	versionOfRemotes    = 8
	versionOfConsole    = 9
	versionOfSafeguards = 10
)
