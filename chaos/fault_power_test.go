package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// cutPower takes the power from nodes at one moment. Their disks keep what was synced; nothing runs afterwards.
func cutPower(d *harness.Cluster, nodes ...*harness.Node) error {
	for _, n := range nodes {
		n.Proc.Pause()
	}
	for _, n := range nodes {
		if err := waitStopped(n.Proc, 5*time.Second); err != nil {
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

// waitStopped waits until no thread of a paused process runs: one that waits for its disk stops only then.
func waitStopped(p *harness.Process, within time.Duration) error {
	for deadline := time.Now().Add(within); ; time.Sleep(time.Millisecond) {
		select {
		case <-p.Done:
			return nil
		default:
		}
		running, err := runningThread(p)
		if err != nil || running == "" {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s was told to stop %v ago, and a thread does not: %s", p.Name, within, running)
		}
	}
}

// runningThread is a thread of the process that is not stopped, as the kernel describes it; "": none.
func runningThread(p *harness.Process) (string, error) {
	stats, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Cmd.Process.Pid))
	if err != nil || len(stats) == 0 {
		return "", fmt.Errorf("%s has no threads: %w", p.Name, err)
	}
	for _, file := range stats {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // that thread has ended
		}
		// proc(5): the state stands behind the name, which is in brackets and may hold anything.
		if s := string(stat); !strings.HasPrefix(s[strings.LastIndexByte(s, ')')+1:], " T") {
			return s, nil
		}
	}
	return "", nil
}
