package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

const (
	// exitTimeout limits how long a removed node may keep running after it can reach the others again.
	exitTimeout = time.Minute
	// exitNotFound is the exit code of a command whose object does not exist.
	exitNotFound = 3
	// exitRemoved is the exit code of a node that is no longer a member.
	exitRemoved = 4
)

// remove removes a running, partitioned node from the cluster while clients keep sending requests to it (I10). The node
// cannot know until the partition heals. Then it may forward pending requests until it learns of its removal, but must not
// acknowledge any of them. It exits, and comes back as a new member with its old name and addresses.
func remove(_ context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	n, err := a.take(rng)
	if err != nil {
		return nil, "", err
	}
	pairs, _ := bothWays(a, rng, n)
	join, err := a.mesh.Set(pairs, proxy.Hole())
	if err != nil {
		return nil, "", err
	}
	by, err := a.findLeader(30 * time.Second) // never n, which is claimed
	if err == nil {
		err = removeFrom(by, n)
	}
	if err != nil {
		n.Proc.AllowExit() // the removal may have succeeded anyway
		return healFunc(join), n.Name, err
	}
	back := a.absences.begin(n.Name)
	heal := func(context.Context) error {
		n.Proc.AllowExit() // not earlier: a partitioned node cannot learn of its removal
		join()
		err := checkRemovedNodeExit(n)
		a.cluster.Wipe(n)
		back()
		a.cluster.Restart(n)
		return errors.Join(err, a.waitHealthy())
	}
	return heal, n.Name, nil
}

// removeFrom removes a node as an operator would, retrying while the outcome is unknown.
func removeFrom(by, n *harness.Node) (err error) {
	for tries := range 5 {
		var exit *exec.ExitError
		if _, err = by.CLI("cluster", "remove", n.Name, "--yes", "--force"); err == nil || tries > 0 && errors.As(err, &exit) && exit.ExitCode() == exitNotFound {
			return nil
		}
		harness.Sleep(context.Background(), time.Second)
	}
	return err
}

// checkRemovedNodeExit waits for a removed node to exit, and checks its exit code and last messages. The node never runs
// afterwards.
func checkRemovedNodeExit(n *harness.Node) error {
	err := n.Proc.WaitExit(exitTimeout)
	if !n.Proc.Exited() {
		n.Proc.Kill()
		return fmt.Errorf("it was removed: %w", err)
	}
	if code := n.Proc.Cmd.ProcessState.ExitCode(); code != exitRemoved {
		return n.Proc.RecordBadExit("was removed and ended with exit code %d, want %d", code, exitRemoved)
	}
	if log := harness.Tail(filepath.Join(n.LogDir, n.Name+".log"), 10); !strings.Contains(log, "was removed from the cluster") {
		return n.Proc.RecordBadExit("was removed and does not say so: %s", log)
	}
	return nil
}

// absences records the periods in which nodes were not members. It is safe for concurrent use.
type absences struct {
	mu  sync.Mutex // guards all
	all []absence
}

type absence struct {
	node        string
	from, until time.Time // until is zero while the absence lasts
}

// begin records that a node's removal was just acknowledged. The returned function records that the node is about to rejoin.
func (s *absences) begin(node string) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := len(s.all)
	s.all = append(s.all, absence{node: node, from: time.Now()})
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all[i].until = time.Now()
	}
}

// since returns the absences relative to the start of a history. Call it after taking the operations from the history, so
// that none of them started after the end of an absence that still looks open.
func (s *absences) since(began time.Time) (reported []check.Absence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.all {
		a := check.Absence{Node: one.node, From: one.from.Sub(began)}
		if !one.until.IsZero() {
			a.Until = one.until.Sub(began)
		}
		reported = append(reported, a)
	}
	return reported
}

func TestCurrentAndPastAbsencesAreReported(t *testing.T) {
	var s absences
	began := time.Now()
	end := s.begin("n1")
	s.begin("n2")
	if reported := s.since(began); len(reported) != 2 || reported[0].Node != "n1" || reported[0].From <= 0 || reported[0].Until != 0 {
		t.Errorf("during the absence: %+v", reported)
	}
	end()
	if reported := s.since(began); reported[0].Until < reported[0].From || reported[1].Until != 0 {
		t.Errorf("after the first absence: %+v", reported)
	}
}
