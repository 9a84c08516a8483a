package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/faults"
)

// open creates and connects a node's components, starting with storage. Each step may use the results of the steps before
// it. f injects faults in test builds and does nothing in a release. On error, open closes everything that it has opened.
// h is nil unless the node replaces a standby.
func open(ctx context.Context, c *config.Config, p Process, f *faults.Faults, log *slog.Logger, h *handover) (*registry, error) {
	if err := createDataDir(c); err != nil {
		return nil, err
	}
	r := newRegistry(c, p, f, log)
	r.handover = h
	for _, step := range []func(context.Context) error{
		// Storage and Raft.
		r.openTrust,
		r.openStore,
		r.openStoreRoles,
		r.openNode,
		r.checkStore,
		r.openLegacyStores,
		// Jobs that need only storage and Raft.
		r.openGC,
		r.openLifecycle,
		r.openACME,
		r.openBackups,
		r.openReplica,
		r.openScrub,
		r.openAudit,
		r.openAnomalies,
		r.openRemotes,
		// The registry API, and the features that use its authentication, proxy or write path.
		r.openAuth,
		r.openWebhooks,
		r.openOCI,
		r.openFleet,
		r.openVerifier,
		r.openScans,
		r.openJira,
		r.openMirrors,
		r.openComplianceStats,
		// Monitoring and listeners.
		r.openHealth,
		r.registerMetrics,
		r.openDoctor,
		r.openListeners,
	} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, r.close())
		}
	}
	return r, nil
}

// newRegistry returns a registry without components.
func newRegistry(c *config.Config, p Process, f *faults.Faults, log *slog.Logger) *registry {
	return &registry{
		cfg: c, process: p, faults: f, log: log, metrics: metrics.New(), started: time.Now(),
		onReady: func(string) {}, departure: newDeparture(), draining: make(chan struct{}),
	}
}

// createDataDir creates the data directory if it is missing.
func createDataDir(c *config.Config) error {
	if err := os.MkdirAll(c.Cluster.DataDir, 0o700); err != nil {
		return fmt.Errorf("create cluster.datadir: %w", err)
	}
	return nil
}
