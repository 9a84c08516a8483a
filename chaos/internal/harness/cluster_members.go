package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// SettleTimeout limits how long a cluster may take to become healthy after a change. A new node needs ten seconds to
// become a voter.
const SettleTimeout = 2 * time.Minute

// Membership is the output of "pontoon cluster members -o json".
type Membership struct {
	Cluster struct {
		Leader           string `json:"leader"`
		Voters           int    `json:"voters"`
		FailureTolerance int    `json:"failureTolerance"`
	} `json:"cluster"`
	Members []Member `json:"members"`
}

// Member is one node in a Membership.
type Member struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	Voter     bool   `json:"voter"`
	Reachable bool   `json:"reachable"`
}

// Members returns the membership as the node sees it.
func (n *Node) Members() (Membership, error) {
	var m Membership
	out, err := n.CLI("cluster", "members", "--output", "json")
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal([]byte(out), &m); err != nil {
		return m, fmt.Errorf("decode members of %s: %w: %s", n.Name, err, out)
	}
	return m, nil
}

// NamesByID returns the names of the running nodes by node ID.
func (d *Cluster) NamesByID() (map[string]string, error) {
	ids := map[string]string{}
	for _, n := range d.Nodes {
		s, err := n.State()
		if err != nil {
			return nil, err
		}
		ids[s.Node] = n.Name
	}
	return ids, nil
}

// ExpectedVoters returns the number of voters in a cluster of the given size: at most the configured number, and odd if
// there are more than two.
func (d *Cluster) ExpectedVoters(nodes int) int {
	limit := 5
	for _, line := range d.Options.ClusterYAML {
		if _, err := fmt.Sscanf(line, "voters: %d", &limit); err == nil {
			break
		}
	}
	voters := min(nodes, limit)
	if voters > 2 && voters%2 == 0 {
		voters--
	}
	return voters
}

// checkHealthy returns nil if every node lists exactly the running nodes as members, all are reachable, and the number of
// voters and the failure tolerance are as expected.
func (d *Cluster) checkHealthy() error {
	running, err := d.NamesByID()
	if err != nil {
		return err
	}
	voters := d.ExpectedVoters(len(d.Nodes))
	for _, n := range d.Nodes {
		m, err := n.Members()
		if err != nil {
			return err
		}
		listed := map[string]string{}
		for _, account := range m.Members {
			listed[account.ID] = account.Name
			if !account.Reachable {
				return fmt.Errorf("%s says that %s (%s) does not answer", n.Name, account.Name, account.ID)
			}
		}
		if !maps.Equal(listed, running) {
			return fmt.Errorf("%s lists the members %v, running are %v", n.Name, listed, running)
		}
		if m.Cluster.Voters != voters || m.Cluster.FailureTolerance != (voters-1)/2 {
			return fmt.Errorf("%s says that %d vote and %d more may fail; with %d nodes it should be %d and %d", n.Name,
				m.Cluster.Voters, m.Cluster.FailureTolerance, len(d.Nodes), voters, (voters-1)/2)
		}
	}
	return nil
}

// WaitHealthy waits until every node lists exactly the running nodes as reachable members, with the expected voters.
func (d *Cluster) WaitHealthy(within time.Duration) {
	d.T.Helper()
	Eventually(d.T, within, "the cluster to be healthy", func() error {
		err := d.checkHealthy()
		if err != nil {
			time.Sleep(100 * time.Millisecond) // each check starts a process per node
		}
		return err
	})
}

// ExpectNoStalePeers waits until the peers file of every node lists the running nodes and no others.
func (d *Cluster) ExpectNoStalePeers() {
	d.T.Helper()
	Eventually(d.T, 30*time.Second, "every node to have forgotten those that are gone", func() error {
		running, err := d.NamesByID()
		if err != nil {
			return err
		}
		for _, n := range d.Nodes {
			content, err := os.ReadFile(filepath.Join(d.DataDir, n.Name, "peers.json"))
			if err != nil {
				return err
			}
			var peers map[string]any
			if err := json.Unmarshal(content, &peers); err != nil {
				return err
			}
			if len(peers) < len(d.Nodes)-1 {
				return fmt.Errorf("%s remembers only %d peers: %s", n.Name, len(peers), content)
			}
			for id := range peers {
				if running[id] == "" {
					return fmt.Errorf("%s remembers the address of %s, which does not run", n.Name, id)
				}
			}
		}
		return nil
	})
}

// NewHost returns a node with addresses and a free slot. It does not run, and is not in Nodes.
func (d *Cluster) NewHost() *Node {
	d.T.Helper()
	slot := 0
	for slices.ContainsFunc(d.Nodes, func(n *Node) bool { return n.Slot == slot }) {
		slot++
	}
	n := d.newNode(slot)
	n.AssignAddrs()
	return n
}

// Join starts a node with an empty disk in a free slot and waits until it is ready.
func (d *Cluster) Join() *Node {
	d.T.Helper()
	n := d.NewHost()
	d.Nodes = append(d.Nodes, n)
	d.Restart(n)
	return n
}

// Leave removes a node with "pontoon cluster leave" and wipes its disk.
func (d *Cluster) Leave(n *Node) {
	d.T.Helper()
	n.Proc.AllowExit()
	if _, err := n.CLI("cluster", "leave", "--yes"); err != nil {
		d.T.Error(err)
	}
	d.finishLeave(n)
}

// LeaveTogether runs "pontoon cluster leave" on the nodes at once. A node whose command fails must keep running.
func (d *Cluster) LeaveTogether(nodes []*Node) {
	d.T.Helper()
	errs := make([]error, len(nodes))
	var group sync.WaitGroup
	for i, n := range nodes {
		n.Proc.AllowExit()
		group.Go(func() { _, errs[i] = n.CLI("cluster", "leave", "--yes") })
	}
	group.Wait()
	for i, n := range nodes {
		if errs[i] == nil {
			d.finishLeave(n)
		} else if n.Ready() != nil || !n.Proc.forbidExit() {
			d.T.Fatalf("%s stopped serving although it did not leave: %v", n.Name, errs[i])
		}
	}
}

// finishLeave waits for the exit of a node that has left, and discards it.
func (d *Cluster) finishLeave(n *Node) {
	d.T.Helper()
	if err := n.Proc.WaitExit(time.Minute); err != nil {
		d.T.Errorf("%v; the end of its log:\n%s", n.Proc.RecordBadExit("left and ended with %v", err), Tail(filepath.Join(n.LogDir, n.Name+".log"), 10))
	}
	d.Discard(n)
}

// Discard wipes a node that has exited, and frees its slot. It does not change the cluster's membership.
func (d *Cluster) Discard(n *Node) {
	d.T.Helper()
	d.Wipe(n)
	d.Nodes = d.Others(n)
	if d.DynamicBalancer != nil {
		d.DynamicBalancer.disable(n.Slot)
	}
}

// Wipe erases a node's data.
func (d *Cluster) Wipe(n *Node) {
	d.T.Helper()
	wipe := func() error { return os.RemoveAll(filepath.Join(d.DataDir, n.Name)) }
	if n.Volume != nil {
		wipe = n.Volume.format
	}
	if err := wipe(); err != nil {
		d.T.Error(err)
	}
}

// Stop shuts a node down with SIGTERM.
func (d *Cluster) Stop(n *Node) {
	d.T.Helper()
	if err := n.Proc.Terminate(90 * time.Second); err != nil {
		d.T.Error(n.Proc.RecordBadExit("was asked to stop and ended with %v", err))
	}
}

// Restart starts a node that has exited, with the current addresses of the others, and waits until it is ready.
func (d *Cluster) Restart(n *Node) {
	d.T.Helper()
	d.WriteConfig(n)
	n.Start()
	n.WaitReady()
	if d.DynamicBalancer != nil {
		d.DynamicBalancer.Enable(n.Slot, n.Addr)
	}
}

// Revive starts a node that has exited, with its old configuration, and waits until all nodes vote.
func (d *Cluster) Revive(n *Node) {
	d.T.Helper()
	n.Start()
	n.WaitReady()
	d.WaitVoters()
}

// ReplaceDisk kills a node, wipes its disk and starts it with the binary under test. It returns as soon as /readyz
// succeeds, like a tool that rebuilds hosts one at a time.
func (d *Cluster) ReplaceDisk(n *Node) {
	d.T.Helper()
	n.Proc.Kill()
	d.Wipe(n)
	d.WriteConfig(n)
	n.Binary = ""
	n.Start()
	Eventually(d.T, SettleTimeout, n.Name+" to be ready on an empty disk", n.Ready)
}

// RestartLeader kills the leader, restarts it once another node leads, and returns the new leader.
func (d *Cluster) RestartLeader() *Node {
	d.T.Helper()
	lost := d.Leader(time.Minute)
	lost.Proc.Kill()
	next := d.Leader(time.Minute)
	d.Restart(lost)
	d.WaitVoters()
	return next
}

// RollingRestart restarts the nodes one at a time, the leader last, and calls wait after each.
func (d *Cluster) RollingRestart(wait func(*Node)) {
	d.T.Helper()
	leader := d.Leader(20 * time.Second)
	for _, n := range append(d.Others(leader), leader) {
		began := time.Now()
		d.Stop(n)
		n.Start()
		n.WaitReady()
		wait(n)
		d.T.Logf("%s (leader %v) was restarted within %v", n.Name, n == leader, time.Since(began).Round(time.Millisecond))
	}
}

// WaitBalanced waits until the node has served a pull, which shows that the balancer uses it again.
func (d *Cluster) WaitBalanced(n *Node) {
	d.T.Helper()
	Eventually(d.T, 20*time.Second, "the balancer to deal requests to "+n.Name, func() error {
		served, err := n.Metric("registry_pulls_total")
		if err == nil && served == 0 {
			err = fmt.Errorf("no pull yet")
		}
		return err
	})
}

// MustTransferLeadership is TransferLeadership, but reports an error as a test failure.
func (d *Cluster) MustTransferLeadership(by, to *Node) {
	d.T.Helper()
	if err := d.TransferLeadership(by, to); err != nil {
		d.T.Error(err)
	}
}

// errWrongLeader means that a leadership transfer reported success although the wrong node leads.
var errWrongLeader = errors.New("leadership went astray")

// TransferLeadership runs "pontoon cluster transfer" on the node by. If to is the leader or not a voter, the leader
// chooses its successor.
func (d *Cluster) TransferLeadership(by, to *Node) (err error) {
	d.T.Helper()
	for tries := 1; tries <= TransferTries; tries++ {
		if err = d.transferOnce(by, to); err == nil || errors.Is(err, errWrongLeader) {
			return err
		}
	}
	return err
}

// TransferTries is the number of attempts. A transfer to a briefly lagging follower may time out, and the leader then
// stays.
const TransferTries = 3

func (d *Cluster) transferOnce(by, to *Node) error {
	d.T.Helper()
	leader := d.Leader(30 * time.Second)
	args := []string{"cluster", "transfer"}
	m, err := leader.Members()
	if err != nil {
		return err
	}
	if to != leader && slices.ContainsFunc(m.Members, func(account Member) bool { return account.Name == to.Name && account.Voter }) {
		args = append(args, to.Name)
	}
	began := time.Now()
	_, err = by.CLI(args...)
	if now := d.Leader(30 * time.Second); err == nil && (now == leader || len(args) == 3 && now != to) {
		err = fmt.Errorf("%v: %s led, then %s", args, leader.Name, now.Name)
		if !Stalls.ExcusesElection(d.T, began, err) {
			err = fmt.Errorf("%w: %w", errWrongLeader, err)
		}
	}
	return err
}
