package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// gateAfter is for how long a write of the log may take before the node keeps
	// out of elections, abortAfter before the process ends.
	gateAfter  = 2 * time.Second
	abortAfter = 10 * time.Second
	// stopPatience is how long the end of Run waits for what Raft has in flight, and for Raft.
	stopPatience = 5 * time.Second
	// peersEvery is how often addresses are saved besides on change.
	peersEvery = 5 * time.Second
)

// Run serves until ctx ends or the node cannot go on: its disk failed, it was
// refused by the cluster, or the bucket belongs to another one. It owns every
// goroutine of the node. Call it once, and Close after it.
//
// The order of the end: duties, queues and reads stop; what Raft has in flight is
// answered (Raft forgets to, once shut down); Raft; and then the transport under it.
func (n *Node) Run(ctx context.Context) error {
	if n.dir.fresh {
		n.log.Info("the data directory holds no node: creating a new node", "directory", n.dir.path)
	}
	below, stopBelow := context.WithCancel(context.WithoutCancel(ctx))
	defer stopBelow()
	var under errgroup.Group
	if n.host != nil {
		under.Go(func() error { return n.fatal.from("transport", n.host.Run(below)) })
	}
	if n.gossip != nil {
		under.Go(func() error { return n.fatal.from("gossip", n.gossip.Run(below, n.peers.joinList)) })
	}
	answered := make(chan struct{})
	under.Go(func() error { defer close(answered); return n.ledger.Complete() })

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		<-ctx.Done()
		close(n.ending)
		if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) { // told now: the rest may hang
			n.log.Error("the node is stopping", "error", cause)
		}
		return nil
	})
	for _, part := range []func(context.Context) error{
		n.fatal.await,
		func(ctx context.Context) error { return n.raft.watch(ctx, n.leaders, n.turns) },
		n.gate.watch, n.taken.run, n.spaceWatch.run,
		n.pulse.Run, n.leading.run, n.ledger.Run, n.reading.keepFresh,
		n.peers.watch, n.reports.watchExpiry, n.membership.watch, n.twins.watch, n.peers.watchMoves, n.forming.run, n.arrival.watch,
		n.engine.compact,
		func(ctx context.Context) error { return n.stores.Run(ctx, n.log) },
		n.healing.run,
		func(ctx context.Context) error { return watchDefects(ctx, &n.cfg, n.log, n.state) },
	} {
		g.Go(func() error { return n.taken.explained(part(ctx)) })
	}
	g.Go(func() error { return n.teller.run(ctx) })
	g.Go(func() error { return n.learner.run(ctx) })
	err := g.Wait()
	select {
	case <-answered:
	case <-time.After(stopPatience):
		err = errors.Join(err, errors.New("stop: Raft did not complete its pending requests"))
	}
	err = errors.Join(err, n.engine.stop())
	n.pulse.Wait()
	stopBelow()
	n.locks.wait()
	return errors.Join(err, under.Wait())
}

// Ending is closed once Run begins to end, asked or not. On a disk that hangs it may never come to its end.
func (n *Node) Ending() <-chan struct{} { return n.ending }

// Close lets go of disk and network. Nothing that was acknowledged is lost
// without it: it only spares the next start some work.
func (n *Node) Close() error {
	var errs []error
	if n.engine != nil {
		errs = append(errs, n.engine.stop())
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

// firstError has the first error that ends a node. Safe for concurrent use.
type firstError struct{ first chan error }

func newFirstError() *firstError { return &firstError{first: make(chan error, 1)} }

// fail ends the node; Run answers the first error.
func (f *firstError) fail(err error) {
	select {
	case f.first <- err:
	default:
	}
}

// from makes the early end of what lies below the end of the node.
func (f *firstError) from(what string, err error) error {
	if err != nil {
		err = fmt.Errorf("%s: %w", what, err)
		f.fail(err)
	}
	return nil // await answers it
}

// await answers the error, once there is one.
func (f *firstError) await(ctx context.Context) error {
	select {
	case err := <-f.first:
		return err
	case <-ctx.Done():
		return nil
	}
}

// phase is what a node waits for, in words. Safe for concurrent use.
type phase struct{ text atomic.Pointer[string] }

func newPhase() *phase {
	p := &phase{}
	p.set("starting")
	return p
}

// now is the phase as it is.
func (p *phase) now() string { return *p.text.Load() }

func (p *phase) set(s string) { p.text.Store(&s) }
