package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/api/admin"
)

// stepDownTime bounds the handing over of leadership; without an answer the others elect.
const stepDownTime = 3 * time.Second

// run serves until ctx ends or something fails for good, and then takes the node
// down. The order of the end is written here and nowhere else.
func (r *registry) run(ctx context.Context) error {
	serving, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	below := context.WithoutCancel(ctx)
	pulling, stopPulls := context.WithCancel(below)
	defer stopPulls()
	recording, stopAudit := context.WithCancel(below)
	defer stopAudit()
	deciding, stopNode := context.WithCancel(below)
	defer stopNode()

	drained, over := make(chan struct{}), make(chan struct{})
	var last sync.WaitGroup
	last.Go(func() { r.last.watch(serving, drained, over) })
	defer last.Wait()
	defer close(over)

	var node, pulls, trail, sides errgroup.Group
	node.Go(func() error { return r.node.Run(deciding) })
	sides.Go(func() error { // a node that cannot go on takes its door down with it, without waiting until it has ended
		select {
		case <-r.node.Ending():
			fail(nil)
		case <-serving.Done():
		}
		close(r.draining)
		return nil
	})
	pulls.Go(func() error { return r.oci.Run(pulling) })
	pulls.Go(func() error { return r.ownOCI.Run(pulling) })
	pulls.Go(func() error { return r.cache.Run(pulling) })
	pulls.Go(func() error { return r.proxy.Run(pulling) })
	pulls.Go(func() error { return r.notifier.Run(pulling) })
	pulls.Go(func() error { return r.elsewhere.issuers.Run(pulling) }) // logins need keys during the drain too
	trail.Go(func() error { return r.audit.Run(recording) })
	sides.Go(func() error { return r.serveSocket(fail) })
	sides.Go(func() error { return admin.Keep(serving, r.door) })
	sides.Go(func() error { return r.departure.await(serving, fail) })
	sides.Go(func() error { return r.reloadOn(serving) })
	sides.Go(func() error { return r.acme.Run(serving) })
	sides.Go(func() error { return r.auth.Run(serving) })
	sides.Go(func() error { return r.same.Run(serving) })
	sides.Go(func() error { return r.stores.Run(serving) })
	sides.Go(func() error { return r.store.health.run(serving) })
	sides.Go(func() error { return r.doctor.Run(serving) })
	sides.Go(func() error { return r.gc.watch(serving) })
	sides.Go(func() error { return r.announceReady(serving) })
	if d := r.elsewhere.ldap; d != nil {
		defer d.Close() // after the last login and the leader's recheck
		sides.Go(func() error { return d.Run(serving) })
	}

	// 1. Unready first, so that balancers turn away while we still accept; then no new connections; then
	//    running requests end, or are cut at http.draintimeout. They need all that is below.
	err := r.server.Run(serving)
	fail(err)
	close(drained)
	// 2. Hand leadership over while Raft still runs: the others need no election, so writes pause for milliseconds.
	r.stepDown(below)
	// 3. The last pull counts go into the log, through whoever leads now. Fills of the cache end.
	stopPulls()
	err = errors.Join(err, pulls.Wait())
	// 4. Nobody is served here any more: a node that leaves is removed, by whoever leads now.
	err = errors.Join(err, r.depart(below))
	// 5. The operators' door stays open until here, so that a drain can be watched and a leave answered.
	err = errors.Join(err, r.closeDoor(below), sides.Wait())
	// 6. The audit trail has the last act of all above, and is shipped.
	stopAudit()
	err = errors.Join(err, trail.Wait())
	// 7. Duties stop, Raft closes: nobody is left who would ask it.
	stopNode()
	err = errors.Join(err, node.Wait())
	// 8. State and store close last: all above read them.
	err = errors.Join(err, r.close())
	if err == nil {
		r.log.Info("stopped")
	}
	return err
}

func (r *registry) stepDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepDownTime)
	defer cancel()
	if err := r.node.StepDown(ctx); err != nil {
		r.log.Warn("leadership transfer failed; the other nodes will elect a leader", "error", err)
	}
}

// close lets go of what open made, from the top down. What was not opened is skipped.
func (r *registry) close() error {
	var errs []error
	if r.door != nil {
		if err := r.door.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, fmt.Errorf("close the admin socket: %w", err))
		}
	}
	if r.scans != nil {
		r.scans.Close()
	}
	if r.remotes != nil {
		r.remotes.Close()
	}
	if r.node != nil {
		errs = append(errs, r.node.Close())
	}
	if r.backup != nil {
		errs = append(errs, r.backup.close())
	}
	if r.store != nil {
		errs = append(errs, r.store.close())
	}
	return errors.Join(errs...)
}
