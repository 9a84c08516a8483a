package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api/logging"
)

// Node is the view of the node that the health and debug endpoints need.
type Node interface {
	// Ready returns nil if the node can serve all requests, and otherwise the reason. It should return soon after ctx is
	// done.
	Ready(ctx context.Context) error
	// Started reports whether the node has been ready at least once since the process started.
	Started() bool
	// DebugState returns the value that /debug/state encodes as JSON, such as the applied index, the term and the state
	// hash.
	DebugState() any
}

// Check is an additional health check. Unless it is advisory, it must pass for the node to be ready.
type Check struct {
	// Name identifies the check in reports. It consists of lower-case letters, digits, '-' and '_'.
	Name string
	// Advisory means that a failure is reported but does not affect readiness, because the node can still serve requests.
	Advisory bool
	// Timeout limits one run. The default is 2s, and the maximum is 30s.
	Timeout time.Duration
	// Run performs the check. It should return soon after ctx is done. Otherwise the check is reported as failing, and is
	// not started again until the call has returned.
	Run func(ctx context.Context) error
}

// HealthConfig configures a Health.
type HealthConfig struct {
	// Node is the node whose readiness is reported. It is required.
	Node Node
	// ServesPulls reports whether a node that is not ready can still serve pulls. It may be nil, and must not block.
	ServesPulls func() bool
	// Checks run concurrently with Node.Ready. There may be at most 32.
	Checks []Check
	// Fresh is how long a report is cached, so that frequent probes cause no extra work. The default is 1s.
	Fresh time.Duration
}

// Validate returns an error for the first invalid field.
func (c HealthConfig) Validate() error {
	if c.Node == nil {
		return errors.New("health config: Node is required")
	}
	if len(c.Checks) > 32 {
		return fmt.Errorf("health config: %d checks, at most 32", len(c.Checks))
	}
	names := map[string]bool{nodeCheck: true}
	for _, ch := range c.Checks {
		if !validCheckName(ch.Name) || names[ch.Name] || ch.Run == nil {
			return fmt.Errorf("health check %q: expected a function and a name of its own, of a-z 0-9 - _", ch.Name)
		}
		names[ch.Name] = true
		if ch.Timeout < 0 || ch.Timeout > 30*time.Second {
			return fmt.Errorf("health check %s: timeout %v is not between 0 and 30s", ch.Name, ch.Timeout)
		}
	}
	return nil
}

func validCheckName(name string) bool {
	for _, c := range name {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_' {
			return false
		}
	}
	return name != "" && len(name) <= 64
}

// nodeCheck is the name under which Node.Ready is reported.
const nodeCheck = "node"

// Result is the outcome of one check.
type Result struct {
	Name string `json:"name"`
	OK   bool   `json:"ok"`
	// Advisory is true if the result does not affect readiness.
	Advisory bool    `json:"advisory,omitempty"`
	Error    string  `json:"error,omitempty"`
	Millis   float64 `json:"milliseconds"`
	// TimedOut is true if the check did not return within its timeout.
	TimedOut bool `json:"-"`
}

// Report is the outcome of all checks at one time.
type Report struct {
	Ready   bool      `json:"ready"`
	Started bool      `json:"started"`
	At      time.Time `json:"at"`
	Checks  []Result  `json:"checks"`
	// Pulls is true if the node is ready for pulls, possibly without a quorum.
	Pulls bool `json:"pulls"`
}

// Health determines whether the node is ready. It runs checks only on demand, and it is safe for concurrent use.
type Health struct {
	cfg      HealthConfig
	checks   []*checkRunner
	draining atomic.Bool
	started  atomic.Bool

	mu      sync.Mutex // guards last and running
	last    *Report
	running chan struct{} // closed when the current run ends; nil if there is none
}

// NewHealth validates c and returns a Health. It does not run any check.
func NewHealth(c HealthConfig) (*Health, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.Fresh = orDefault(c.Fresh, time.Second)
	h := &Health{cfg: c}
	for _, ch := range append([]Check{{Name: nodeCheck, Run: c.Node.Ready}}, c.Checks...) {
		ch.Timeout = orDefault(ch.Timeout, 2*time.Second)
		h.checks = append(h.checks, &checkRunner{Check: ch})
	}
	return h, nil
}

// Drain makes the node report itself as not ready, immediately and permanently.
func (h *Health) Drain() { h.draining.Store(true) }

// Startup reports whether the node has ever been ready for pulls. Until then it runs the checks, because an orchestrator
// sends no readiness probes before the startup probe succeeds.
func (h *Health) Startup(ctx context.Context) bool {
	return h.Started() || h.Report(ctx).Started
}

// Started reports whether the node is known to have been ready at least once. It does not run the checks.
func (h *Health) Started() bool {
	if !h.started.Load() && h.cfg.Node.Started() {
		h.started.Store(true)
	}
	return h.started.Load()
}

// Report returns the cached report if it is fresh, and otherwise runs the checks. Concurrent callers share one run. If
// ctx is done while the caller waits for another caller's run, Report returns a not-ready report that says so.
func (h *Health) Report(ctx context.Context) Report {
	if h.draining.Load() {
		return Report{Started: h.Started(), At: time.Now(), Checks: []Result{{Name: "drain", Error: "the node is shutting down"}}}
	}
	for {
		h.mu.Lock()
		if h.last != nil && time.Since(h.last.At) < h.cfg.Fresh {
			r := *h.last
			h.mu.Unlock()
			return r
		}
		running := h.running
		if running == nil {
			running = make(chan struct{})
			h.running = running
			h.mu.Unlock()
			return h.run(ctx, running)
		}
		h.mu.Unlock()
		select {
		case <-running:
		case <-ctx.Done():
			unfinished := Result{Name: nodeCheck, Error: "the request ended before the checks did"}
			return Report{Started: h.Started(), At: time.Now(), Checks: []Result{unfinished}}
		}
	}
}

// run runs all checks. It ignores the cancellation of ctx, because other callers share the result.
func (h *Health) run(ctx context.Context, running chan struct{}) Report {
	ctx = context.WithoutCancel(ctx)
	r := Report{Checks: make([]Result, len(h.checks))}
	var wg sync.WaitGroup
	for i, c := range h.checks {
		wg.Go(func() { r.Checks[i] = c.result(ctx) })
	}
	wg.Wait()
	othersPass := !slices.ContainsFunc(r.Checks[1:], func(c Result) bool { return !c.OK && !c.Advisory })
	servesPulls := r.Checks[0].OK || (h.cfg.ServesPulls != nil && h.cfg.ServesPulls())
	r.Ready, r.Pulls = othersPass && r.Checks[0].OK, othersPass && servesPulls
	if servesPulls { // an orchestrator must not keep restarting a node that is cut off
		h.started.Store(true)
	}
	r.Started, r.At = h.Started(), time.Now()
	h.mu.Lock()
	h.last, h.running = &r, nil
	h.mu.Unlock()
	close(running)
	return r
}

var errNoResponse = errors.New("no response")

// checkRunner runs a Check, at most one call at a time.
type checkRunner struct {
	Check
	mu      sync.Mutex    // guards running
	running chan struct{} // closed when the current call returns; nil if there is none
}

func (c *checkRunner) result(ctx context.Context) Result {
	begin := time.Now()
	err := c.call(ctx)
	res := Result{Name: c.Name, OK: err == nil, Advisory: c.Advisory, Millis: float64(time.Since(begin).Microseconds()) / 1000}
	if err != nil {
		res.Error, res.TimedOut = err.Error(), errors.Is(err, errNoResponse)
	}
	return res
}

// call runs the check, and stops waiting at the timeout even if the check ignores its context, for example because a disk
// hangs. At most one goroutine per check is left behind, and Health.wait waits for it.
func (c *checkRunner) call(ctx context.Context) error {
	running := c.begin()
	if running == nil {
		return errors.New("the previous run has not returned")
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	result := make(chan error, 1)
	go func() {
		defer c.end(running)
		defer cancel()
		result <- c.runRecovering(ctx)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-result: // prefer the check's own error, which is more specific
		return err
	case <-time.After(10 * time.Millisecond): // give the check a moment to return its error
		return fmt.Errorf("%w within %v", errNoResponse, c.Timeout)
	}
}

func (c *checkRunner) begin() chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running != nil {
		return nil
	}
	c.running = make(chan struct{})
	return c.running
}

func (c *checkRunner) end(running chan struct{}) {
	c.mu.Lock()
	c.running = nil
	c.mu.Unlock()
	close(running)
}

func (c *checkRunner) runRecovering(ctx context.Context) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("check panicked: %v", p)
		}
	}()
	return c.Run(ctx)
}

// wait waits for checks that are still running. It returns the names of those that have not returned when ctx is done.
func (h *Health) wait(ctx context.Context) (stuck []string) {
	for _, c := range h.checks {
		c.mu.Lock()
		running := c.running
		c.mu.Unlock()
		if running == nil {
			continue
		}
		select {
		case <-running:
		case <-ctx.Done():
			stuck = append(stuck, c.Name)
		}
	}
	return stuck
}

// LogCheck returns an advisory check that fails while the log is not being read or cannot be written. The node keeps serving
// requests in that case.
func LogCheck(log *slog.Logger) Check {
	return Check{Name: "log", Advisory: true, Run: func(context.Context) error {
		if queue := logging.QueueOf(log); queue != nil {
			return queue.Check()
		}
		return nil
	}}
}
