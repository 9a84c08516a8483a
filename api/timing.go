package api

import (
	"context"
	"strconv"
	"sync"
	"time"
)

// These phases of a request appear in the Server-Timing header and in the log of slow requests.
const (
	// PhaseAuth is the time spent on authentication.
	PhaseAuth = "auth"
	// PhaseLedger is the time spent waiting for the metadata store: proposals and linearizable reads.
	PhaseLedger = "ledger"
	// PhaseStore is the time spent waiting for layer storage.
	PhaseStore = "store"
)

// maxPhases is the maximum number of distinct phases in one request.
const maxPhases = 8

// timing accumulates the duration of each phase of one request. It is safe for concurrent use.
type timing struct {
	mu     sync.Mutex // guards phases
	phases []phase
	// inline is the initial storage for phases. It is large enough that a pull does not allocate.
	inline [2]phase
}

type phase struct {
	name  string
	total time.Duration
}

func (t *timing) add(name string, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.phases {
		if t.phases[i].name == name {
			t.phases[i].total += d
			return
		}
	}
	if t.phases == nil {
		t.phases = t.inline[:0]
	}
	if len(t.phases) < maxPhases && validPhase(name) {
		t.phases = append(t.phases, phase{name, d})
	}
}

func (t *timing) snapshot() []phase {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]phase(nil), t.phases...)
}

// header returns the value of the Server-Timing header (W3C Server Timing, section 3), with durations in milliseconds.
func (t *timing) header(total time.Duration) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := make([]byte, 0, 128)
	for _, p := range t.phases {
		b = append(appendMetric(b, p.name, p.total), ", "...)
	}
	return string(appendMetric(b, "total", total))
}

func appendMetric(b []byte, name string, d time.Duration) []byte {
	const hundredth = time.Millisecond / 100
	n := int64((max(d, 0) + hundredth/2) / hundredth)
	b = strconv.AppendInt(append(append(b, name...), ";dur="...), n/100, 10)
	return append(b, '.', byte('0'+n/10%10), byte('0'+n%10))
}

// validPhase reports whether name consists of 1 to 16 lower-case letters, which makes it a valid token in the header.
func validPhase(name string) bool {
	for i := range len(name) {
		if name[i] < 'a' || name[i] > 'z' {
			return false
		}
	}
	return name != "" && len(name) <= 16
}

// Phase starts a phase of the request that ctx belongs to, and returns the function that ends it. The durations of phases
// with the same name are summed. Phase does nothing outside a request.
func Phase(ctx context.Context, name string) (end func()) {
	state := requestStateOf(ctx)
	if state == nil {
		return func() {}
	}
	begin := time.Now()
	return func() { state.timing.add(name, time.Since(begin)) }
}

// Spent adds d to a phase of the request that ctx belongs to.
func Spent(ctx context.Context, name string, d time.Duration) {
	if state := requestStateOf(ctx); state != nil {
		state.timing.add(name, d)
		state.tracePhase(ctx, name, d)
	}
}
