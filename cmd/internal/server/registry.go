package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/acme"
	"github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/cluster/notify"
	"github.com/pontoon-registry/pontoon/cluster/scan"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/checks"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
)

// registry is one node with all its components. The method build creates them, and run starts and stops them. On a standby,
// the fields of the components that it lacks are nil. A component has a field only if a later component or the shutdown uses it.
type registry struct {
	cfg      *config.Config
	settings settingsWatch
	process  Process
	log      *slog.Logger
	metrics  *metrics.Registry
	jobs     jobRunner
	shutdown shutdown

	// Cluster.
	secrets *clusterSecrets
	node    *cluster.Node
	standby *standbyNode // replaces node on a standby
	ledger  meta.Ledger  // node or standby, wrapped for tracing, fault injection and the pause

	// Storage.
	stores  *storage.Set
	storage *storage.Member
	checks  *checks.Checks

	// Features.
	acme      *acme.Keeper
	agents    agents
	audit     *audit.Trail
	auth      *auth.Authenticator
	doctor    *doctor.Node
	notifier  *notify.Notifier // delivers webhooks
	outbound  *outboundClients
	providers *identityProviders
	scans     *scan.Scans
	status    *statusService

	// Handlers and listeners. Each feature adds itself to ociConfig and adminConfig.
	ociConfig   oci.Config
	adminConfig admin.Config
	oci         *oci.Handler
	listener    listener
	adminSocket adminSocket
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

// build creates and connects the components of a member or of a standby. On error, it closes everything that it has opened.
func (r *registry) build(ctx context.Context, kind scope) error {
	if err := createDataDir(r.cfg); err != nil {
		return err
	}
	for _, c := range r.components(kind) {
		if c.scope&kind == 0 {
			continue
		}
		if err := c.open(ctx); err != nil {
			return errors.Join(err, r.close())
		}
		if c.addJobs != nil {
			c.addJobs()
		}
	}
	return nil
}

// newRegistry returns a registry without components.
func newRegistry(c *config.Config, p Process, log *slog.Logger) *registry {
	p.started = time.Now()
	departure := &departure{requested: make(chan struct{}), done: make(chan struct{})}
	return &registry{
		cfg: c, process: p, log: log, metrics: metrics.New(),
		listener: listener{log: log, onReady: func(string) {}},
		shutdown: shutdown{departure: departure, draining: make(chan struct{})},
		settings: settingsWatch{interval: settingsInterval, grace: settingsGrace},
	}
}

// createDataDir creates the data directory if it is missing.
func createDataDir(c *config.Config) error {
	if err := os.MkdirAll(c.Cluster.DataDir, 0o700); err != nil {
		return fmt.Errorf("create cluster.datadir: %w", err)
	}
	return nil
}
