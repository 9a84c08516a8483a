// Package server builds a registry node from its configuration, runs it, and shuts it down.
//
// The package only connects other packages: cmd/config validates the settings, and the layers below implement the rules.
// Start reading at [Serve]. The file components.go lists the parts of a cluster member and of a standby, and shutdown.go has the
// order in which they stop. Each component is in the file that is named after the feature. The stores, with their
// roles and decorators, are in cmd/internal/storage.
//
// # Guarantees
//
//   - If startup fails, everything that was opened is closed again.
//   - Running requests finish, or reach http.draintimeout, before the components that they use stop.
//   - A shutdown that hangs ends the process, so that a supervisor can restart it.
//   - A cluster member starts even if its layer store is unavailable. A node whose disk is full waits for free space.
//
// # Non-guarantees
//
//   - A reload applies only secrets, certificates and credentials. Other settings require a restart.
package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/api/logging"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/cmd/internal/tracing"
)

// Process describes the process that runs a node.
type Process struct {
	config.Host
	// Release is the version of the program.
	Release string
	// Exit ends the process immediately. The node calls it if it cannot shut down in order.
	Exit func(code int)
	// Stdout is the queue in front of standard output, which receives audit records if audit.stdout is set.
	Stdout *logging.Queue
	// Simulation is nil, except in tests that run a node in simulated time.
	Simulation Simulation

	// Serve sets the fields below. tracing is nil if tracing is off, and faults is nil in a release.
	tracing *tracing.Tracing
	faults  *faults.Faults
	started time.Time
}

// Options configures Serve.
type Options struct {
	// Config is the validated configuration.
	Config *config.Loaded
	// ConfigPath is the path that was passed to config.Load. The node reads it again on reload.
	ConfigPath string
	// Process is the process that runs the node.
	Process Process
	// Log receives the node's log.
	Log io.Writer
	// DiscardedNode is the ID of the node whose data directory --rejoin has discarded, or empty. It is only logged.
	DiscardedNode string
	// OnReady is called once with the registry's URL, when the node first becomes ready. It must not be nil.
	OnReady func(url string)
}

// Serve builds a node and runs it until ctx is canceled or the node fails. If the disk is full, it first waits for free space.
func Serve(ctx context.Context, o Options) error {
	c, p := o.Config, o.Process
	settings := config.NewReread(c, o.ConfigPath, p.Host)
	log, err := logging.New(o.Log, logging.Config{Level: c.Log.Level, Formatter: c.Log.Formatter, Fields: c.Log.Attributes()})
	if err != nil {
		return err
	}
	defer redirectStandardLog(log)()
	log.Info("starting", "release", p.Release, "config", cmp.Or(c.File, "defaults"), "data", c.Cluster.DataDir)
	if o.DiscardedNode != "" {
		log.Info("discarded the data directory, because its node is no longer a member; joining as a new node", "was", o.DiscardedNode)
	}
	for _, n := range c.Notices {
		log.Warn("configuration: " + n)
	}
	fitted, release, err := c.Fit(config.ReadGiven(log), p.Getenv, log)
	if err != nil {
		return err
	}
	defer release()
	if err := waitForDiskSpace(ctx, fitted, p, log); err != nil {
		if ctx.Err() != nil {
			return nil // canceled while waiting
		}
		return err
	}
	p.tracing, log = openTracing(ctx, fitted, p, log)
	defer p.tracing.Close()
	p.faults, err = faults.Open(ctx, p.Getenv, log)
	if err != nil {
		return err
	}
	var announce sync.Once // A standby may be ready before the node that replaces it.
	onReady := func(url string) { announce.Do(func() { o.OnReady(url) }) }
	runNode := func(h *handover) error {
		r := newRegistry(fitted, p, log)
		r.listener.onReady, r.settings.source, r.listener.handover = onReady, settings, h
		if err := r.build(ctx, onMember); err != nil {
			return err
		}
		return r.run(ctx)
	}
	if !fitted.StartsAsStandby() {
		return errors.Join(state.ExplainDamage(runNode(nil)), p.faults.Close())
	}
	r := newRegistry(fitted, p, log)
	r.listener.onReady, r.settings.source = onReady, settings
	return errors.Join(serveStandby(ctx, r, runNode), p.faults.Close())
}
