package api

import (
	"context"
	"strconv"
	"sync"
	"time"
)

// The phases of a request that Server-Timing and the slow log show.
const (
	// PhaseAuth is deciding who asks.
	PhaseAuth = "auth"
	// PhaseLedger is waiting for the cluster: proposals and linearizable views.
	PhaseLedger = "ledger"
	// PhaseStore is waiting for the store of layers.
	PhaseStore = "store"
)

// maxPhases bounds what one request may record.
const maxPhases = 8

// timing adds up the phases of one request. Safe for concurrent use.
type timing struct {
	mu     sync.Mutex // guards phases
	phases []phase
	// first is where the phases of a pull fit.
	first [2]phase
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
		t.phases = t.first[:0]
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

// header answers the value of Server-Timing (W3C Server Timing, section 3): durations in milliseconds.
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

// validPhase: lower-case letters, so that the name is a token of the header.
func validPhase(name string) bool {
	for i := range len(name) {
		if name[i] < 'a' || name[i] > 'z' {
			return false
		}
	}
	return name != "" && len(name) <= 16
}

// Phase begins a phase of the request that ctx belongs to, and answers the function that ends
// it. Phases of one name add up. Outside a request it does nothing.
func Phase(ctx context.Context, name string) (end func()) {
	x := exchangeOf(ctx)
	if x == nil {
		return func() {}
	}
	begin := time.Now()
	return func() { x.timing.add(name, time.Since(begin)) }
}

// Spent adds d to a phase of the request that ctx belongs to.
func Spent(ctx context.Context, name string, d time.Duration) {
	if x := exchangeOf(ctx); x != nil {
		x.timing.add(name, d)
	}
}
