package server

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/api/admin"
)

// stepDownTimeout limits the leadership transfer. If it fails, the other nodes hold an election.
const stepDownTimeout = 3 * time.Second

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
	watchdog.Go(func() { r.watchdog.watch(serving, drained, stopped) })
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
		close(r.draining)
		return nil
	})
	r.startJobs(requestsCtx, &requestJobs, untilDrained)
	r.startJobs(auditCtx, &auditLog, untilLast)
	r.startJobs(serving, &background, untilShutdown)
	background.Go(func() error { return r.serveAdminSocket(fail) })
	background.Go(func() error { return admin.Keep(serving, r.adminListener) })
	background.Go(func() error { return r.departure.stopServingOnRequest(serving, fail) })
	background.Go(func() error { return r.announceReady(serving) })

	r.handover.take(serving, r.node.Ready)

	//  1. Report unready while still accepting connections, so that load balancers stop sending requests. Then close the
	//     listener, and wait up to http.draintimeout for running requests. They need everything that the later steps
	//     stop.
	err := r.server.Run(serving)
	fail(err)
	close(drained)
	//  2. Transfer leadership while Raft still runs. That avoids an election, so writes pause only for milliseconds.
	r.stepDown(uncanceled)
	//  3. Commit the last pull counts and the last seal through the current leader, and stop filling the cache.
	stopRequestJobs()
	err = errors.Join(err, requestJobs.Wait())
	r.sealLastWrites(uncanceled)
	//  4. No client is served any more. If this node is leaving the cluster, the current leader removes it.
	err = errors.Join(err, r.leaveIfRequested(uncanceled))
	//  5. Close the admin socket. It was kept open so that operators can watch the drain and get the result of leaving.
	err = errors.Join(err, r.closeAdminSocket(uncanceled), background.Wait())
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
	errs := []error{r.closeAdminListener()}
	if r.providers != nil && r.providers.ldap != nil {
		r.providers.ldap.Close()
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
	if r.standby != nil {
		errs = append(errs, r.standby.Close())
	}
	if r.backup != nil {
		errs = append(errs, r.backup.close())
	}
	if r.hasReplica() {
		errs = append(errs, r.roles.stores[1].close())
	}
	if r.store != nil {
		errs = append(errs, r.store.close(), r.closeRegionStores())
	}
	return errors.Join(errs...)
}

// startJobs runs the node jobs of one lifetime in group, and records their health.
func (r *registry) startJobs(ctx context.Context, group *errgroup.Group, l lifetime) {
	for _, job := range r.nodeJobs {
		if job.lifetime == l {
			group.Go(func() error { return r.jobs.Run(ctx, job.name, false, job.run) })
		}
	}
}
