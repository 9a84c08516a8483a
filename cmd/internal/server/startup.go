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

// build creates and connects the components of a member or of a standby. On error, it closes everything that it has opened.
func (r *registry) build(ctx context.Context, kind scope) error {
	if err := createDataDir(r.cfg); err != nil {
		return err
	}
	for _, c := range r.components() {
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
func newRegistry(c *config.Config, p Process, f *faults.Faults, log *slog.Logger) *registry {
	return &registry{
		cfg: c, process: p, faults: f, log: log, metrics: metrics.New(), started: time.Now(),
		onReady: func(string) {}, departure: newDeparture(), draining: make(chan struct{}),
		settingsWatch: settingsTiming{interval: settingsInterval, grace: settingsGrace},
	}
}

// createDataDir creates the data directory if it is missing.
func createDataDir(c *config.Config) error {
	if err := os.MkdirAll(c.Cluster.DataDir, 0o700); err != nil {
		return fmt.Errorf("create cluster.datadir: %w", err)
	}
	return nil
}
