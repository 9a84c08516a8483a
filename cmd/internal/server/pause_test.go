package server

import (
	"context"
	"errors"
	"os"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pauseProbe is a job without a check of its own, which is registered under the name of a real job.
type pauseProbe struct {
	name string
	// waits says for each state of the cluster whether the job must be stopped.
	waits   map[string]bool
	running atomic.Int32
}

func (p *pauseProbe) run(ctx context.Context) error {
	p.running.Add(1)
	defer p.running.Add(-1)
	<-ctx.Done()
	return nil
}

// documentedProbes returns a probe for each job that the manual lists as paused, and for one other job.
func documentedProbes(t *testing.T) []*pauseProbe {
	t.Helper()
	page, err := os.ReadFile("../../../deploy/docs/reference/restored-state.md")
	signtest.Must(t, err)
	rows := regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\| (\\w+) \\| (\\w+) \\|").FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		t.Fatal("the manual lists no paused jobs")
	}
	probes := []*pauseProbe{{name: "usage"}}
	for _, row := range rows {
		waits := map[string]bool{"restored": row[2] == "waits", "outdated": row[3] == "waits"}
		probes = append(probes, &pauseProbe{name: row[1], waits: waits})
	}
	return probes
}

// restoreEmptyCluster returns a data directory that was restored just before the simulated time begins.
func restoreEmptyCluster(t *testing.T) string {
	t.Helper()
	dir, now := socketDir(t), time.Date(2025, 12, 31, 23, 59, 0, 0, time.UTC)
	into, err := cluster.OpenRestoration(dir)
	signtest.Must(t, err)
	source, err := meta.NewSolo(into.Store(), now.UnixNano)
	signtest.Must(t, err)
	signtest.Must(t, source.Close())
	signtest.Must(t, into.Found(now))
	_, err = into.Finish()
	signtest.Must(t, errors.Join(err, into.Close()))
	return dir
}

func TestANodeStopsTheDocumentedJobsDuringEachPause(t *testing.T) {
	probes := documentedProbes(t)
	register := func(r *registry) {
		for _, p := range probes {
			addLeaderJob(r.node, p.name, p.run)
			r.addNodeJob(untilShutdown, p.name, p.run)
		}
	}
	simulatePreparedNode(t, register, func(t *testing.T, r *registry) {
		expect := func(state string) {
			t.Helper()
			time.Sleep(5 * time.Second)
			for _, p := range probes {
				want := int32(2) // as a leader job and as a node job
				if p.waits[state] {
					want = 0
				}
				if got := p.running.Load(); got != want {
					t.Errorf("the cluster is %s: %d probes of %s run, want %d", state, got, p.name, want)
				}
			}
		}
		propose := func(ledger meta.Ledger, c *metav1.Command) {
			t.Helper()
			c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "system:pause", Method: "system"}}
			_, err := ledger.Propose(t.Context(), c)
			signtest.Must(t, err)
		}

		// The first two commands bypass the guard, like those from another node.
		expect("restored")
		propose(r.node, &metav1.Command{Kind: &metav1.Command_ResumeWebhooks{ResumeWebhooks: &metav1.ResumeWebhooks{}}})
		expect("resumed")
		propose(r.node, meta.PauseOutdated(string(succession.NewerMarker), 0))
		expect("outdated")
		resume, _, err := r.status.PlanResume(t.Context())
		signtest.Must(t, err)
		propose(r.ledger, &metav1.Command{Kind: &metav1.Command_ResumeWebhooks{ResumeWebhooks: resume}})
		expect("resumed again")
	}, "REGISTRY_CLUSTER_DATADIR="+restoreEmptyCluster(t))
}

func TestAPauseAfterARestoreMakesNoJobOverdue(t *testing.T) {
	simulateNode(t, func(t *testing.T, r *registry) {
		time.Sleep(time.Minute)
		for _, job := range r.jobs.health.Status(t.Context()) {
			if !job.Due.IsZero() && time.Since(job.Due) > 30*time.Second {
				t.Errorf("%s has been due since %v: %q", job.Name, job.Due, job.Problems)
			}
		}
	}, "REGISTRY_CLUSTER_DATADIR="+restoreEmptyCluster(t))
}
