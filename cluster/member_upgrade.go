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

// upgrade raises the cluster's command version once all members support it, and keeps newer commands out of the log
// (META-7).
type upgrade struct {
	id     string
	cfg    *Config
	log    *slog.Logger
	raft   *raftHandle
	roster *roster
	term   *leaderTerm
	ledger meta.Ledger
	state  *meta.State
}

const (
	upgradeInterval = 5 * time.Second
	// upgradeAfter is how long all members must support a newer version before the cluster adopts it. A failed rolling
	// upgrade can be rolled back during this time.
	upgradeAfter = time.Minute
)

// permit validates a command on the leader before it is appended. It rejects commands that are newer than the cluster's
// version (META-7).
//
// It also rejects the origin registration of a removed node (META-5). Origins are deleted with their node, so a
// registration that arrives later, for example after a partition, would remain forever. A registration that is accepted
// before the removal commits, but follows it in the log, does remain: an unused row of a few hundred bytes.
func (u *upgrade) permit(c *metav1.Command) error {
	if o := c.GetRegisterOrigin(); o != nil && u.roster.isRemoved(o.GetNodeId()) {
		return refusal.Unavailable("node %s is not a member", o.GetNodeId())
	}
	needed := meta.NeededVersion(c)
	if needed <= OldestVersion && c.GetRaiseVersion() == nil {
		return nil // the common case, which needs no state access
	}
	if have := u.roster.version(); needed > have && have > 0 {
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CLUSTER,
			"this operation requires command version %d, the cluster has %d: upgrade all nodes%s",
			needed, have, finalizeHint(u.cfg.ManualUpgrade))
	}
	common, behind := u.commonVersion()
	if next := c.GetRaiseVersion().GetVersion(); next > common {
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

// commonVersion returns the newest command version that all members support according to the address book, and a
// description of the node that limits it.
func (u *upgrade) commonVersion() (version uint32, behind string) {
	book := map[string]*metav1.Node{}
	for _, m := range u.roster.nodes() {
		book[m.GetId()] = m
	}
	version = u.cfg.maxVersion
	behind = fmt.Sprintf("this release (node %s)", u.id)
	for _, s := range u.raft.configuration().Servers {
		m := book[string(s.ID)]
		if m.GetMaxVersion() < version {
			version = m.GetMaxVersion()
			behind = fmt.Sprintf("node %s (%s, release %q, up to %d)", s.ID, m.GetName(), m.GetRelease(), m.GetMaxVersion())
		}
	}
	return version, behind
}

// checkNode rejects a node that does not support the cluster's command version.
func (u *upgrade) checkNode(node *metav1.Node) error {
	if err := checkVersion(u.roster.version(), node.GetMinVersion(), node.GetMaxVersion()); err != nil {
		return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE,
			"node %s (release %q): %v", node.GetId(), node.GetRelease(), err)
	}
	return nil
}

// checkVersion returns an error, with advice, if the cluster's version is outside the range from oldest to newest.
func checkVersion(cluster, oldest, newest uint32) error {
	switch {
	case cluster > newest:
		return fmt.Errorf("the cluster has command version %d, this release supports %d to %d: "+
			"install the release that the other nodes run, or a newer one",
			cluster, oldest, newest)
	case cluster < oldest && cluster > 0:
		return fmt.Errorf("the cluster has command version %d, this release needs at least %d: "+
			"install an intermediate release on all nodes, "+
			"wait for the version to rise (`pontoon cluster finalize` if cluster.upgrade is manual), then install this release",
			cluster, oldest)
	}
	return nil
}

// run is the leader job that raises the cluster's version once all members have supported a newer one for upgradeAfter.
// It waits while check has a finding.
func (u *upgrade) run(ctx context.Context, _ Leadership) error {
	if u.cfg.ManualUpgrade {
		return nil
	}
	var since time.Time
	var goal uint32
	return every(ctx, u.cfg.scaleInterval(min(upgradeInterval, u.cfg.upgradeAfter)), func(ctx context.Context) error {
		common, _ := u.commonVersion()
		current := u.roster.version()
		if current == 0 || common <= current {
			goal = 0
			return nil
		}
		if goal != common {
			goal, since = common, time.Now()
		}
		if time.Since(since) < u.cfg.upgradeAfter {
			return nil
		}
		began := time.Now()
		findings, err := u.check(ctx)
		if err != nil || len(findings) > 0 {
			since = time.Now().Add(100 * time.Since(began)) // The check uses at most 1 % of a core.
			return err
		}
		return u.raise(ctx, current, common, job.Envelope("system:upgrade", ""))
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

// finalizeOnLeader implements Node.Finalize on the leader.
func (u *upgrade) finalizeOnLeader(ctx context.Context, by *metav1.Envelope) (*clusterv1.FinalizeResponse, error) {
	if u.term.opened.Load() == nil {
		return nil, refusal.Unavailable("node %s is not the leader, or was only just elected", u.id)
	}
	current := u.roster.version()
	common, _ := u.commonVersion()
	if common <= current {
		if err := u.checkFinalized(current); err != nil {
			return nil, err
		}
		return &clusterv1.FinalizeResponse{Before: current, Version: current}, nil
	}
	if err := u.raise(ctx, current, common, by); err != nil {
		return nil, err
	}
	return &clusterv1.FinalizeResponse{Before: current, Version: common}, nil
}

// checkFinalized returns an error if this node or another member supports a newer version than the one at which the cluster stays.
func (u *upgrade) checkFinalized(version uint32) error {
	newest := u.cfg.maxVersion
	for _, m := range u.roster.nodes() {
		newest = max(newest, m.GetMaxVersion())
	}
	if newest <= version {
		return nil
	}
	_, behind := u.commonVersion()
	return meta.Refuse(preconditionKind, metav1.Noun_NOUN_CLUSTER,
		"the command version stays at %d: %s does not support a newer one; upgrade it, or remove it if it is permanently gone",
		version, behind)
}
