package outdated

import (
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// revocationSuffix follows the cause of a pause that a missing revocation has expired. It is stored, so it must not change.
const revocationSuffix = " (this state lacks a revocation)"

// missingRevocation returns the wall time of the last revocation that the heads show and the history lacks, or 0. Everything that
// serves or continues a state that may be old uses it: a running cluster, a restore, a recovery and a failover.
func (o ownHistory) missingRevocation(heads map[string]head) (last int64) {
	for _, h := range heads {
		if o.lacksRevocation(h) {
			last = max(last, h.Revoked)
		}
	}
	return last
}

func (o ownHistory) lacksRevocation(h head) bool {
	switch {
	case h.cluster != o.system.GetClusterId():
		return h.Revoked != 0 // A restore resets head.Revoked, so the successor has made this revocation.
	case h.Incarnation < o.system.GetIncarnation() || h.Revoked == o.revoked:
		return false
	}
	// A later revocation in this history must not hide that of a different history.
	return h.Revoked > o.revoked || o.DivergedBefore(h.History, h.Revoked)
}

// firstMissing returns the wall time of the first known revocation of a head after the histories diverged.
func (o ownHistory) firstMissing(h head) int64 {
	for _, wall := range h.FirstRevoked {
		if !slices.Contains(o.firstRevoked, wall) && o.DivergedBefore(h.History, wall) {
			return wall
		}
	}
	return h.Revoked
}

// AwaitedRevocation is like MissingFromBackup, for the state of a standby. It ignores the revocations of clones.
func (p Progress) AwaitedRevocation(v *meta.View) (int64, error) {
	own, err := historyOf(v)
	if err != nil {
		return 0, err
	}
	return own.awaitedRevocation(p.heads), nil
}

func (o ownHistory) awaitedRevocation(heads map[string]head) (last int64) {
	ahead := slices.DeleteFunc(slices.Collect(maps.Values(heads)), func(h head) bool {
		return h.cluster == o.system.GetClusterId() && !o.YieldsTo(h.History, h.Revoked)
	})
	for _, h := range ahead {
		// If the state precedes the start of a clone, only the original's head shows that.
		disputes := func(other head) bool { return other.SharesTimeline(h.History) && !other.YieldsTo(h.History, h.Revoked) }
		if o.lacksRevocation(h) && !slices.ContainsFunc(ahead, disputes) {
			last = max(last, h.Revoked)
		}
	}
	return max(last, o.missingAccessChange(heads))
}

// MissingRevocation returns two wall times, each 0 if there is none. known is the last revocation that a state lacks. possible is the
// last change after its end, if the cluster did not yet record which changes are revocations. revoked is the state's last revocation.
func (p Progress) MissingRevocation(system *metav1.System, end backup.Position, revoked int64) (known, possible int64) {
	known = ownHistory{system: system, revoked: revoked}.missingRevocation(p.heads)
	// The unapplied log of a stopped node may have finalized the upgrade.
	isRecorded := system.GetVersion() >= versionOfTimelines || (len(p.Timelines) > 0 && p.Timelines[0].Index <= end.Index)
	if isRecorded || !p.hasChangesAfter(end) {
		return known, 0
	}
	return known, p.Changed.Time
}

// IsRevocation reports whether a head shows a revocation with exactly this wall time.
func (p Progress) IsRevocation(wall int64) bool {
	for _, h := range p.heads {
		if h.Revoked == wall {
			return true
		}
	}
	return false
}

// missingRevocation returns the highest value of all findings.
func (fs *findings) missingRevocation() (last int64) {
	for _, f := range fs.all {
		last = max(last, f.missingRevocation)
	}
	return last
}

// describeRevocation returns the sentence that a cluster with a conflict adds to its problem while it serves clients.
func (fs *findings) describeRevocation() string {
	last := fs.missingRevocation()
	if last == 0 {
		return ""
	}
	return ". It lacks the other's changes of access since they diverged, the last at " + time.Unix(0, last).UTC().Format(time.RFC3339) +
		", so revoked credentials work here until you repeat all of them"
}
