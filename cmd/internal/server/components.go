package server

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/meta/health"
)

// component is one part of the server.
type component struct {
	scope scope
	// open creates the component, and may use the components before it. It also registers the component's leader jobs.
	open func(context.Context) error
	// addJobs registers the jobs that run on every node that has the component. It may be nil.
	addJobs func()
}

// scope says which nodes have a component.
type scope uint8

const (
	onMember scope = 1 << iota
	onStandby
	onBoth = onMember | onStandby
)

// components describes the server. Both a cluster member and a standby are built from this list, in its order. The settings of
// a component that a standby lacks are listed in cmd/config/keys_standby.go.
func (r *registry) components(kind scope) []component {
	return []component{
		// Storage and metadata.
		{onBoth, r.openTrust, func() { r.addNodeJob(untilShutdown, "reload", r.runReloader) }},
		{onBoth, r.openStores(kind), func() { r.addNodeJob(untilShutdown, "store", r.stores.First.WatchHealth) }},
		{onMember, r.resumeFailover, nil},
		{onMember, r.openNode, nil},
		{onMember, r.joinStores, r.addStorageJobs},
		{onMember, r.openJoins, nil},
		{onStandby, r.openStandby, func() {
			r.addNodeJob(untilDrained, "standby", r.standby.follow)
			r.addNodeJob(untilShutdown, "standby-join", r.standby.watchOwnCluster)
		}},

		// Jobs that need only storage and Raft.
		{onMember, r.openLifecycle, nil},
		{onMember, r.openACME, nil},
		{onMember, r.openChecks, nil},
		{onMember, r.openAudit, func() { r.addNodeJob(untilLast, "audit", r.audit.Run) }},
		{onMember, r.openAnomalies, nil},
		{onMember, r.openRemotes, nil},
		{onMember, r.openUserKeys, nil},

		// The registry API, and the features that use its authentication, proxy or write path.
		{onBoth, r.openAuth, func() {
			r.addNodeJob(untilDrained, "issuers", r.providers.runIssuers)
			if r.providers.ldap != nil {
				r.addNodeJob(untilShutdown, "ldap", r.providers.ldap.Run)
			}
		}},
		{onMember, r.openAccountUpdates, func() { r.addNodeJob(untilShutdown, "credential-use", r.auth.Run) }},
		{onMember, r.openWebhooks, func() { r.addNodeJob(untilDrained, "pull-events", r.notifier.Run) }},
		{onBoth, r.configureOCI, nil},
		{onMember, r.openLayers, func() {
			r.addNodeJob(untilDrained, "layer-cache", r.storage.Cache.Run)
			r.addNodeJob(untilDrained, "proxy-fetch", r.ociConfig.Proxy.Run)
		}},
		{onStandby, r.openReplicatedLayers, func() { r.addNodeJob(untilShutdown, "standby-layers", r.standby.WatchLayers) }},
		{onBoth, r.openOCI, nil},
		{onMember, r.openAdminOCI, func() {
			r.addNodeJob(untilDrained, "pull-counts", r.oci.Run)
			r.addNodeJob(untilDrained, "local-pull-counts", r.adminSocket.oci.Run)
		}},
		{onMember, r.openFleet, func() { r.addNodeJob(untilShutdown, "agent-tracker", r.agents.runFleet) }},
		{onMember, r.openVerifier, nil},
		{onMember, r.openCompliance, nil},
		{onMember, r.openScans, nil},
		{onMember, r.openPackages, nil},
		{onMember, r.openJira, nil},
		{onMember, r.openMirrors, nil},

		// Monitoring and listeners.
		{onBoth, r.openHealth, nil},
		{onBoth, r.registerMetrics, func() { r.addNodeJob(untilShutdown, "traces", r.process.tracing.Run) }},
		{onMember, r.openStatus, nil},
		{onMember, r.registerMemberMetrics, nil},
		{onMember, r.openDoctor, nil},
		{onBoth, r.configureServer, func() { r.addNodeJob(untilShutdown, "settings", r.watchOwnSettings) }},
		{onMember, r.openDenials, nil},
		{onMember, r.openMemberRoutes, nil},
		{onStandby, r.openStandbyRoutes, nil},
		{onBoth, r.openServer, func() { r.addNodeJob(untilShutdown, "certificates", r.watchCertificates) }},
	}
}

// nodeJob is a background job that runs on a node whether or not the node is the leader.
type nodeJob struct {
	lifetime lifetime
	name     string
	run      func(context.Context) error
}

// lifetime says in which step of a shutdown a job stops.
type lifetime uint8

const (
	// untilShutdown is for jobs that stop when the shutdown begins.
	untilShutdown lifetime = iota
	// untilDrained is for jobs that running requests need.
	untilDrained
	// untilLast is for jobs that record the shutdown. Only Raft stops after them.
	untilLast
)

// addNodeJob registers a job. Call it before the node runs.
func (r *registry) addNodeJob(l lifetime, name string, run func(context.Context) error) {
	pausable := func(ctx context.Context) error { return r.pause().Job(name, run)(ctx) }
	r.jobs.nodeJobs = append(r.jobs.nodeJobs, nodeJob{l, name, pausable})
}

// jobRunner runs the node jobs, and records the health of all jobs.
type jobRunner struct {
	nodeJobs []nodeJob
	health   health.Registry
}

// startJobs runs the node jobs of one lifetime in group, and records their health.
func (j *jobRunner) startJobs(ctx context.Context, group *errgroup.Group, l lifetime) {
	for _, job := range j.nodeJobs {
		if job.lifetime == l {
			group.Go(func() error { return j.health.Run(ctx, job.name, false, job.run) })
		}
	}
}
