package churn

import (
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// expectDown announces that the victim is about to stop.
func (c *churn) expectDown(victim *harness.Node) {
	c.watch.Expect(c.current, c.tolerance(len(c.d.Nodes))-1, c.d.Others(victim))
}

// expectNoDrop announces a change that must not reduce the failure tolerance.
func (c *churn) expectNoDrop() {
	c.watch.Expect(c.current, c.tolerance(len(c.d.Nodes)), c.d.Nodes)
}

func (c *churn) join(*harness.Node) {
	c.expectNoDrop()
	c.d.Join()
}

// growTo starts new nodes at once, and waits until the cluster is healthy with the given number.
func (c *churn) growTo(nodes int) {
	c.expectNoDrop()
	before := len(c.d.Nodes)
	for len(c.d.Nodes) < nodes {
		host := c.d.NewHost()
		c.d.Nodes = append(c.d.Nodes, host)
		c.d.WriteConfig(host)
		host.Start()
	}
	for _, host := range c.d.Nodes[before:] {
		host.WaitReady()
		c.d.DynamicBalancer.Enable(host.Slot, host.Addr)
	}
	c.d.WaitHealthy(harness.SettleTimeout)
}

func (c *churn) leave(victim *harness.Node) {
	c.watch.Expect(c.current, c.tolerance(len(c.d.Nodes)-1), c.d.Others(victim))
	c.d.Leave(victim)
}

func (c *churn) kill(victim *harness.Node) {
	c.expectDown(victim)
	victim.Proc.Kill()
	time.Sleep(time.Duration(c.chance.IntN(3000)) * time.Millisecond) // the downtime is random
	c.d.Restart(victim)
}

// destroy kills a node and erases its disk.
func (c *churn) destroy(victim *harness.Node) {
	c.expectDown(victim)
	victim.Proc.Kill()
	c.d.Wipe(victim)
	c.d.DynamicBalancer.WaitDown(victim.Slot) // replacing a disk takes longer than the balancer's health check
}

func (c *churn) wipe(victim *harness.Node) {
	c.destroy(victim)
	c.d.Restart(victim)
}

func (c *churn) move(victim *harness.Node) {
	c.expectDown(victim)
	c.d.Stop(victim)
	victim.AssignAddrs()
	c.d.Restart(victim)
}

func (c *churn) transfer(to *harness.Node) {
	c.expectNoDrop()
	c.d.MustTransferLeadership(c.randomNode(), to)
}

// leaveTogether asks all nodes but one to leave. The leader must reject the last two.
func (c *churn) leaveTogether(stays *harness.Node) {
	c.watch.Expect(c.current, 1, []*harness.Node{stays})
	c.d.LeaveTogether(c.d.Others(stays))
	if len(c.d.Nodes) != fewestNodes {
		c.t.Fatalf("%s: %d nodes remain, want %d", c.current, len(c.d.Nodes), fewestNodes)
	}
}

// terminate shuts one host down and kills another. Neither leaves or returns, so the cluster must shrink by itself.
func (c *churn) terminate(victim *harness.Node) {
	c.expectDown(victim)
	c.d.Stop(victim)
	c.d.Discard(victim)
	second := c.randomNode()
	c.watch.Expect(c.current, 0, c.d.Others(second))
	second.Proc.Kill()
	c.d.Discard(second)
}
