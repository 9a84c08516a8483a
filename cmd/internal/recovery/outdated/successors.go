package outdated

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// minOutage is the time without log entries that shows more than a restart. An idle cluster writes an entry every minute.
const minOutage = 10 * time.Minute

// maxOverlap is how long a cluster may accept changes after a restore that replaces it. An older copy is for staging.
const maxOverlap = 24 * time.Hour

// restoreTimes returns the value for head.Restored.
func restoreTimes(system *metav1.System) map[string]int64 {
	times := map[string]int64{}
	for _, source := range meta.RestoreSources(system) {
		times[source.GetClusterId()] = source.GetRestoredWallTime()
	}
	return times
}

// addOtherClusters reads the heads of all clusters in a store, because a successor writes them under its own ID.
func (f *finding) addOtherClusters(ctx context.Context, archive blobs.Archive, own ownHistory, before finding) {
	var r records
	if r.readHeads(ctx, archive, "", *f) != nil { // The error must not prevent the pause.
		f.missingRevocation = max(f.missingRevocation, before.missingRevocation)
		f.othersUnread = true
	}
	maps.DeleteFunc(r.heads, func(_ string, h head) bool {
		// Its own heads have been compared, and a predecessor was replaced on purpose.
		hasTakenOver := f.Successor.Cause.IsTakeover() && !h.Tentative && !h.isGuest() && !meta.InLineage(own.system, h.cluster)
		return !hasTakenOver && !own.missedRevocationOf(h)
	})
	f.missingRevocation = max(f.missingRevocation, own.missingRevocation(r.heads), own.missingAccessChange(r.heads))
	if f.Successor.Cause != "" {
		return
	}
	for _, h := range r.heads {
		f.addIncarnation(own, backup.Position{Incarnation: h.Incarnation}) // Resuming passes it, which ends the finding.
		f.Successor.Cause = succession.Canceled
	}
}

// missedRevocationOf reports whether a copy has revoked access in place of this cluster (OUTDATED-8).
func (o ownHistory) missedRevocationOf(h head) bool {
	copied := o.copyTime(h)
	isDismissed := h.Incarnation <= o.system.GetIncarnation() || o.recordOf(h.cluster, h.Revoked).GetAccepted()
	if copied == 0 || h.Drill || isDismissed {
		return false
	}
	missed := func(revoked int64) bool {
		since, _ := o.outageAt(revoked)
		lastUsed := min(since, o.Changed.Time) // A change after the outage must not hide the revocation.
		return o.wasStoppedAt(revoked, copied) && lastUsed <= copied+int64(maxOverlap)
	}
	return missed(h.Revoked) || slices.ContainsFunc(h.FirstRevoked, missed)
}

// copyTime returns the wall time at which the writer of a head was restored or recovered from this cluster, or 0.
func (o ownHistory) copyTime(h head) int64 {
	if h.cluster == o.system.GetClusterId()+backup.GuestSuffix {
		return meta.LifeWallTime(h.Life)
	}
	return h.Restored[o.system.GetClusterId()]
}

// wasStoppedAt reports whether a change of a copy falls into an outage that was long, or that began before the copy was made.
func (o ownHistory) wasStoppedAt(changed, copied int64) bool {
	since, until := o.outageAt(changed)
	return changed > max(since, copied) && (since < copied || until-since > int64(minOutage))
}

// outageAt returns the period without a leader around a wall time. If there was a leader, since is not before that time.
// An outage is assumed after the last entry, because examine confirms a finding with a new entry.
func (o ownHistory) outageAt(at int64) (since, until int64) {
	for _, t := range o.Timelines {
		if t.Previous < at && at < t.Time {
			return t.Previous, t.Time
		}
	}
	return o.Last.Time, at
}
