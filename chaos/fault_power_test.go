package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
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

// waitStopped waits until all threads of a paused process have stopped. A thread in disk I/O stops only when that completes.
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
			return fmt.Errorf("%s was paused %v ago, but a thread still runs: %s", p.Name, within, running)
		}
	}
}

// runningThread returns the stat line of a thread that is not stopped, or "".
func runningThread(p *harness.Process) (string, error) {
	stats, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Cmd.Process.Pid))
	if err != nil || len(stats) == 0 {
		return "", fmt.Errorf("%s has no threads: %w", p.Name, err)
	}
	for _, file := range stats {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // the thread has exited
		}
		// See proc(5): the state follows the name, which is in parentheses and may contain any character.
		if s := string(stat); !strings.HasPrefix(s[strings.LastIndexByte(s, ')')+1:], " T") {
			return s, nil
		}
	}
	return "", nil
}
