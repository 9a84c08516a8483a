package churn

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// startScript replaces the binary of a host. Its arguments are "serve" and the configuration file.
const startScript = `#!/bin/sh
%[1]q backup restore latest --if-empty --config "$2" && exec %[1]q "$@"
`

// waitForBackup waits until the backup has all pushes that were acknowledged so far.
func (c *churn) waitForBackup() {
	n, tag := c.d.Nodes[0], fmt.Sprint("marker", c.chance.Uint32())
	n.PushSmall("churn/backup", tag)
	n.WaitForOutput(tag, "backup", "inspect", "latest", "--tags", "--cluster", c.clusterOf(n.Name))
}

// startWithScript starts the hosts at once with startScript, and supervises them until they are ready. They keep the script.
func (c *churn) startWithScript(hosts ...*harness.Node) {
	script := filepath.Join(c.t.TempDir(), "start")
	harness.Must(c.t, os.WriteFile(script, fmt.Appendf(nil, startScript, harness.Binary(c.t)), 0o700))
	for _, host := range hosts {
		host.Binary = script
		c.d.WriteConfig(host)
		host.StartAllowingExit()
	}
	errs := make([]error, len(hosts))
	var group sync.WaitGroup
	for i, host := range hosts {
		group.Go(func() { errs[i] = host.SuperviseUntilReady(c.t.Context(), harness.SettleTimeout) })
	}
	group.Wait()
	harness.Must(c.t, errors.Join(errs...))
}

// replaceWithStartScript replaces a host with one that restores unless it finds the running cluster.
func (c *churn) replaceWithStartScript(victim *harness.Node) {
	c.destroy(victim)
	c.startWithScript(victim)
}

// loseDisks destroys all nodes, which then run the same start script. The clients pause, because the last seconds are not backed up.
func (c *churn) loseDisks(*harness.Node) {
	c.stopLoad()
	c.waitForBackup()
	for _, n := range c.d.Nodes {
		n.Proc.Kill()
		c.d.Wipe(n)
	}

	ctx, stop := context.WithCancel(c.t.Context())
	var watcher sync.WaitGroup
	watcher.Go(func() { c.watchHosts(ctx) })
	c.stopLoad = func() {
		stop()
		watcher.Wait()
	}
	c.startWithScript(c.d.Nodes...)
	c.d.WaitHealthy(harness.SettleTimeout)
	c.stopLoad()

	harness.Eventually(c.t, harness.SettleTimeout, "the balancer to use a node", func() error {
		_, err := harness.HTTPGet(c.d.URL()+"/readyz", probeTimeout)
		return err
	})
	c.expectNoDrop()
	c.startLoad()
}
