package churn

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// exitRejected is the exit code after which the shipped unit does not restart a node.
const exitRejected = 4

// takeImage copies the data directory of a running node, as a disk snapshot does, and returns the copy's path.
func (c *churn) takeImage(n *harness.Node) string {
	image := filepath.Join(c.t.TempDir(), "image")
	n.Proc.Pause()
	defer n.Proc.Resume()
	harness.Must(c.t, n.Proc.WaitStopped(time.Minute))
	harness.Must(c.t, harness.RunCommand("cp", "-a", filepath.Join(c.d.DataDir, n.Name), image))
	return image
}

// takeOutdatedImage returns an image of the node that lacks acknowledged pushes.
func (c *churn) takeOutdatedImage(n *harness.Node) string {
	c.expectDown(n)
	image := c.takeImage(n)
	c.waitForPushes()
	c.d.WaitHealthy(harness.SettleTimeout)
	return image
}

// hostFromImage returns a new host with the image as its data directory. The balancer uses the host as soon as it is ready.
func (c *churn) hostFromImage(image string) *harness.Node {
	host := c.d.NewHost()
	harness.Must(c.t, harness.RunCommand("cp", "-a", image, filepath.Join(c.d.DataDir, host.Name)))
	c.d.WriteConfig(host)
	c.d.DynamicBalancer.Enable(host.Slot, host.Addr)
	c.d.DynamicBalancer.WaitDown(host.Slot)
	return host
}

// expectRejected starts a host twice, as a supervisor or a reboot does. It must never become ready, and must exit with exitRejected.
func (c *churn) expectRejected(host *harness.Node) {
	c.t.Helper()
	for range 2 {
		host.StartAllowingExit()
		harness.Eventually(c.t, time.Minute, "the copy on "+host.Name+" to exit", func() error {
			if host.Ready() == nil {
				c.t.Fatalf("%s: the copy on %s is ready:\n%s", c.current, host.Name, harness.Tail(host.LogFile(), 10))
			}
			if !host.Proc.Exited() {
				return errors.New("it is running")
			}
			return nil
		})
		if code := host.Proc.Cmd.ProcessState.ExitCode(); code != exitRejected {
			c.t.Fatalf("%s: the copy on %s exited with code %d:\n%s", c.current, host.Name, code, harness.Tail(host.LogFile(), 10))
		}
	}
}

// imageOfRunning starts a copy beside its original, and again while the original reboots.
func (c *churn) imageOfRunning(victim *harness.Node) {
	host := c.hostFromImage(c.takeOutdatedImage(victim))
	c.expectRejected(host)
	c.d.Stop(victim)
	c.expectRejected(host)
	c.d.Restart(victim)
	c.d.Discard(host)
}

// imageOfRestarted starts a copy from before a restart. The original is down, so only its peers can detect the copy.
func (c *churn) imageOfRestarted(victim *harness.Node) {
	host := c.hostFromImage(c.takeOutdatedImage(victim))
	c.d.Stop(victim)
	c.d.Restart(victim)
	c.d.WaitHealthy(harness.SettleTimeout)
	c.d.Stop(victim)
	c.expectRejected(host)
	c.d.Restart(victim)
	c.d.Discard(host)
}

// imageOfTerminated starts a copy of a member whose host is gone.
func (c *churn) imageOfTerminated(victim *harness.Node) {
	c.replaceFromImage(victim, c.takeOutdatedImage(victim))
}

// imageOfFirst replaces the oldest host with a copy that is its cluster's only voter, and could elect itself.
func (c *churn) imageOfFirst(*harness.Node) {
	c.waitForPushes()
	c.replaceFromImage(c.d.Nodes[0], c.firstImage)
}

// replaceFromImage destroys a node, tries to replace it from the image, and then replaces it with an empty disk.
func (c *churn) replaceFromImage(victim *harness.Node, image string) {
	c.destroy(victim)
	host := c.hostFromImage(image)
	c.expectRejected(host)
	c.d.Discard(host)
	c.d.Restart(victim)
}

// imageOfRemoved starts a copy of a former member. The host joins once its data directory is emptied.
func (c *churn) imageOfRemoved(victim *harness.Node) {
	image := c.takeOutdatedImage(victim)
	c.leave(victim)
	host := c.hostFromImage(image)
	c.expectRejected(host)
	c.d.Wipe(host)
	c.d.Nodes = append(c.d.Nodes, host)
	c.d.Restart(host)
}
