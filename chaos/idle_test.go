package chaos

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// userHz is in what part of a second Linux tells the time that a process has run.
const userHz = 100

// TestFiguresOfIdleNodes measures what each node costs its machine while nobody asks it for anything, and while a balancer asks
// for its readiness every second.
func TestFiguresOfIdleNodes(t *testing.T) {
	if !*figures {
		t.Log("NOT RUN: make bench asks for it")
		return
	}
	t.Run("unasked", func(t *testing.T) { idleNodes(t, newDeployment(t, newBucket(t), options{bare: true})) })
	t.Run("behind HAProxy", func(t *testing.T) { idleNodes(t, newDeployment(t, newBucket(t), options{})) })
}

func idleNodes(t *testing.T, d *deployment) {
	t.Helper()
	const during = time.Minute
	leader := d.leader(20 * time.Second)
	time.Sleep(15 * time.Second) // what a start leaves to do
	type cost struct {
		ran     time.Duration
		written int64
	}
	look := func(n *node) cost {
		ran, written, err := n.proc.spent()
		if err != nil {
			t.Fatalf("%s: %v", n.name, err)
		}
		return cost{ran, written}
	}
	before := map[*node]cost{}
	for _, n := range d.nodes {
		before[n] = look(n)
	}
	began := time.Now()
	time.Sleep(during)
	for _, n := range d.nodes {
		now, role := look(n), "follower"
		if n == leader {
			role = "leader"
		}
		t.Logf("idle %s: %.2f %% of a core, %d KiB written to disk in %v", role, 100*(now.ran-before[n].ran).Seconds()/time.Since(began).Seconds(),
			(now.written-before[n].written)>>10, during)
	}
}

// spent is for how long the process has run on a processor, and how many bytes it caused to be written to a disk.
func (p *process) spent() (ran time.Duration, written int64, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.cmd.Process.Pid))
	if err != nil {
		return 0, 0, err
	}
	var user, system int64
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if _, err := fmt.Sscan(fields[11]+" "+fields[12], &user, &system); err != nil {
		return 0, 0, fmt.Errorf("read its time: %w", err)
	}
	io, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.cmd.Process.Pid))
	if err != nil {
		return 0, 0, err
	}
	_, rest, _ := strings.Cut(string(io), "\nwrite_bytes:")
	if _, err := fmt.Sscan(rest, &written); err != nil {
		return 0, 0, fmt.Errorf("read what it wrote: %w", err)
	}
	return time.Duration(user+system) * time.Second / userHz, written, nil
}
