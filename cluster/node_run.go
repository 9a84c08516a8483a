package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// If a disk write takes longer than gateAfter, the node stops leading and voting. After abortAfter, the process
	// exits.
	gateAfter  = 2 * time.Second
	abortAfter = 10 * time.Second
	// stopTimeout limits each wait for Raft's pending futures and for its shutdown.
	stopTimeout = 5 * time.Second
	// saveAddressesInterval is how often peer addresses are saved, in addition to on every change.
	saveAddressesInterval = 5 * time.Second
)

// Run serves until ctx ends or the node fails: its disk failed, the cluster rejected it, or another cluster owns the
// store. Run owns all goroutines of the node. Call it once, and call Close afterwards.
//
// On shutdown, leader jobs, queues and reads stop first. Run then waits for Raft's pending futures, which would never
// complete after Raft's shutdown, stops Raft, and finally stops the transport.
func (n *Node) Run(ctx context.Context) error {
	if n.dir.created {
		n.log.Info("the data directory holds no node: creating a new node", "directory", n.dir.path)
	}
	networkCtx, stopNetwork := context.WithCancel(context.WithoutCancel(ctx))
	defer stopNetwork()
	var background errgroup.Group
	if n.host != nil {
		background.Go(func() error { return n.fatal.failOnError("transport", n.host.Run(networkCtx)) })
	}
	if n.gossip != nil {
		background.Go(func() error { return n.fatal.failOnError("gossip", n.gossip.Run(networkCtx, n.peers.joinList)) })
	}
	completed := make(chan struct{})
	background.Go(func() error { defer close(completed); return n.ledger.Complete() })

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		<-ctx.Done()
		close(n.ending)
		if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) { // log now, because the shutdown may hang
			n.log.Error("the node is stopping", "error", cause)
		}
		return nil
	})
	for _, part := range []func(context.Context) error{
		n.fatal.await,
		func(ctx context.Context) error { return n.raft.watch(ctx, n.leaders, n.leaderChanges) },
		n.gate.watch, n.dirWatch.run,
		nodeJob(n.cfg.Jobs, "disk-space", n.spaceWatch.run),
		n.pulse.Run, n.leaderLoop.run, n.handover.run, n.ledger.Run, n.reader.keepFresh, n.saver.run,
		n.peers.watch, n.reports.watchExpiry, n.membership.watch, n.peerCheck.watch,
		n.peers.watchMoves, n.bootstrapper.run, n.joinReadiness.watch,
		nodeJob(n.cfg.Jobs, "log-compaction", n.lifecycle.compact),
		func(ctx context.Context) error { return n.stores.Run(ctx, n.log) },
		nodeJob(n.cfg.Jobs, "state-comparison", n.repair.run),
		func(ctx context.Context) error { return watchDefects(ctx, &n.cfg, n.log, n.state) },
	} {
		g.Go(func() error { return n.dirWatch.addCause(part(ctx)) })
	}
	g.Go(func() error { return n.commitNotifier.run(ctx) })
	g.Go(func() error { return n.learner.run(ctx) })
	err := g.Wait()
	select {
	case <-completed:
	case <-time.After(stopTimeout):
		err = errors.Join(err, errors.New("stop: Raft did not complete its pending requests"))
	}
	err = errors.Join(err, n.lifecycle.stop())
	n.pulse.Wait()
	stopNetwork()
	n.locks.wait()
	return errors.Join(err, background.Wait())
}

// nodeJob registers a component of Run that continues after errors, so that status reports them.
func nodeJob(jobs *health.Registry, name string, run func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error { return jobs.Run(ctx, name, false, run) }
}

// Ending returns a channel that is closed when Run begins to shut down, for any reason. With a hung disk, Run may never
// return.
func (n *Node) Ending() <-chan struct{} { return n.ending }

// Close releases the node's disk and network resources. Skipping it loses no acknowledged write, but slows the next
// start.
func (n *Node) Close() error {
	var errs []error
	if n.lifecycle != nil {
		errs = append(errs, n.lifecycle.stop())
	}
	n.leaders.Close()
	if n.gossip != nil {
		errs = append(errs, n.gossip.Close())
	}
	if n.listener != nil {
		if err := n.listener.Close(); !errors.Is(err, net.ErrClosed) { // Run closes it too
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, n.closeStorage())...)
}

// firstError holds the first fatal error of a node. It is safe for concurrent use.
type firstError struct{ first chan error }

func newFirstError() *firstError { return &firstError{first: make(chan error, 1)} }

// fail stops the node. Run returns the first error.
func (f *firstError) fail(err error) {
	select {
	case f.first <- err:
	default:
	}
}

// failOnError stops the node if the named component has exited with an error.
func (f *firstError) failOnError(component string, err error) error {
	if err != nil {
		err = fmt.Errorf("%s: %w", component, err)
		f.fail(err)
	}
	return nil // await returns the error
}

// await returns the fatal error once there is one, or nil when ctx ends.
func (f *firstError) await(ctx context.Context) error {
	select {
	case err := <-f.first:
		return err
	case <-ctx.Done():
		return nil
	}
}

// phase describes what a starting node is waiting for. It is safe for concurrent use.
type phase struct{ text atomic.Pointer[string] }

func newPhase() *phase {
	p := &phase{}
	p.set("starting")
	return p
}

func (p *phase) get() string { return *p.text.Load() }

func (p *phase) set(s string) { p.text.Store(&s) }
