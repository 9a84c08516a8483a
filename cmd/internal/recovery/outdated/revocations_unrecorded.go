package outdated

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Below command version 12, the state records no revocations. The leader finds the commands that can revoke in its log instead.

// changesAccess is the entryTest for head.PossiblyRevoked.
func changesAccess(e meta.LogEntry) (wall int64, isChange bool) {
	var entry metav1.Entry
	if proto.Unmarshal(e.Data, &entry) != nil {
		return 0, false
	}
	return entry.GetWallTime(), slices.ContainsFunc(entry.GetCommands(), canRevoke)
}

// canRevoke covers the commands up to version 11, so new commands need no entry.
func canRevoke(c *metav1.Command) bool {
	switch c.GetKind().(type) {
	case *metav1.Command_ApplyPolicy, *metav1.Command_ChangeObjects, *metav1.Command_HandOver, *metav1.Command_RevokeJoinToken,
		*metav1.Command_RevokeSecret, *metav1.Command_DisableSubject,
		*metav1.Command_UpdateUser, *metav1.Command_DeleteUser, *metav1.Command_RedeemLink, *metav1.Command_ChangeCredentials,
		*metav1.Command_UpdateProject, *metav1.Command_DeleteProject, *metav1.Command_SetProjectMember, *metav1.Command_SetProjectRobot,
		*metav1.Command_SetVerdictPolicy, *metav1.Command_SetProjectPolicy, *metav1.Command_SetRevocation, *metav1.Command_SetExemption,
		*metav1.Command_StartRename, *metav1.Command_ContinueRename, *metav1.Command_RemoveRoles, *metav1.Command_ImportCredentials:
		return true
	case *metav1.Command_IssueSecret: // A login issues a secret too.
		return c.GetIssueSecret().GetRevokeOthers() || c.GetIssueSecret().GetOthersExpire() != 0
	case *metav1.Command_ForgetAccount: // With Seen, a job deletes an account that is already suspended.
		return c.GetForgetAccount().GetSeen() == 0
	}
	return c.GetNoteAccount().GetAccount().GetAbsent()
}

// lastUnrecorded returns the index up to which the state may not have recorded revocations.
func (o ownHistory) lastUnrecorded() uint64 {
	if len(o.Timelines) > 0 {
		return o.Timelines[0].Index
	}
	return o.Last.Index
}

// missingAccessChange returns the wall time of the last change of access that a state below command version 12 lacks, or 0.
func (o ownHistory) missingAccessChange(heads map[string]head) (last int64) {
	if len(o.Timelines) > 0 || o.system.GetVersion() >= versionOfTimelines {
		return 0
	}
	for _, h := range heads {
		change := backup.Position{Index: h.PossiblyRevoked.Index, WallTime: h.PossiblyRevoked.Time}
		isMissing := change.Index > o.Last.Index && change.WallTime > o.Last.Time
		hasRevoked := h.Revoked > o.Last.Time // An earlier one is that of a finalized clone.
		if o.log != nil {                     // A cluster that was reverted has written other entries since.
			isMissing, hasRevoked = o.lacks(change), h.Revoked != 0
		}
		switch {
		case h.Incarnation < o.system.GetIncarnation():
		case isMissing, hasRevoked, h.cluster != o.system.GetClusterId():
			last = max(last, change.WallTime, h.Revoked)
		}
	}
	return last
}

// MissingFromBackup returns the wall time of the last revocation that a backup lacks, or 0. Below command version 12, every change of
// access counts. Unlike in MissingRevocation, other changes do not.
func (p Progress) MissingFromBackup(l *backup.Loaded) int64 {
	own := ownHistory{system: l.System, revoked: l.Revoked}
	own.Last = succession.Moment{Index: l.Index, Time: l.WallTime}
	return max(own.missingRevocation(p.heads), own.missingAccessChange(p.heads))
}

// StandbyNotices is like RevocationWarnings, for a standby that is following a cluster.
func StandbyNotices(system *metav1.System) []string {
	if system.GetVersion() >= versionOfTimelines {
		return nil
	}
	return []string{"the primary site's upgrade is not finalized, so this standby may not detect that it lacks a revocation: " +
		"until then, check here that each revocation has arrived"}
}

// RevocationWarnings returns a warning if a leader of an earlier release, which writes no heads, may have continued a state.
func RevocationWarnings(system *metav1.System) []string {
	if system.GetVersion() >= versionOfTimelines {
		return nil
	}
	return []string{"the upgrade is not finalized, so lost revocations may go undetected: repeat recent revocations before clients connect"}
}
