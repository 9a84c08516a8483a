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

// registry is one node, wired. It owns what open made and run started.
type registry struct {
	cfg         *config.Config
	log         *slog.Logger
	started     time.Time
	process     Process
	faults      *faults.Faults
	metrics     *api.Metrics
	secrets     []string
	ledger      meta.Ledger
	clientStore blobs.Store
	store       *store
	stores      *adopted.Stores
	cache       *cache.Cache
	proxy       *proxy.Proxy
	// same watches whether that is the store which the cluster's other nodes have.
	same *owner.Watch
	// trust issues the public certificate; the node has one of its own for other nodes.
	trust *cluster.Trust
	acme  *acme.Keeper
	node  *cluster.Node
	// gc forgets: the collector, the owner mark, and what was seen of both.
	gc     *collection
	backup *backups
	audit  *audit.Trail
	auth   *auth.Authenticator
	oci    *oci.Handler
	ownOCI *oci.Handler // on the operators' socket
	server *api.Server
	health *api.Health
	doctor *doctor.Node
	// elsewhere are the issuers and servers that auth believes.
	elsewhere *elsewhere
	// examiner writes the verdicts on signatures.
	examiner *examine.Examiner
	// notifier sends for webhooks.
	notifier *notify.Notifier
	// remotes has the clients of other registries. They and webhooks connect by egress.
	egress  *egress.Dialer
	remotes *remotes.Remotes
	mirrors *mirror.Mirrors
	scans   *scan.Scans
	// door is the operators' socket.
	door  net.Listener
	admin *http.Server
	// url is where clients reach the registry, once it listens.
	url      atomic.Pointer[string]
	announce func(url string)
	last     lastResort
	// settings are read again while the node runs.
	settings config.Reread
	// trustSeen is what trustFiles held at the start.
	trustSeen reread.Sum
	// unread is why the last reload of trust or store failed.
	unread atomic.Pointer[error]
	// departure is a leave, once an operator asks for one.
	departure departure
	// draining is closed when the node begins to end.
	draining chan struct{}
}
