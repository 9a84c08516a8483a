package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/console"
	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/memnet"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// jobsConfig enables the features that need no other server. chaos/e2e/job_health_test.go has the others.
const jobsConfig = `version: 0.1
cluster: {datadir: DIR/data, disk: {minfree: 1MiB, ballast: 0}}
http: {debug: {addr: none}}
storage: {filesystem: {rootdirectory: DIR/store}}
replica: {filesystem: {rootdirectory: DIR/replica}}
cache: {size: 1MiB, minfree: 0}
console: {enabled: true}
anomaly: {enabled: true}
audit: {rotate: 1m}
backup: {schedule: "@every 2m"}
gc: {schedule: "@every 2m"}
scrub: {interval: 2m}
`

// simulateNode runs test with a whole single node, in simulated time.
func simulateNode(t *testing.T, test func(*testing.T, *registry), env ...string) {
	t.Helper()
	simulatePreparedNode(t, func(*registry) {}, test, env...)
}

// simulatePreparedNode is like simulateNode, and calls prepare before the node runs.
func simulatePreparedNode(t *testing.T, prepare func(*registry), test func(*testing.T, *registry), env ...string) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a node: make test has it")
	}
	// The race detector crashes if two threads run simulated timers at once (golang/go#78156), and the jobs' timers often coincide.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))) // The cluster's certificates are valid from 2020.
		dir := socketDir(t)
		if err := os.Mkdir(dir+"/replica", 0o700); err != nil {
			t.Fatal(err)
		}
		c := parseConfig(t, strings.ReplaceAll(jobsConfig, "DIR", dir), env...)
		process := testProcess()
		process.Simulation = simulatedNetwork{memnet.New()}
		r, err := open(t.Context(), c.Config, process, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		prepare(r)
		ready, stopped := make(chan struct{}), make(chan error)
		r.listener.onReady = func(string) { close(ready) }
		go func() { stopped <- r.run(t.Context()) }()
		t.Cleanup(func() {
			if err := <-stopped; err != nil {
				t.Error(err)
			}
		})
		<-ready
		test(t, r)
	})
}

// A job that never reports becomes overdue, so this also proves that every job reports.
func TestAHealthyNodeNeverHasAJobProblem(t *testing.T) {
	simulateNode(t, func(t *testing.T, r *registry) {
		for began := time.Now(); time.Since(began) < 12*time.Minute && !t.Failed(); time.Sleep(7 * time.Second) {
			for _, job := range r.jobs.health.Status(t.Context()) {
				if len(job.Problems) > 0 {
					t.Errorf("after %v, %s has %q", time.Since(began), job.Name, job.Problems)
				}
			}
		}
	})
}

// viewsOfJob reports for each view whether it shows a problem of the named job.
func viewsOfJob(t *testing.T, r *registry, pages http.Handler, name string) map[string]bool {
	t.Helper()
	get := func(h http.Handler, path string) string {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+path, nil))
		if w.Code != http.StatusOK {
			t.Fatalf("%s responds with %d: %s", path, w.Code, w.Body)
		}
		return w.Body.String()
	}
	status, err := r.status.Status(t.Context())
	if err != nil || !status.GetNode().GetReady() {
		t.Fatalf("the node is not ready: %v, %v", status, err)
	}
	diagnosis, err := r.doctor.Examine(t.Context(), &adminv1.ExamineRequest{})
	if err != nil {
		t.Fatal(err)
	}
	lines := words.Status(status, time.Now(), (*timestamppb.Timestamp).String)
	series := fmt.Sprintf("pontoon_job_problems{member=%q,name=%q} 1", r.cfg.Cluster.NodeName, name)
	return map[string]bool{
		"status":  strings.Contains(fmt.Sprint(lines), "(job "+name+" on"),
		"doctor":  strings.Contains(diagnosis.String(), "(job "+name+")") && diagnosis.GetVerdict() != "ok",
		"console": strings.Contains(get(pages, "/ui/cluster"), "(job "+name+" on"),
		"metric":  strings.Contains(get(r.metrics.Handler(), "/metrics"), series),
	}
}

// Each job's registration is replaced in turn by one that fails.
func TestEveryViewShowsEachBrokenJobWithinAMinute(t *testing.T) {
	simulateNode(t, func(t *testing.T, r *registry) {
		mounts := map[string]http.Handler{}
		if err := r.openConsole(r.adminSocket.server.Handler, mounts); err != nil {
			t.Fatal(err)
		}
		expect := func(name, state string, want bool) {
			for view, got := range viewsOfJob(t, r, mounts[console.Path], name) {
				if got != want {
					t.Errorf("%s %s, and %s shows a problem: %v", name, state, view, got)
				}
			}
		}
		time.Sleep(time.Minute)
		for _, job := range r.jobs.health.Status(t.Context()) {
			_ = r.jobs.health.Run(t.Context(), job.Name, job.Leader, func(ctx context.Context) error {
				health.Done(ctx, errors.New("broken"), time.Time{})
				time.Sleep(6 * time.Second)
				expect(job.Name, "fails", true)
				return nil
			})
		}
		_ = r.jobs.health.Run(t.Context(), "backup", true, func(ctx context.Context) error {
			time.Sleep(time.Minute)
			expect("backup", "hangs", true)
			health.Done(ctx, nil, time.Time{})
			expect("backup", "has recovered", false)
			return nil
		})
	})
}

// simulatedNetwork is a Simulation that skips no time.
type simulatedNetwork struct{ *memnet.Network }

func (simulatedNetwork) Skipped() time.Duration { return 0 }
