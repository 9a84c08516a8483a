package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// upgrade raises the cluster's command version (META-7) once all members understand it, and keeps what is newer out of
// the log.
type upgrade struct {
	id     string
	cfg    *Config
	log    *slog.Logger
	raft   *handle
	roster *roster
	term   *leaderTerm
	ledger meta.Ledger
}

const (
	upgradeEvery = 5 * time.Second
	// upgradeAfter is for how long all members must have understood a newer version
	// before the cluster takes it: a rolling upgrade that goes wrong is seen sooner.
	upgradeAfter = time.Minute
)

// permit is the leader's door: no kind of command that is newer than the cluster (META-7), and no origin of a node
// that was removed: forgotten with the node, it would stay for ever where the node came back from a partition
// and sent what it had, before it heard that it is no member (META-5). One that was let in before the removal was
// committed, and comes after it in the log, stays: a row of some hundred bytes, which nothing uses.
func (u *upgrade) permit(c *metav1.Command) error {
	if o := c.GetRegisterOrigin(); o != nil && u.roster.expelled(o.GetNodeId()) {
		return refusal.Unavailable("node %s is not a member", o.GetNodeId())
	}
	needed := meta.NeededVersion(c)
	if needed <= OldestVersion && c.GetRaiseVersion() == nil {
		return nil // nearly all: without a look at the state
	}
	if have := u.roster.version(); needed > have && have > 0 {
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
			"this operation requires command version %d, the cluster has %d: upgrade all nodes%s", needed, have, finalizeHint(u.cfg.ManualUpgrade))
	}
	all, behind := u.byAll()
	if next := c.GetRaiseVersion().GetVersion(); next > all {
		return meta.Refuse(preconditionKind, metav1.Noun_NOUN_CLUSTER, "command version %d is not supported by %s", next, behind)
	}
	return nil
}

func finalizeHint(manual bool) string {
	if manual {
		return ", then run `pontoon cluster finalize`"
	}
	return ""
}

// byAll answers the newest command version that all members understand,
// by the address book, and who does not understand a newer one.
func (u *upgrade) byAll() (version uint32, behind string) {
	book := map[string]*metav1.Node{}
	for _, m := range u.roster.nodes() {
		book[m.GetId()] = m
	}
	version = u.cfg.newest
	behind = "this release"
	for _, s := range u.raft.configuration().Servers {
		m := book[string(s.ID)]
		if m.GetMaxVersion() < version {
			version, behind = m.GetMaxVersion(), fmt.Sprintf("node %s (%s, release %q, up to %d)", s.ID, m.GetName(), m.GetRelease(), m.GetMaxVersion())
		}
	}
	return version, behind
}

// by refuses a node that could not apply what the cluster logs, with what to do.
func (u *upgrade) by(node *metav1.Node) error {
	if err := understands(u.roster.version(), node.GetMinVersion(), node.GetMaxVersion()); err != nil {
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE, "node %s (release %q): %v", node.GetId(), node.GetRelease(), err)
	}
	return nil
}

// understands refuses a cluster that a release of these versions cannot go on from.
func understands(cluster, oldest, newest uint32) error {
	switch {
	case cluster > newest:
		return fmt.Errorf("the cluster has command version %d, this release supports %d to %d: install the release that the other nodes run, or a newer one",
			cluster, oldest, newest)
	case cluster < oldest && cluster > 0:
		return fmt.Errorf("the cluster has command version %d, this release needs at least %d: install an intermediate release on all nodes, wait for the "+
			"version to rise (`pontoon cluster finalize` if cluster.upgrade is manual), then install this release", cluster, oldest)
	}
	return nil
}

// run is the duty that raises the cluster's version once all members have understood it for a while.
func (u *upgrade) run(ctx context.Context, _ Leadership) error {
	if u.cfg.ManualUpgrade {
		return nil
	}
	var since time.Time
	var goal uint32
	return every(ctx, u.cfg.brisk(min(upgradeEvery, u.cfg.upgradeAfter)), func(ctx context.Context) error {
		all, _ := u.byAll()
		now := u.roster.version()
		if now == 0 || all <= now {
			goal = 0
			return nil
		}
		if goal != all {
			goal, since = all, time.Now()
		}
		if time.Since(since) < u.cfg.upgradeAfter {
			return nil
		}
		return u.raise(ctx, now, all, job.Envelope("system:upgrade", ""))
	})
}

func (u *upgrade) raise(ctx context.Context, before, version uint32, by *metav1.Envelope) error {
	_, err := u.ledger.Propose(ctx, &metav1.Command{Envelope: envelopeOf(by),
		Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: version}}})
	if err != nil {
		return fmt.Errorf("raise the command version to %d: %w", version, err)
	}
	u.log.Info("raised the cluster's command version: older releases can no longer join or be reinstalled",
		"from", before, "to", version, "by", by.GetActor().GetName())
	return nil
}

// here is Node.Finalize on the leader.
func (u *upgrade) here(ctx context.Context, by *metav1.Envelope) (*clusterv1.FinalizeResponse, error) {
	if u.term.opened.Load() == nil {
		return nil, refusal.Unavailable("node %s is not the leader, or was only just elected", u.id)
	}
	now := u.roster.version()
	all, behind := u.byAll()
	switch {
	case all < u.cfg.newest && all <= now:
		return nil, meta.Refuse(preconditionKind, metav1.Noun_NOUN_CLUSTER, "the command version stays at %d: %s does not support a newer one; upgrade it, "+
			"or remove it if it is permanently gone", now, behind)
	case all <= now:
		return &clusterv1.FinalizeResponse{Before: now, Version: now}, nil
	}
	if err := u.raise(ctx, now, all, by); err != nil {
		return nil, err
	}
	return &clusterv1.FinalizeResponse{Before: now, Version: all}, nil
}
