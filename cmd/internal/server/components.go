package server

import "context"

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
func (r *registry) components() []component {
	return []component{
		// Storage and metadata.
		{onBoth, r.openTrust, func() { r.addNodeJob(untilShutdown, "reload", r.runReloader) }},
		{onBoth, r.openStore, func() { r.addNodeJob(untilShutdown, "store", r.store.health.run) }},
		{onMember, r.resumeFailover, nil},
		{onMember, r.openStoreRoles, func() { r.addNodeJob(untilShutdown, "store-roles", r.watchStoreRoles) }},
		{onMember, r.openRegionStores, nil},
		{onMember, r.openNode, nil},
		{onMember, r.stopRewritingMarkers, nil},
		{onMember, r.openRegions, r.addRegionJobs},
		{onMember, r.openJoins, nil},
		{onStandby, r.openStandby, func() {
			r.addNodeJob(untilDrained, "standby", r.standby.follow)
			r.addNodeJob(untilShutdown, "standby-join", r.watchOwnCluster)
		}},
		{onMember, r.checkStore, nil},
		{onMember, r.openBatch, func() { r.addNodeJob(untilShutdown, "gc-seal", r.runSeals) }},
		{onMember, r.openLegacyStores, func() { r.addNodeJob(untilShutdown, "imported-stores", r.legacyStores.Run) }},

		// Jobs that need only storage and Raft.
		{onMember, r.openGC, func() {
			r.addNodeJob(untilShutdown, "store-identity", r.storeIdentity.Run)
			r.addNodeJob(untilShutdown, "store-owner", r.gc.watch)
		}},
		{onMember, r.openLifecycle, nil},
		{onMember, r.openACME, nil},
		{onMember, r.openBackups, nil},
		{onMember, r.openReplica, func() {
			if r.hasReplica() {
				r.addNodeJob(untilShutdown, "second-store", r.roles.stores[1].health.run)
				r.addNodeJob(untilShutdown, "replica-watch", r.roles.restarting(r.runReplica))
			}
		}},
		{onMember, r.openScrub, nil},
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
			r.addNodeJob(untilDrained, "layer-cache", r.cache.Run)
			r.addNodeJob(untilDrained, "proxy-fetch", r.proxy.Run)
		}},
		{onStandby, r.openReplicatedLayers, func() { r.addNodeJob(untilShutdown, "standby-layers", r.standby.WatchLayers) }},
		{onBoth, r.openOCI, nil},
		{onMember, r.openAdminOCI, func() {
			r.addNodeJob(untilDrained, "pull-counts", r.oci.Run)
			r.addNodeJob(untilDrained, "local-pull-counts", r.adminOCI.Run)
		}},
		{onMember, r.openFleet, func() { r.addNodeJob(untilShutdown, "agent-tracker", r.runFleet) }},
		{onMember, r.openVerifier, nil},
		{onMember, r.openScans, func() { r.addNodeJob(untilShutdown, "security-overview", r.prepareOverview) }},
		{onMember, r.openPackages, func() { r.addNodeJob(untilDrained, "packages", r.packages.Run) }},
		{onMember, r.openJira, nil},
		{onMember, r.openMirrors, nil},
		{onMember, r.openComplianceStats, nil},

		// Monitoring and listeners.
		{onBoth, r.openHealth, nil},
		{onBoth, r.registerMetrics, func() { r.addNodeJob(untilShutdown, "traces", r.process.tracing.Run) }},
		{onMember, r.registerMemberMetrics, nil},
		{onMember, r.openRegionStatus, nil},
		{onMember, r.openDoctor, nil},
		{onBoth, r.configureServer, func() { r.addNodeJob(untilShutdown, "settings", r.watchOwnSettings) }},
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
	r.nodeJobs = append(r.nodeJobs, nodeJob{l, name, func(ctx context.Context) error { return r.pause().Job(name, run)(ctx) }})
}
