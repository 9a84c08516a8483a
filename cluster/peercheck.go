package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// ErrOtherCluster stops a node whose join addresses serve another cluster.
var ErrOtherCluster = errors.New("the nodes in cluster.join serve another cluster")

// errNewerThanCluster stops a node without rejecting its data directory.
var errNewerThanCluster = errors.New("the running cluster is outdated, and this data directory may have newer data")

const (
	// restoreWarningInterval is how often a node logs that it cannot use its provisional restore yet.
	restoreWarningInterval = 10 * time.Second
	// comparisonTimeout limits the wait for the peers' first comparison with the stores.
	comparisonTimeout = time.Minute
	// recheckPause is the minimum time between two requests that reports have triggered, because each request is a report too.
	recheckPause = time.Second
	// saveProgressInterval is how often the members' progress is saved, in addition to the shutdown.
	saveProgressInterval = time.Minute
)

// peerCheck stops a node whose data directory is an outdated copy, or belongs to another cluster than its join addresses
// (CLUSTER-5). It collects reports and stores the decisions. The rules are the methods of localNode.
type peerCheck struct {
	cfg        *Config
	log        *slog.Logger
	dir        *directory
	roster     *roster
	peers      *peers
	reporter   *reporter
	membership *membership
	// gossip is nil if it is not configured.
	gossip *gossip.Gossip
	// boots includes this start.
	boots     bootHistory
	addresses func() (node, gossip string)

	// asked is when watch last asked the join addresses, and loggedTwin is the boot ID of the last copy that it logged.
	asked      time.Time
	loggedTwin string
}

// self returns the current facts about this node. Call it after receiving the reports that it is compared with.
func (c *peerCheck) self() localNode {
	self := localNode{peerReport: c.reporter.report(), boots: c.boots, changed: c.reporter.changed}
	row, _ := c.roster.node(self.ID) // A node without a row has not been registered at this address.
	self.moved = row.GetAddress() != self.Address
	initial := c.reporter.initial
	if _, member := suffrageOf(initial.configuration, self.ID); member {
		self.memberIndex = initial.configIndex
	}
	return self
}

// checkAtStart asks the join addresses and the last known members, and records the start unless a report forbids it. It runs
// before Raft starts, because an outdated copy could vote twice or for a leader that lacks acknowledged entries.
func (c *peerCheck) checkAtStart(ctx context.Context) error {
	joined, all, err := c.collectReports(ctx)
	if err != nil {
		return err
	}
	if err := c.checkDirectory(all); err != nil {
		return err
	}
	if err := c.electRestore(ctx, joined); err != nil {
		return err
	}
	if err := c.checkCluster(ctx, joined); err != nil {
		return err
	}
	if slices.ContainsFunc(joined, func(p peerReport) bool { return p.ClusterID != "" }) {
		if err := c.dir.clearFirstNode(); err != nil { // The file may be part of a machine image.
			return err
		}
	}
	return c.recordStart()
}

// collectReports returns the reports from the join addresses, and all reports. It asks again while one awaits a comparison.
func (c *peerCheck) collectReports(ctx context.Context) (joined, all []peerReport, err error) {
	for began := time.Now(); time.Since(began) < comparisonTimeout; pace.Sleep(ctx, recheckPause) {
		var members, twins []peerReport
		var wg sync.WaitGroup
		wg.Go(func() { joined = c.ask(ctx, c.cfg.Join) })
		wg.Go(func() { members = c.ask(ctx, c.memberAddresses()) })
		wg.Go(func() { twins = c.askPreviousAddresses(ctx) })
		wg.Wait()
		all = slices.Concat(twins, joined, members)
		if ctx.Err() != nil || !slices.ContainsFunc(all, c.self().awaitsComparison) {
			return joined, all, ctx.Err()
		}
	}
	isDisputed := func(p peerReport) bool { return c.self().awaitsComparison(p) && c.self().rejection(p) != "" }
	if slices.ContainsFunc(all, isDisputed) {
		return nil, nil, errors.New("either this data directory or the running cluster is an old copy, and the running nodes " +
			"have not confirmed their state with the stores: see `pontoon status` there, and then start this node again")
	}
	return joined, all, nil
}

func (c *peerCheck) recordStart() error {
	if err := c.dir.saveBoots(c.boots); err != nil {
		return err
	}
	ident, err := c.dir.updateIdentity(func(i *identity) bool {
		changed := i.Provisional || i.YieldedTo != ""
		i.Provisional, i.Source, i.YieldedTo = false, nil, ""
		return changed
	})
	if err != nil {
		return err
	}
	c.reporter.markStarted()
	node, gossip := c.addresses()
	return c.dir.saveAddresses(map[string]address{ident.NodeID: {Node: node, Gossip: gossip}})
}

// watch applies the same rules to the nodes that were unreachable at the start.
func (c *peerCheck) watch(ctx context.Context) error {
	if c.gossip == nil {
		return nil
	}
	save := time.NewTicker(saveProgressInterval)
	defer save.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			c.saveProgress()
			return nil
		case <-save.C:
			c.saveProgress()
		case at := <-c.gossip.Twins():
			err = c.checkDirectory(c.askTwin(ctx, at))
		case report := <-c.reporter.received:
			err = c.checkReceived(ctx, report)
		}
		if err != nil {
			return err
		}
	}
}

func (c *peerCheck) saveProgress() {
	progress := map[string]uint64{}
	for _, m := range c.reporter.report().Members {
		progress[m.Boot] = max(m.Applied, m.Saved)
	}
	if err := c.dir.saveProgress(progress); err != nil {
		c.log.Debug("failed to save the progress of the members", "error", err)
	}
}

// checkReceived checks a report from any node in the gossip pool. Another cluster is ignored unless it is at a join address.
func (c *peerCheck) checkReceived(ctx context.Context, report peerReport) error {
	if err := c.checkDirectory([]peerReport{report}); err != nil {
		return err
	}
	ownCluster := c.dir.currentIdentity().ClusterID
	if report.ClusterID == ownCluster || ownCluster == "" || !report.Serving || time.Since(c.asked) < recheckPause {
		return nil
	}
	joined := c.ask(ctx, c.cfg.Join)
	c.asked = time.Now()
	if ctx.Err() != nil {
		return nil // The responses are incomplete.
	}
	return c.checkCluster(ctx, joined)
}

// checkDirectory rejects the data directory permanently if a report shows that it is outdated.
func (c *peerCheck) checkDirectory(reports []peerReport) error {
	self := c.self()
	for _, p := range reports {
		if self.awaitsComparison(p) {
			continue
		}
		if self.mayBeNewerThan(p) {
			if self.Confirmed {
				continue
			}
			return fmt.Errorf("%w: stop the node at %s and all other nodes of that cluster, and then start this node. "+
				"If too few nodes remain for a quorum, see `pontoon cluster recover --help`", errNewerThanCluster, p.Address)
		}
		if how := self.rejection(p); how != "" {
			c.reporter.rejected.Store(true)
			return errors.Join(c.membership.recordDeparture(how), c.dir.checkUsable())
		}
		c.reporter.recordProgress(p)
		if p.ID == self.ID && p.Boot != c.loggedTwin {
			c.loggedTwin = p.Boot
			c.log.Error("another node runs on a copy of this node's data directory and should exit by itself; "+
				"if it does not, stop it, empty its directory and let it join as a new node", "address", p.Address)
		}
	}
	return nil
}

// electRestore returns errJoinInstead if this node has a provisional restore that it must not use. Like a bootstrap, it waits
// for the other hosts until ctx ends.
func (c *peerCheck) electRestore(ctx context.Context, joined []peerReport) error {
	if !c.dir.currentIdentity().Provisional {
		return nil
	}
	for logged := time.Now(); ctx.Err() == nil; joined = c.ask(ctx, c.cfg.Join) {
		hosts := c.cfg.countHosts(ctx)
		switch c.self().chooseRestore(joined, hosts) {
		case useRestore:
			return c.checkRestoreSource(ctx)
		case joinInstead:
			return errJoinInstead
		case askAgain:
			pace.Sleep(ctx, bootstrapInterval)
		}
		if time.Since(logged) > restoreWarningInterval {
			logged = time.Now()
			c.log.Warn("waiting for a member or a majority of the hosts in cluster.join; if they are lost, "+
				"empty the data directory and run `pontoon backup restore latest`", "hosts", hosts, "responding", len(joined)+1)
		}
	}
	return fmt.Errorf("wait for the hosts in cluster.join: %w", ctx.Err())
}

// checkCluster stops this node if it must yield to another cluster. The decision is stored, because this node must not take
// over when the other cluster restarts.
func (c *peerCheck) checkCluster(ctx context.Context, joined []peerReport) error {
	self := c.self()
	oldest := self.oldestServing(joined)
	owner, err := c.storeOwner(ctx, self, joined)
	if err != nil {
		c.log.Warn("failed to read which of two clusters owns the store", "error", err)
		if oldest.Confirmed {
			return nil // Both clusters could yield if only one of them knows the owner. The next report repeats the check.
		}
	}
	rival, found := self.prevailingRival(joined, owner)
	// If only the clusters' ages decide, a node stays with the older members of the cluster that the operator has named.
	followsOldest := c.cfg.ClusterID == self.ClusterID && oldest.Serving && oldest.ID != self.ID
	stays := followsOldest && !self.Outdated && owner != rival.ClusterID
	if found && !stays {
		c.reporter.rejected.Store(true)
		_, err := c.dir.updateIdentity(func(i *identity) bool { i.YieldedTo = rival.ClusterID; return true })
		return errors.Join(yieldedError(self.ClusterID, rival.ClusterID), err)
	}
	earlier := c.dir.currentIdentity().YieldedTo
	chosen := c.cfg.ClusterID == self.ClusterID || len(c.cfg.Join) == 0 || oldest.Serving
	if earlier != "" && !chosen {
		return yieldedError(self.ClusterID, earlier)
	}
	return nil
}

// storeOwner returns the cluster that owns the store, if the reports name a second cluster.
func (c *peerCheck) storeOwner(ctx context.Context, self localNode, joined []peerReport) (string, error) {
	if c.cfg.Mark == nil || !slices.ContainsFunc(joined, self.isOfOtherCluster) {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	owner, _, err := c.cfg.Mark.Owner(ctx)
	return owner, err
}

func yieldedError(own, other string) error {
	return fmt.Errorf("%w: this node has found cluster %s there, but its data directory belongs to cluster %s. "+
		"To join the other cluster, move the contents of the data directory aside. "+
		"To serve this directory instead, stop all nodes of the other cluster, and set cluster.id to %s", ErrOtherCluster, other, own, own)
}

// memberAddresses returns the last known gossip addresses of the members, except those in Config.Join.
func (c *peerCheck) memberAddresses() []string {
	return slices.DeleteFunc(c.peers.joinList(), func(at string) bool { return slices.Contains(c.cfg.Join, at) })
}

// ask returns the reports of the other nodes at the gossip addresses.
func (c *peerCheck) ask(ctx context.Context, entries []string) []peerReport {
	if c.gossip == nil {
		return nil
	}
	responses := c.gossip.Ask(ctx, entries)
	reports := make([]peerReport, len(responses))
	var wg sync.WaitGroup
	for i, response := range responses {
		if json.Unmarshal(response.Report, &reports[i]) != nil {
			wg.Go(func() { reports[i], _ = c.describe(ctx, response.Peer.NodeAddr) })
		}
	}
	wg.Wait()
	return slices.DeleteFunc(reports, func(p peerReport) bool { return p.ID == "" || p.Boot == c.reporter.boot })
}

// askPreviousAddresses returns the reports of processes with this node's ID at the addresses that this node had before.
func (c *peerCheck) askPreviousAddresses(ctx context.Context) (twins []peerReport) {
	row, _ := c.roster.node(c.reporter.id) // Without the row, the saved address remains.
	for _, at := range slices.Compact([]string{c.dir.address(c.reporter.id).Node, row.GetAddress()}) {
		if at != c.reporter.address {
			twins = append(twins, c.askTwin(ctx, at)...)
		}
	}
	return twins
}

// askTwin returns the report of the process at a node address, if it is another process with this node's ID.
func (c *peerCheck) askTwin(ctx context.Context, at string) []peerReport {
	described, gossipAddress := c.describe(ctx, at)
	if described.ID != c.reporter.id || described.Boot == c.reporter.boot {
		return nil
	}
	if reports := c.ask(ctx, []string{gossipAddress}); len(reports) > 0 {
		return reports
	}
	// A twin that could send a report may have withheld it because it is stopping. It prevents a start only if it has a leader.
	sendsReports := bootNumber(described.Boot) != 0
	starting := c.reporter.report().Started == 0
	if !sendsReports || (starting && described.Serving) {
		return []peerReport{described}
	}
	return nil
}

// describe derives a report from the Describe RPC, for a node that has no gossip or whose release sends no reports. The report is
// zero if the node does not respond.
func (c *peerCheck) describe(ctx context.Context, at string) (report peerReport, gossipAddress string) {
	d, err := c.peers.describeAt(ctx, at)
	if err != nil {
		return peerReport{}, ""
	}
	hasLeader := d.GetLeaderId() != ""
	return peerReport{
		ID: d.GetNode().GetId(), Boot: d.GetNode().GetBootId(), Address: at, ClusterID: d.GetClusterId(), Incarnation: d.GetIncarnation(),
		Started: time.Now().UnixNano() - d.GetUptime(), Confirmed: hasLeader, Serving: hasLeader, Guest: d.GetGuest(),
		LastIndex: c.reporter.initial.lastIndex, // It is unknown, and must not decide between twins.
	}, d.GetNode().GetGossipAddress()
}
