package server

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/api/admin"
)

// stepDownTimeout limits the leadership transfer. If it fails, the other nodes hold an election.
const stepDownTimeout = 3 * time.Second

// shutdown holds the state of a node's shutdown.
type shutdown struct {
	draining  chan struct{} // closed when the shutdown begins
	departure *departure
	watchdog  shutdownWatchdog
}

// run serves until ctx is canceled or a component fails permanently, and then shuts the node down. This function alone
// defines the shutdown order.
func (r *registry) run(ctx context.Context) error {
	serving, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	uncanceled := context.WithoutCancel(ctx)
	requestsCtx, stopRequestJobs := context.WithCancel(uncanceled)
	defer stopRequestJobs()
	auditCtx, stopAudit := context.WithCancel(uncanceled)
	defer stopAudit()
	nodeCtx, stopNode := context.WithCancel(uncanceled)
	defer stopNode()

	drained, stopped := make(chan struct{}), make(chan struct{})
	var watchdog sync.WaitGroup
	watchdog.Go(func() { r.shutdown.watchdog.watch(serving, drained, stopped) })
	defer watchdog.Wait()
	defer close(stopped)

	var node, requestJobs, auditLog, background errgroup.Group
	var nodeEnding <-chan struct{}
	if r.isMember() {
		nodeEnding = r.node.Ending()
		node.Go(func() error { return r.node.Run(nodeCtx) })
		background.Go(func() error { return r.doctor.Run(serving) })
	}
	background.Go(func() error { // if Raft fails, begin to drain without waiting until it has stopped
		select {
		case <-nodeEnding:
			fail(nil)
		case <-serving.Done():
		}
		close(r.shutdown.draining)
		return nil
	})
	r.jobs.startJobs(requestsCtx, &requestJobs, untilDrained)
	r.jobs.startJobs(auditCtx, &auditLog, untilLast)
	r.jobs.startJobs(serving, &background, untilShutdown)
	background.Go(func() error { return r.adminSocket.serve(fail) })
	background.Go(func() error { return admin.Keep(serving, r.adminSocket.listener) })
	background.Go(func() error { return r.shutdown.departure.stopServingOnRequest(serving, fail) })
	background.Go(func() error { return r.listener.announceReady(serving) })

	r.listener.handover.take(serving, r.node.Ready)

	//  1. Report unready while still accepting connections, so that load balancers stop sending requests. Then close the
	//     listener, and wait up to http.draintimeout for running requests. They need everything that the later steps
	//     stop.
	err := r.listener.server.Run(serving)
	fail(err)
	close(drained)
	//  2. Transfer leadership while Raft still runs. That avoids an election, so writes pause only for milliseconds.
	r.stepDown(uncanceled)
	//  3. Commit the last pull counts and the last seal through the current leader, and stop filling the cache.
	stopRequestJobs()
	err = errors.Join(err, requestJobs.Wait())
	r.sealLastWrites(uncanceled)
	//  4. No client is served any more. If this node is leaving the cluster, the current leader removes it.
	err = errors.Join(err, r.shutdown.departure.leaveIfRequested(uncanceled, r.node, r.log))
	//  5. Close the admin socket. It was kept open so that operators can watch the drain and get the result of leaving.
	err = errors.Join(err, r.adminSocket.stop(uncanceled), background.Wait())
	//  6. Stop the audit log, which has now recorded the steps above, and let it ship its last records.
	stopAudit()
	err = errors.Join(err, auditLog.Wait())
	//  7. Stop the leader jobs and Raft, which has no callers left.
	stopNode()
	err = errors.Join(err, node.Wait())
	//  8. Close the state and the store last, because all other components read them.
	err = errors.Join(err, r.close())
	if err == nil && !errors.Is(context.Cause(ctx), errReplaced) {
		r.log.Info("stopped")
	}
	return err
}

func (r *registry) stepDown(ctx context.Context) {
	if !r.isMember() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stepDownTimeout)
	defer cancel()
	if err := r.node.StepDown(ctx); err != nil {
		r.log.Warn("leadership transfer failed; the other nodes will elect a leader", "error", err)
	}
}

// close releases what build created, dependents first. It skips components that were not opened.
func (r *registry) close() error {
	errs := []error{r.adminSocket.remove()}
	if r.providers != nil && r.providers.ldap != nil {
		r.providers.ldap.Close()
	}
	if r.scans != nil {
		r.scans.Close()
	}
	if r.outbound != nil {
		r.outbound.remotes.Close()
	}
	if r.node != nil {
		errs = append(errs, r.node.Close())
	}
	if r.standby != nil {
		errs = append(errs, r.standby.Close())
	}
	if r.storage != nil {
		errs = append(errs, r.storage.Close())
	}
	if r.stores != nil {
		errs = append(errs, r.stores.Close())
	}
	return errors.Join(errs...)
}

const (
	// exitFailure is the exit code of a forced exit.
	exitFailure = 1
	// shutdownTimeout limits the shutdown after the drain. It allows for leaveTimeout, and about as long again for
	// closing.
	shutdownTimeout = time.Minute
	// stackDumpTimeout limits the logging of the stacks before a forced exit, because the log may hang too.
	stackDumpTimeout = 3 * time.Second
)

// shutdownWatchdog forces the process to exit if the shutdown hangs, because no supervisor restarts a process that is
// still running. Closing files can block forever on an unresponsive disk, and so can writing to a log that nobody reads.
// A forced exit is like a kill, and loses no acknowledged write (CLUSTER-1).
type shutdownWatchdog struct {
	log  *slog.Logger
	exit func(code int)
	// drainTimeout limits the wait for running requests, and stopTimeout the rest of the shutdown.
	drainTimeout, stopTimeout time.Duration
}

// watch times the shutdown, which begins when serving is canceled. The caller closes drained when requests have finished,
// and stopped when the shutdown is complete. If stopped is not closed in time, watch logs all goroutine stacks and exits.
func (w *shutdownWatchdog) watch(serving context.Context, drained, stopped <-chan struct{}) {
	select {
	case <-serving.Done():
	case <-stopped:
		return
	}
	waitClosed(drained, w.drainTimeout)
	if waitClosed(stopped, w.stopTimeout) {
		return
	}
	logged := make(chan struct{})
	go func() { // may outlive watch if the log hangs
		defer close(logged)
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		w.log.Error("the node did not shut down in time and is forced to exit", "stacks", string(stacks))
	}()
	select {
	case <-logged:
	case <-time.After(stackDumpTimeout):
	}
	w.exit(exitFailure)
}

// waitClosed waits until c is closed, and reports whether that happened before the timeout.
func waitClosed(c <-chan struct{}, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}
