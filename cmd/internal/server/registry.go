package server

import (
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/proxy"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/acme"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cluster/egress"
	"github.com/pontoon-registry/pontoon/cluster/examine"
	"github.com/pontoon-registry/pontoon/cluster/mirror"
	"github.com/pontoon-registry/pontoon/cluster/notify"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/remotes"
	"github.com/pontoon-registry/pontoon/cluster/scan"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/doctor"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/meta"
)

// registry is one node with all its components. The function open creates them, and the method run starts and stops them.
type registry struct {
	cfg            *config.Config
	log            *slog.Logger
	started        time.Time
	process        Process
	faults         *faults.Faults
	metrics        *api.Metrics
	startupSecrets []string
	ledger         meta.Ledger
	clientStore    blobs.Store
	store          *store
	legacyStores   *adopted.Stores
	cache          *cache.Cache
	proxy          *proxy.Proxy
	// storeIdentity checks that store is the one that the cluster's other nodes use.
	storeIdentity *owner.Watch
	// trust issues the registry's certificate. The Raft node has its own instance for connections to other nodes.
	trust     *cluster.Trust
	acme      *acme.Keeper
	node      *cluster.Node
	gc        *garbageCollection
	backup    *backups
	audit     *audit.Trail
	auth      *auth.Authenticator
	oci       *oci.Handler
	adminOCI  *oci.Handler // served on the admin socket
	server    *api.Server
	health    *api.Health
	doctor    *doctor.Node
	providers *identityProviders
	// verifier verifies signatures and records the results.
	verifier *examine.Examiner
	// notifier delivers webhooks.
	notifier *notify.Notifier
	// egress filters the outbound connections of remotes, webhooks and scanners.
	egress        *egress.Dialer
	remotes       *remotes.Remotes
	mirrors       *mirror.Mirrors
	scans         *scan.Scans
	adminListener net.Listener
	adminServer   *http.Server
	// url is where clients reach the registry. It is nil until the server listens.
	url      atomic.Pointer[string]
	onReady  func(url string)
	watchdog shutdownWatchdog
	// settings reads the configuration again while the node runs.
	settings config.Reread
	// trustChecksum is the checksum of trustFiles at startup.
	trustChecksum reread.Sum
	// reloadErr is the error of the last reload of secrets and storage credentials.
	reloadErr atomic.Pointer[error]
	departure departure
	// draining is closed when the shutdown begins.
	draining chan struct{}
}
