package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// watcher polls every node throughout the run. States and terms are checked at the end (I5, I6, I8), and failed reads by
// digest immediately (I13).
type watcher struct {
	workload *workload
	fixed    string // path of a manifest that is pushed before the run and never deleted

	mu            sync.Mutex // guards the fields below
	states        []check.State
	leaders       []check.Leader    // confirmed leaderships
	claimedTerms  map[string]uint64 // by node ID: the term in which it claimed to lead in the previous poll
	ready         map[string]int    // by name: 1 + its number of faults when it was last seen ready
	sentinelReads int               // number of sentinel reads that were checked
	healed        []check.Recovery
}

// sentinelClass marks the watcher's own reads, which are not part of the availability statistics.
const sentinelClass = "sentinel"

const (
	pollInterval = 500 * time.Millisecond
	pollTimeout  = 2 * time.Second
	// leaderWait is how long a node with access rules waits for a leader before it uses its last known permissions.
	leaderWait = 3 * time.Second
)

func newWatcher(c *workload, fixed string) *watcher {
	return &watcher{workload: c, fixed: fixed, claimedTerms: map[string]uint64{}, ready: map[string]int{}}
}

// run polls until ctx is done.
func (w *watcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		w.pollAll()
		pause(ctx, pollInterval)
	}
}

// pollAll polls all nodes concurrently.
func (w *watcher) pollAll() {
	var group sync.WaitGroup
	for _, d := range w.workload.testbed.endpoints() {
		group.Go(func() { w.pollNode(d) })
		group.Go(func() { w.sentinel(d) })
	}
	group.Wait()
}

// pollNode reads the state and the metrics of one node, if it responds. The state of a node that is not ready is ignored: after
// a kill or a power cut, it may lack its last entries until it has applied them again (I6).
func (w *watcher) pollNode(d endpoint) {
	_, notReady := harness.HTTPGet("http://"+d.debug+"/readyz", pollTimeout)
	body, err := harness.HTTPGet("http://"+d.debug+"/debug/state", pollTimeout)
	if err != nil {
		return
	}
	var s harness.NodeState
	if err := json.Unmarshal(body, &s); err != nil || s.Node == "" {
		return
	}
	if notReady == nil {
		w.state(s)
	}
	if body, err = harness.HTTPGet("http://"+d.debug+"/metrics", pollTimeout); err == nil {
		w.checkMetrics(d, s.Node, readMetrics(body))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if now, ok := w.workload.testbed.endpointOf(d.name); notReady == nil && ok && now == d && !d.taken {
		w.ready[d.name] = d.claims + 1
	}
}

// state records a node's applied index and hash.
func (w *watcher) state(s harness.NodeState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.states = append(w.states, check.State{Node: s.Node, At: w.workload.history.Now(), Index: s.Applied, Hash: s.Hash})
}

// recovered records a node's recovery time.
func (w *watcher) recovered(r check.Recovery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.healed = append(w.healed, r)
}

// facts returns the recorded observations.
func (w *watcher) facts() *check.Facts {
	w.mu.Lock()
	defer w.mu.Unlock()
	return &check.Facts{States: w.states, Leaders: w.leaders, Recoveries: w.healed,
		Bounds: check.Bounds{Heal: recoveryBound()}}
}

// checkMetrics checks a node's metrics for panics and divergence, and records its leadership (I8). Leadership counts only if two
// polls in a row report the same term, because role and term are not read atomically.
func (w *watcher) checkMetrics(d endpoint, id string, m map[string]float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, reported := range []string{"pontoon_http_panics_total", "pontoon_state_panics_total"} {
		if _, tells := m[reported]; !tells {
			w.workload.violation("metrics", "%s does not tell its %s: nobody would see any", d.name, reported)
		}
	}
	for _, never := range []string{"pontoon_http_panics_total", "pontoon_state_panics_total", "pontoon_state_diverged_total"} {
		if m[never] > 0 {
			w.workload.violation("metrics", "%s: %s is %v", d.name, never, m[never])
		}
	}
	term := uint64(m["pontoon_raft_term"])
	if m["pontoon_raft_leader"] != 1 {
		delete(w.claimedTerms, id)
	} else {
		if w.claimedTerms[id] == term {
			w.leaders = append(w.leaders, check.Leader{Term: term, Node: id})
		}
		w.claimedTerms[id] = term
	}
}

// readMetrics returns the sum of the series of each metric.
func readMetrics(body []byte) map[string]float64 {
	sums := map[string]float64{}
	for line := range strings.Lines(string(body)) {
		series, value, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || strings.HasPrefix(line, "#") {
			continue
		}
		name, _, _ := strings.Cut(series, "{")
		if v, err := strconv.ParseFloat(value[strings.LastIndexByte(value, ' ')+1:], 64); err == nil {
			sums[name] += v
		}
	}
	return sums
}

// sentinel reads a manifest by digest from a node. A running node that has been ready must serve it, whatever happens to the
// others (I13). That is checked only while all active faults are confined.
func (w *watcher) sentinel(d endpoint) {
	judged, asked := w.mustServe(d), time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), leaderWait+5*time.Second)
	defer cancel()
	client := w.workload.testbed.httpClient(w.workload.testbed.robot, false, false)
	o := check.Operation{Client: -1, Node: d.name, Class: sentinelClass, Kind: "sentinel", Repo: "sentinel", Input: w.fixed, Call: w.workload.history.Now()}
	a, err := exchange(ctx, client, "https://"+d.addr, request{method: http.MethodGet, path: w.fixed, header: acceptManifests})
	o.Status, o.Outcome, o.Return = a.Status, check.Judge(check.ManifestGet, a.Status, err), w.workload.history.Now()
	if err != nil {
		o.Error = err.Error()
	}
	w.workload.history.Add(o)
	if !judged || !w.mustServe(d) {
		return
	}
	w.mu.Lock()
	w.sentinelReads++
	w.mu.Unlock()
	switch {
	case err != nil && harness.Stalls.ExcusesDelay(w.workload.testbed.t, asked, time.Second, err): // the whole machine was stalled
	case a.Status != http.StatusOK || err != nil:
		w.workload.violation("I13", "%s, which runs and was ready, does not answer by digest: %d %.200s %v", d.name, a.Status, a.Body, err)
	case !strings.HasSuffix(w.fixed, "/"+harness.DigestOf(a.Body)):
		w.workload.violation("I3", "%s: the bytes of %s have digest %s", d.name, w.fixed, harness.DigestOf(a.Body))
	}
}

// mustServe reports whether the node is required to serve reads by digest at the moment.
func (w *watcher) mustServe(d endpoint) bool {
	excused := false
	w.workload.testbed.active.Range(func(_, confined any) bool {
		excused = !confined.(bool)
		return !excused
	})
	now, ok := w.workload.testbed.endpointOf(d.name)
	w.mu.Lock()
	defer w.mu.Unlock()
	return !excused && ok && now == d && !d.taken && w.ready[d.name] == d.claims+1
}

// collector requests GC cycles continuously, from each node in turn.
type collector struct {
	workload *workload
	binary   string

	mu     sync.Mutex // guards the fields below
	cycles int
	keys   int64
	failed map[string]int
}

func (l *collector) run(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		endpoints := l.workload.testbed.endpoints()
		out, err := l.cycle(ctx, endpoints[i%len(endpoints)])
		l.mu.Lock()
		// While one region's store is down, the command fails, but the cycle still deletes in the other stores.
		l.keys += harness.SumMatches(harness.DeletedKeysPattern, out)
		if err == nil {
			l.cycles++
		} else if ctx.Err() == nil {
			l.failed[clienttools.LastLines([]byte(err.Error()), 1)]++
		}
		l.mu.Unlock()
		pause(ctx, time.Second)
	}
}

func (l *collector) cycle(ctx context.Context, d endpoint) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*testbedGrace())
	defer cancel()
	cmd := exec.CommandContext(ctx, l.binary, "gc", "run", "--wait", "--delete-leftovers", "--yes", "--output", "json", "--config", d.config)
	var complaints strings.Builder
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	if err != nil {
		return string(out), fmt.Errorf("%w: %s", err, complaints.String())
	}
	return string(out), nil
}
