package outdated

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// copyRevocations returns the revocations of copies that no operator has accepted (OUTDATED-9). It reads no store.
func (g *Guard) copyRevocations(own ownHistory) []*metav1.CopyRevocation {
	var heads []head
	for _, l := range g.cfg.Locations() {
		if c := g.publisherOf(l).copies.Load(); c != nil {
			heads = slices.AppendSeq(heads, maps.Values(c.heads))
		}
	}
	return own.copyRevocations(heads)
}

// copyRevocations merges the heads with the state's records. It returns the unaccepted revocations, latest first.
func (o ownHistory) copyRevocations(heads []head) []*metav1.CopyRevocation {
	last := map[string]*metav1.CopyRevocation{}
	for _, r := range o.system.GetCopyRevocations() {
		last[r.GetClusterId()] = r
	}
	for _, h := range heads {
		if h.Revoked > last[h.cluster].GetWallTime() && o.isCopy(h) && o.mayHaveServedClients(h) {
			last[h.cluster] = &metav1.CopyRevocation{ClusterId: h.cluster, WallTime: h.Revoked}
		}
	}
	all := slices.SortedFunc(maps.Values(last), func(a, b *metav1.CopyRevocation) int {
		return cmp.Or(cmp.Compare(b.GetWallTime(), a.GetWallTime()), cmp.Compare(a.GetClusterId(), b.GetClusterId()))
	})
	return slices.DeleteFunc(all[:min(len(all), meta.MaxCopyRevocations)], (*metav1.CopyRevocation).GetAccepted)
}

// isCopy reports whether a head belongs to a copy of this cluster, or of a cluster that has failed over to this one.
func (o ownHistory) isCopy(h head) bool {
	if meta.InLineage(o.system, h.cluster) {
		return false
	}
	if h.cluster == o.system.GetClusterId()+backup.GuestSuffix { // This cluster may be that guest, or continue it.
		return !strings.Contains(o.system.GetLife(), h.Life[strings.LastIndexByte(h.Life, '.')+1:])
	}
	_, isCopy := h.Restored[o.system.GetClusterId()]
	for _, source := range meta.RestoreSources(o.system) {
		if isCopy || !source.GetFailover() {
			break
		}
		if h.cluster == source.GetClusterId()+backup.GuestSuffix {
			return h.Incarnation > source.GetIncarnation()
		}
		_, isCopy = h.Restored[source.GetClusterId()]
	}
	return isCopy
}

// awaitsResume reports whether this cluster was restored or recovered, and not resumed.
func (o ownHistory) awaitsResume() bool {
	return o.system.GetRestored().GetPaused() || o.system.GetRecovered().GetPaused()
}

// isDrill returns the value for head.Drill.
func (o ownHistory) isDrill() bool { return o.backupsOff && o.awaitsResume() }

// mayHaveServedClients is false for a drill next to the running cluster.
func (o ownHistory) mayHaveServedClients(h head) bool {
	if !h.Drill {
		return true
	}
	if o.backupsOff { // If production has no backups either, the copy's configuration does not show a drill.
		return !o.isDrill()
	}
	inOutage := func(changed int64) bool {
		// Until its next entry, an idle cluster appears to be stopped.
		return changed < o.Last.Time && o.wasStoppedAt(changed, o.copyTime(h))
	}
	return inOutage(h.Revoked) || inOutage(h.Changed.Time) || slices.ContainsFunc(h.FirstRevoked, inOutage)
}

// recordOf returns the state's record of a copy's revocation at a wall time or later, or nil.
func (o ownHistory) recordOf(clusterID string, wall int64) *metav1.CopyRevocation {
	for _, r := range o.system.GetCopyRevocations() {
		if r.GetClusterId() == clusterID && r.GetWallTime() >= wall {
			return r
		}
	}
	return nil
}

// recordCopyRevocations puts new revocations into the replicated state, so that they outlast the heads and the store.
func (g *Guard) recordCopyRevocations(ctx context.Context) error {
	own, err := g.readHistory(ctx, meta.Read{Local: true})
	if err != nil || own.system.GetVersion() < versionOfTimelines {
		return err
	}
	unrecorded := slices.DeleteFunc(g.copyRevocations(own), func(r *metav1.CopyRevocation) bool {
		return own.recordOf(r.GetClusterId(), r.GetWallTime()) != nil
	})
	if len(unrecorded) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	record := &metav1.RecordCopyRevocations{Revocations: unrecorded}
	return g.proposeAsNode(ctx, &metav1.Command{Kind: &metav1.Command_RecordCopyRevocations{RecordCopyRevocations: record}})
}

// copyProblem returns an error if the cluster lacks a revocation of a copy. A pause or a conflict has its own advice, and comes first.
func (g *Guard) copyProblem(ctx context.Context) error {
	if s := g.state.Load(); !s.mayRun() || s.findings.Conflict != nil {
		return nil
	}
	own, err := g.readHistory(ctx, meta.Read{Local: true})
	if err != nil {
		return err
	}
	missing := g.copyRevocations(own)
	if len(missing) == 0 {
		return nil
	}
	err = fmt.Errorf("revoked credentials and permissions may work here, because this cluster lacks %s", describeCopyRevocations(missing))
	advice := "if the copy replaces this cluster, stop these nodes. Otherwise find the revocations in its audit log, stop it, " +
		"repeat them here unless they were only a test, " +
		"and run `pontoon cluster resume --discard-newer`. See deploy/docs/reference/cluster-copies.md#canceled-restores"
	if own.system.GetVersion() < versionOfTimelines {
		advice += ". That command works once the upgrade is finalized"
	}
	if own.awaitsResume() {
		advice = "in a drill, ignore this. Otherwise, resume the cluster first. Then, " + advice
	}
	return health.Advise(health.Identify(err, jobs.MissingRevocation, jobs.Cluster), advice)
}

func describeCopyRevocations(revocations []*metav1.CopyRevocation) string {
	var copies []string
	for _, r := range revocations {
		last := time.Unix(0, r.GetWallTime()).UTC().Format(time.RFC3339)
		copies = append(copies, fmt.Sprintf("%.64s, last at %s", r.GetClusterId(), last))
	}
	return "the revocations of a restored or recovered copy (" + strings.Join(copies, "; ") + ")"
}
