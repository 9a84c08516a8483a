package meta

import (
	"maps"
	"slices"
)

// fate is what a restore does with a range of rows.
type fate int

const (
	// fateKept: the rows are those of the restored moment. A duty that acts on them outside the cluster, or removes by them,
	// must ask View.Paused.
	fateKept fate = iota + 1
	// fateDropped: they were about the old cluster's nodes, or about what those were doing.
	fateDropped
	// fateNewest: they are those of the newest state that is known, since going back must not undo them.
	fateNewest
	// fateRewritten: a step of the restorer changes them.
	fateRewritten
)

// fates has every range of keys.go: a test fails for one that is missing.
func fates() map[byte]fate {
	return map[byte]fate{
		rangeSystem: fateRewritten, rangeClock: fateRewritten, rangeApplied: fateRewritten, rangeWitness: fateRewritten,
		rangeChain: fateRewritten, rangeRestoring: fateRewritten, rangeEvent: fateRewritten,

		rangeChainNote: fateDropped, rangeDefect: fateDropped, rangeNode: fateDropped, rangeOrigin: fateDropped, rangeOriginResult: fateDropped,
		rangeUpload: fateDropped, rangeLock: fateDropped, rangeCollection: fateDropped, rangeCycle: fateDropped, rangeBackup: fateDropped,

		// What was pushed. What was within its grace gets a fresh one, and the keys of uploads are condemned.
		rangeUsage: fateKept, rangeRepository: fateKept, rangeManifestBody: fateKept, rangeTag: fateKept, rangeTagged: fateKept,
		rangeReference: fateKept, rangeAbsent: fateKept, rangeGraced: fateKept, rangeBlob: fateKept, rangeChild: fateKept,
		rangeReferrer: fateKept, rangePulls: fateKept, rangeRecent: fateKept,
		rangeManifest: fateRewritten, rangeGrace: fateRewritten, rangeDeparted: fateRewritten, rangeObject: fateRewritten,

		// Who may do what, and the certificate.
		rangePolicyHistory: fateNewest, rangePolicy: fateNewest, rangeDisabled: fateNewest, rangeSecret: fateNewest,
		rangeAuditRetention: fateNewest, rangeAccount: fateNewest, rangeJob: fateNewest, rangeTrade: fateNewest, rangePerson: fateNewest,
		rangeAcme: fateNewest, rangeTombstone: fateRewritten,

		// A session that was ended since must not come back.
		rangeSession: fateDropped, rangeSessionExpiry: fateDropped,

		// Counts of failed LDAP binds are short-lived.
		rangeFailedBinds: fateDropped,

		// Followers of events. The cursors of nodes go with them.
		rangeCursor: fateRewritten, rangeTrimmed: fateKept, rangeWebhook: fateKept, rangeSetAside: fateKept,

		// History, quotas, pins, freezes and retention, which is told that pulls are lost.
		rangeHistory: fateKept, rangeClaim: fateKept, rangeHeld: fateKept, rangeHold: fateKept, rangeAttached: fateKept, rangeLife: fateKept,
		rangeDue: fateKept, rangeMoved: fateKept, rangeShare: fateKept, rangeMeter: fateKept, rangeQuota: fateKept, rangePin: fateKept,
		rangeFreeze: fateKept, rangeRetention: fateKept, rangeRun: fateKept, rangeDoomed: fateKept, rangeRetentionState: fateRewritten,

		// The days between the restored moment and the restore stay without figures.
		rangeDay: fateKept,

		// Adopted stores go with the blobs that lie in them.
		rangeAdoptedStore: fateKept, rangeServed: fateKept, rangeUnverified: fateKept, rangeFaulty: fateKept, rangeSeen: fateKept,

		// Mirrors go on from the restored moment, once the pause has ended.
		rangeMirror: fateKept, rangeSetback: fateKept,

		// Remotes go with the rules that use them.
		rangeRemote: fateKept, rangeRemoteUser: fateKept, rangeProxy: fateKept, rangeNamespace: fateKept,

		// What gates ask for is a right of sorts. What was examined goes with the images, and names its signers by their content.
		rangeVerdictPolicy: fateNewest, rangeRevocation: fateNewest, rangeExemption: fateNewest, rangeWanted: fateDropped,
		rangeVerdict: fateKept, rangeScanners: fateKept, rangeReport: fateKept, rangeFinding: fateKept, rangeSighting: fateKept,
		rangeAttachments: fateKept,
	}
}

// rangesThatAre answers those of a fate, in order.
func rangesThatAre(f fate) []byte {
	all := fates()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(r byte) bool { return all[r] != f })
}
