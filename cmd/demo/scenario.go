package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
)

const repository = "demo/hello"

// step is a step of a scenario. Its message is printed after it has succeeded.
type step struct {
	message func() string
	do      func(context.Context) error
}

// runScenario runs the steps of the demo, and prints each with its duration.
func (d *demo) runScenario(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, scenarioTimeout, fmt.Errorf("the demo took longer than %s", scenarioTimeout))
	defer cancel()
	before, err := NewImage("hello from a cluster of three")
	if err != nil {
		return err
	}
	after, err := NewImage("hello from a cluster that lost its leader")
	if err != nil {
		return err
	}
	steps := d.failoverSteps(before, after)
	if d.cfg.Regions {
		steps = d.regionSteps(before, after)
	}
	if d.cfg.Sample {
		steps = append(steps, step{func() string {
			return "added projects with members, a robot account, images, a chart, signatures and a policy"
		}, d.addSample})
	}
	for _, step := range steps {
		start := time.Now()
		stepCtx, done := context.WithTimeoutCause(ctx, stepTimeout, fmt.Errorf("it took longer than %s", stepTimeout))
		err := step.do(stepCtx)
		done()
		if err != nil {
			return fmt.Errorf("demo: %w", err)
		}
		if err := d.reportStep(step.message(), time.Since(start)); err != nil {
			return err
		}
	}
	if d.cfg.Sample && d.cfg.JSON {
		return json.NewEncoder(d.cfg.Out).Encode(map[string][]login{"logins": d.logins})
	}
	d.printf("the demo took %s", time.Since(d.started).Round(10*time.Millisecond))
	return nil
}

// failoverSteps returns the scenario in which the leader is killed and restarted.
func (d *demo) failoverSteps(before, after *Image) []step {
	var leader *node
	var index uint64
	first := d.nodes[0]
	return []step{
		{func() string { return fmt.Sprintf("three nodes formed one registry; the leader is %s", leader.name) },
			func(ctx context.Context) (err error) { leader, err = d.startCluster(ctx); return err }},
		{func() string {
			return fmt.Sprintf("pushed an image of %.1f MiB through %s", float64(before.size())/(1<<20), first.name)
		},
			func(ctx context.Context) error {
				return d.client.Push(ctx, []string{first.url()}, repository, "before", before)
			}},
		{func() string { return "pulled and verified it through the other two nodes" },
			func(ctx context.Context) error { return d.pullFrom(ctx, d.nodes[1:], "before", before) }},
		{func() string { return fmt.Sprintf("killed the leader, %s, with SIGKILL", leader.name) },
			func(context.Context) error { leader.kill(); return nil }},
		{func() string {
			return "pushed another image through the load balancer, which sends each request to the next node"
		},
			func(ctx context.Context) error { return d.pushWithRetry(ctx, "after", after) }},
		{func() string { return "pulled and verified both images through the two remaining nodes" },
			func(ctx context.Context) error {
				return errors.Join(d.pullFrom(ctx, d.others(leader), "before", before), d.pullFrom(ctx, d.others(leader), "after", after))
			}},
		{func() string { return fmt.Sprintf("restarted %s; it has caught up to index %d", leader.name, index) },
			func(ctx context.Context) (err error) { index, err = d.restart(ctx, leader); return err }},
		{func() string { return fmt.Sprintf("pulled the image that it had missed through %s", leader.name) },
			func(ctx context.Context) error { return d.pullFrom(ctx, []*node{leader}, "after", after) }},
	}
}

// reportStep prints a finished step with its duration.
func (d *demo) reportStep(text string, took time.Duration) error {
	if d.cfg.JSON {
		enc := json.NewEncoder(d.cfg.Out)
		enc.SetIndent("", "  ")
		return enc.Encode(struct {
			Step    string  `json:"step"`
			Seconds float64 `json:"seconds"`
		}{text, took.Seconds()})
	}
	_, err := fmt.Fprintf(d.cfg.Out, "%8.3f s  %s\n", took.Seconds(), text)
	return err
}

// startCluster starts all nodes, waits until they are ready, and returns the leader.
func (d *demo) startCluster(ctx context.Context) (*node, error) {
	for _, n := range d.nodes {
		if err := n.start(); err != nil {
			return nil, err
		}
	}
	if d.cfg.Regions {
		if err := d.addRegions(ctx); err != nil {
			return nil, err
		}
	}
	group, groupCtx := errgroup.WithContext(ctx)
	for _, n := range d.nodes {
		group.Go(func() error { return n.waitReady(groupCtx, d.client) })
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return d.waitForLeader(ctx)
}

// waitForLeader waits until a node leads a cluster that tolerates one failure. Until the third node is a voter, killing
// the leader would lose the quorum.
func (d *demo) waitForLeader(ctx context.Context) (*node, error) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		for _, n := range d.nodes {
			s, err := d.cfg.Status(ctx, n.dir)
			if err == nil && s.GetCluster().GetLeader() == s.GetNode().GetId() && s.GetCluster().GetFailureTolerance() >= 1 {
				return n, nil
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, fmt.Errorf("the %d nodes do not agree on a leader: %w", nodeCount, context.Cause(ctx))
		}
	}
}

func (d *demo) others(except *node) []*node {
	var others []*node
	for _, n := range d.nodes {
		if n != except {
			others = append(others, n)
		}
	}
	return others
}

func (d *demo) pullFrom(ctx context.Context, nodes []*node, tag string, i *Image) error {
	for _, n := range nodes {
		if err := d.client.Pull(ctx, n.url(), repository, tag, i); err != nil {
			return fmt.Errorf("through %s: %w", n.name, err)
		}
	}
	return nil
}

// pushWithRetry pushes through the load balancer and retries after any error, as clients retry a broken connection or a
// 503.
func (d *demo) pushWithRetry(ctx context.Context, tag string, i *Image) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := d.client.Push(ctx, []string{"http://" + d.addr}, repository, tag, i)
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("through the balancer: %w (%w)", err, context.Cause(ctx))
		}
	}
}

// restart starts n again and waits until it has caught up with another node. It returns the log index that it waited for.
func (d *demo) restart(ctx context.Context, n *node) (uint64, error) {
	s, err := d.cfg.Status(ctx, d.others(n)[0].dir)
	if err != nil {
		return 0, err
	}
	index := s.GetNode().GetAppliedIndex()
	if err := n.start(); err != nil {
		return 0, err
	}
	if err := n.waitReady(ctx, d.client); err != nil {
		return 0, err
	}
	return index, d.waitCaughtUp(ctx, n, index)
}
