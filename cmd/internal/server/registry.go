package server

import (
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/acme"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/anomaly"
	"github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/examine"
	"github.com/pontoon-registry/pontoon/cluster/mirror"
	"github.com/pontoon-registry/pontoon/cluster/notify"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/scan"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/cmd/internal/denials"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agentapi"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/fleet"
	"github.com/pontoon-registry/pontoon/cmd/internal/packages/pkgindex"
	"github.com/pontoon-registry/pontoon/cmd/internal/seal"
	"github.com/pontoon-registry/pontoon/cmd/internal/userkeys"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// registry is one node with all its components. The method build creates them, and run starts and stops them. On a standby,
// the fields of the components that it lacks are nil.
type registry struct {
	cfg     *config.Config
	process Process
	faults  *faults.Faults // nil in a release
	log     *slog.Logger
	metrics *metrics.Registry
	started time.Time

	// Background jobs.
	nodeJobs []nodeJob
	jobs     health.Registry

	// Cluster.
	node           *cluster.Node
	standby        *standbyNode // replaces node on a standby
	ledger         meta.Ledger  // node or standby, wrapped for tracing and fault injection
	startupSecrets []string     // the cluster secrets as read at startup; reloads do not update them
	// trust issues the registry's certificate, derives the token keys and encrypts stored secrets. The Raft node has its
	// own instance for connections to other nodes.
	trust *cluster.Trust

	// Storage.
	store         *store
	clientStore   blobs.Store  // store.blobs behind a guardedStore, with the fallback to the replica
	storeIdentity *owner.Watch // checks that store is the one that holds the cluster's layers
	legacyStores  *adopted.Stores
	roles         *storeRoles
	replicas      [2]*replica.Replica // by the index of the primary store in roles; nil without a replica
	regionStores  map[string]*store   // by region, including store; nil without regional settings
	regions       *replica.Regions    // nil without regional settings
	listedLayers  atomic.Int64        // the progress of the running calls of listRemaining
	cache         *cache.Cache
	batch         *seal.Batch // names the storage keys that this process writes

	// Features.
	acme      *acme.Keeper
	agents    *agentapi.API // nil unless agents are enabled
	audit     *audit.Trail
	anomalies *anomaly.Job
	auth      *auth.Authenticator
	backup    *backups
	denials   *denials.Log
	doctor    *doctor.Node
	egress    *egress.Dialer // filters the outbound connections of remotes, webhooks and scanners
	httpProxy func(*http.Request) (*url.URL, error)
	fleet     *fleet.Fleet // nil unless agents are enabled
	gc        *garbageCollection
	mirrors   *mirror.Mirrors
	notifier  *notify.Notifier // delivers webhooks
	providers *identityProviders
	proxy     *proxy.Proxy
	remotes   *remotes.Remotes
	userKeys  *userkeys.Job
	packages  *pkgindex.Index
	scans     *scan.Scans
	verifier  *examine.Examiner // verifies signatures and records the results

	// Handlers and listeners. Several components fill in ociConfig and serverConfig.
	ociConfig     oci.Config
	serverConfig  api.Config
	oci           *oci.Handler
	adminOCI      *oci.Handler // served on the admin socket
	health        *api.Health
	server        *api.Server
	adminListener net.Listener
	adminServer   *http.Server
	url           atomic.Pointer[string] // where clients reach the registry; nil until the server listens
	onReady       func(url string)
	handover      *handover // nil unless the node replaces a standby

	// Reloading.
	settings      config.Reread            // reads the configuration again
	trustChecksum reread.Sum               // of trustFiles at startup
	reloadErr     atomic.Pointer[error]    // of the last reload of secrets and storage credentials
	needRestart   atomic.Pointer[[]string] // the changed settings that a reload cannot apply
	settingsWatch settingsTiming

	// Shutdown.
	draining  chan struct{} // closed when the shutdown begins
	departure departure
	watchdog  shutdownWatchdog
}

// isMember reports whether the node runs Raft. Otherwise it is a standby.
func (r *registry) isMember() bool { return r.standby == nil }

// localState returns the node's metadata without tracing and fault injection, for checks and metrics.
func (r *registry) localState() meta.Ledger {
	if r.isMember() {
		return r.node
	}
	return r.standby
}
