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
	node.Go(func() error { return r.node.Run(nodeCtx) })
	background.Go(func() error { // if Raft fails, begin to drain without waiting until it has stopped
		select {
		case <-r.node.Ending():
			fail(nil)
		case <-serving.Done():
		}
		close(r.draining)
		return nil
	})
	requestJobs.Go(r.nodeJob(requestsCtx, "pull-counts", r.oci.Run))
	requestJobs.Go(r.nodeJob(requestsCtx, "local-pull-counts", r.adminOCI.Run))
	requestJobs.Go(r.nodeJob(requestsCtx, "layer-cache", r.cache.Run))
	requestJobs.Go(r.nodeJob(requestsCtx, "cache-fill", r.proxy.Run))
	requestJobs.Go(r.nodeJob(requestsCtx, "pull-events", r.notifier.Run))
	requestJobs.Go(r.nodeJob(requestsCtx, "issuers", r.providers.issuers.Run)) // logins need keys during the drain too
	auditLog.Go(r.nodeJob(auditCtx, "audit", r.audit.Run))
	background.Go(func() error { return r.serveAdminSocket(fail) })
	background.Go(func() error { return admin.Keep(serving, r.adminListener) })
	background.Go(func() error { return r.departure.stopServingOnRequest(serving, fail) })
	background.Go(r.nodeJob(serving, "reload", r.runReloader))
	background.Go(r.nodeJob(serving, "certificates", r.acme.Run))
	background.Go(r.nodeJob(serving, "agent-tracker", r.runFleet))
	background.Go(r.nodeJob(serving, "credential-use", r.auth.Run))
	background.Go(r.nodeJob(serving, "store-identity", r.storeIdentity.Run))
	background.Go(r.nodeJob(serving, "imported-stores", r.legacyStores.Run))
	background.Go(r.nodeJob(serving, "store", r.store.health.run))
	background.Go(func() error { return r.doctor.Run(serving) })
	background.Go(r.nodeJob(serving, "store-owner", r.gc.watch))
	background.Go(func() error { return r.announceReady(serving) })
	background.Go(r.nodeJob(serving, "store-roles", r.watchStoreRoles))
	if r.hasReplica() {
		background.Go(r.nodeJob(serving, "second-store", r.roles.stores[1].health.run))
		background.Go(r.nodeJob(serving, "replica-watch", r.roles.restarting(r.runReplica)))
	}
	if d := r.providers.ldap; d != nil {
		defer d.Close() // after the last login and the leader's recheck
		background.Go(r.nodeJob(serving, "ldap", d.Run))
	}

	r.handover.take(serving, r.node.Ready)

	//  1. Report unready while still accepting connections, so that load balancers stop sending requests. Then close the
	//     listener, and wait up to http.draintimeout for running requests. They need everything that the later steps
	//     stop.
	err := r.server.Run(serving)
	fail(err)
	close(drained)
	//  2. Transfer leadership while Raft still runs. That avoids an election, so writes pause only for milliseconds.
	r.stepDown(uncanceled)
	//  3. Commit the last pull counts through the current leader, and stop filling the cache.
	stopRequestJobs()
	err = errors.Join(err, requestJobs.Wait())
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
	if err == nil {
		r.log.Info("stopped")
	}
	return err
}

func (r *registry) stepDown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepDownTimeout)
	defer cancel()
	if err := r.node.StepDown(ctx); err != nil {
		r.log.Warn("leadership transfer failed; the other nodes will elect a leader", "error", err)
	}
}

// close releases what open created, dependents first. It skips components that were not opened.
func (r *registry) close() error {
	var errs []error
	if r.adminListener != nil {
		if err := r.adminListener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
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
	if r.hasReplica() {
		errs = append(errs, r.roles.stores[1].close())
	}
	if r.store != nil {
		errs = append(errs, r.store.close())
	}
	return errors.Join(errs...)
}

// nodeJob returns a function that calls run as a registered job of this node.
func (r *registry) nodeJob(ctx context.Context, name string, run func(context.Context) error) func() error {
	return func() error { return r.jobs.Run(ctx, name, false, run) }
}
