package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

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
	versionOfRaises    = 2
	versionOfGC        = 3
	versionOfLinks     = 4
	versionOfAccess    = 5
	versionOfHistory   = 6
	versionOfElsewhere = 7
	versionOfRemotes   = 8
	versionOfConsole   = 9

	versionOfSafeguards = 10
)

// NeededVersion is the version from which on a cluster may log a command of this
// kind, and 0 for one that this release does not know. RaiseVersion is how a
// cluster gets to the version that has it: whoever proposes it must have seen
// that all members understand the one that it names.
func NeededVersion(c *metav1.Command) uint32 {
	switch c.GetKind().(type) {
	case nil:
		return 0
	case *metav1.Command_RaiseIncarnation:
		return versionOfRaises
	case *metav1.Command_RequestCycle, *metav1.Command_BeginCycle, *metav1.Command_AdvanceCycle,
		*metav1.Command_CondemnBlobs, *metav1.Command_DeleteUntagged, *metav1.Command_ForgetKeys,
		*metav1.Command_OpenBackup, *metav1.Command_CompleteBackup, *metav1.Command_RetireBackup, *metav1.Command_ForgetBackup:
		return versionOfGC
	case *metav1.Command_AdoptContent, *metav1.Command_RegainBlobs:
		return versionOfRemotes
	case *metav1.Command_AdoptStore, *metav1.Command_NoteVerified, *metav1.Command_DecideStore, *metav1.Command_OpenCopies, *metav1.Command_CommitCopies:
		return versionOfRemotes
	case *metav1.Command_MeasureDay:
		return versionOfConsole
	case *metav1.Command_LinkManifests:
		return versionOfLinks
	case *metav1.Command_ApplyPolicy, *metav1.Command_IssueSecret, *metav1.Command_RevokeSecret, *metav1.Command_DisableSubject,
		*metav1.Command_NotePassword, *metav1.Command_NoteUses, *metav1.Command_MoveCursor, *metav1.Command_KeepAudit:
		return versionOfAccess
	case *metav1.Command_SetFreeze, *metav1.Command_PromoteContent:
		return versionOfElsewhere
	case *metav1.Command_RestoreContent, *metav1.Command_RestoreRepository, *metav1.Command_EmptyTrash, *metav1.Command_Tidy,
		*metav1.Command_SetRetention, *metav1.Command_BeginRun, *metav1.Command_ExpireTags, *metav1.Command_EndRun,
		*metav1.Command_SetQuota, *metav1.Command_SetPin:
		return versionOfHistory
	case *metav1.Command_CreateWebhook, *metav1.Command_RemoveWebhook, *metav1.Command_ResendNotices, *metav1.Command_ResumeWebhooks,
		*metav1.Command_AdvanceWebhooks:
		return versionOfElsewhere
	case *metav1.Command_NoteAccount, *metav1.Command_ForgetAccount, *metav1.Command_TradeToken:
		return versionOfElsewhere
	case *metav1.Command_SwapFailedBinds:
		return versionOfSafeguards
	case *metav1.Command_OpenSession, *metav1.Command_EndSession:
		return versionOfConsole
	case *metav1.Command_CreateMirror, *metav1.Command_RemoveMirror, *metav1.Command_SteerMirror, *metav1.Command_AdvanceMirror:
		return versionOfRemotes
	case *metav1.Command_PutRemote, *metav1.Command_RemoveRemote, *metav1.Command_ResealRemote,
		*metav1.Command_SetProxy, *metav1.Command_RemoveProxy, *metav1.Command_FollowTag, *metav1.Command_EvictImage:
		return versionOfRemotes
	case *metav1.Command_SetVerdictPolicy, *metav1.Command_PutVerdict, *metav1.Command_WantExaminations, *metav1.Command_SetRevocation,
		*metav1.Command_SetScanners, *metav1.Command_PutReport, *metav1.Command_SetExemption:
		return versionOfRemotes
	case *metav1.Command_PutAcme, *metav1.Command_RenewCertificate:
		return versionOfElsewhere
	}
	return 1
}

// needsVersion refuses what needs a version that the cluster does not have yet.
func needsVersion(version uint32, system *metav1.System) error {
	if system.GetVersion() >= version {
		return nil
	}
	return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
		"this needs command version %d, and the cluster has %d: finalize the upgrade first", version, system.GetVersion())
}

// raiseVersion is decided again here: the address book may have changed since it was proposed.
func (t cluster) raiseVersion(c *metav1.RaiseVersion) (*metav1.Result, error) {
	next, now := c.GetVersion(), t.system.GetVersion()
	if next <= now {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "cluster version: got %d, it is %d already", next, now)
	}
	if next > NewestVersion {
		// A refusal would depend on the binary (META-7).
		return nil, ErrFormat
	}
	nodes, err := t.nodes()
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if !understands(n, next) {
			return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_NODE, "cluster version: got %d, but node %s (%s, release %q) supports %d to %d",
				next, n.GetId(), clip(n.GetName()), clip(n.GetRelease()), n.GetMinVersion(), n.GetMaxVersion())
		}
	}
	row := proto.CloneOf(t.system)
	row.Version = next
	if now < versionOfHistory && next >= versionOfHistory {
		row.Unmetered = oneRow(nil, rangeReference)
	}
	if now < versionOfConsole && next >= versionOfConsole {
		row.Unordered = t.firstTag()
	}
	t.putSystem(row)
	t.losePulls() // no version before this one counted them all
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RAISE_VERSION, Subject: t.system.GetClusterId()})
	return nil, nil
}

// raiseIncarnation begins another life of the cluster; members of the one before are strangers from then on.
func (t cluster) raiseIncarnation(c *metav1.RaiseIncarnation) (*metav1.Result, error) {
	if now := t.system.GetIncarnation(); c.GetIncarnation() <= now {
		return nil, conflict(metav1.Noun_NOUN_CLUSTER, "incarnation: got %d, it is %d already", c.GetIncarnation(), now)
	}
	if err := checkName(metav1.Noun_NOUN_NODE, "node id", c.GetNodeId()); err != nil {
		return nil, err
	}
	row := proto.CloneOf(t.system)
	row.Incarnation = c.GetIncarnation()
	if row.GetVersion() >= versionOfGC {
		if n := len(c.GetLife()); n > maxName {
			return nil, tooLarge(metav1.Noun_NOUN_CLUSTER, "life: got %d bytes, at most %d are accepted", n, maxName)
		}
		row.Life = c.GetLife() // also when empty: the one before is over
	}
	t.putSystem(row)
	t.losePulls()
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RECOVER_CLUSTER, Subject: c.GetNodeId()})
	return nil, nil
}

// understood refuses the entry of a node that would stop at what the cluster
// logs already. Version 1 did not ask.
func (t cluster) understood(n *metav1.Node) error {
	now := t.system.GetVersion()
	if now < versionOfRaises || understands(n, now) {
		return nil
	}
	return Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE, "node %s: supports the command versions %d to %d, and the cluster has %d",
		n.GetId(), n.GetMinVersion(), n.GetMaxVersion(), now)
}

// understands says whether a node can apply what a cluster of that version logs; an entry without versions says nothing.
func understands(n *metav1.Node, version uint32) bool {
	return n.GetMaxVersion() == 0 || n.GetMinVersion() <= version && version <= n.GetMaxVersion()
}
