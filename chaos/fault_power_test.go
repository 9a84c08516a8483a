package chaos

import (
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// cutPower simulates a simultaneous power cut of the nodes. Their disks keep only synced data, and their processes are
// killed.
func cutPower(d *harness.Cluster, nodes ...*harness.Node) error {
	for _, n := range nodes {
		n.Proc.Pause()
	}
	for _, n := range nodes {
		if err := n.Proc.WaitStopped(5 * time.Second); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if err := n.Volume.Snapshot(n.Volume.File + ".cut"); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		n.Proc.Kill()
		if err := n.Volume.RestoreFrom(n.Volume.File + ".cut"); err != nil {
			return err
		}
	}
	return nil
}
