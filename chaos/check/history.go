package check

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// ErrFull means that a history had no room for an operation. An incomplete history proves nothing.
var ErrFull = errors.New("the history is full: remove checked operations more often, or increase its size")

// maxError is the maximum length of a recorded error message, in bytes.
const maxError = 512

// Record is one line of a history file. Exactly one field is set.
type Record struct {
	Run       *Run       `json:"run,omitempty"`
	Operation *Operation `json:"op,omitempty"`
	Fault     *Fault     `json:"fault,omitempty"`
}

// Run is the first line of a history file.
type Run struct {
	Seed  uint64    `json:"seed"`
	Began time.Time `json:"began"`
}

// History records the operations of concurrent clients. It writes each operation as a line of JSON and keeps it in memory
// until Take removes it. After that it retains only a Sample, and a full copy of each TagPut (about 400 bytes). It is
// safe for concurrent use.
type History struct {
	began time.Time
	limit int

	mu      sync.Mutex // guards the fields below
	out     *bufio.Writer
	encoder *json.Encoder
	ops     []Operation
	writes  []Operation
	samples []Sample
	faults  []Fault
	err     error
}

// NewHistory starts the history of a run with the given seed. The writer may be nil. At most limit operations are kept
// until Take removes them.
func NewHistory(out io.Writer, seed uint64, limit int) *History {
	if out == nil {
		out = io.Discard
	}
	h := &History{began: time.Now(), limit: limit, out: bufio.NewWriterSize(out, 64<<10)}
	h.encoder = json.NewEncoder(h.out)
	h.write(Record{Run: &Run{Seed: seed, Began: h.began}})
	return h
}

// Began returns the instant from which all times in the history are measured.
func (h *History) Began() time.Time { return h.began }

// Now returns the monotonic time since the history began.
func (h *History) Now() time.Duration { return time.Since(h.began) }

// Add records a completed operation. A zero Return is replaced with the current time.
func (h *History) Add(o Operation) {
	if o.Return == 0 {
		o.Return = h.Now()
	}
	o.Error = o.Error[:min(len(o.Error), maxError)]
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := o.validate(); err != nil {
		h.fail(fmt.Errorf("record %s of client %d: %w", o.Kind, o.Client, err))
		return
	}
	if len(h.ops) >= h.limit {
		h.fail(ErrFull)
		return
	}
	h.ops = append(h.ops, o)
	if o.Kind == TagPut {
		h.writes = append(h.writes, o)
	}
	if s, ok := sampleOf(&o); ok {
		h.samples = append(h.samples, s)
	}
	h.write(Record{Operation: &o})
}

// AddFault records a fault that has ended.
func (h *History) AddFault(f Fault) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.faults = append(h.faults, f)
	h.write(Record{Fault: &f})
}

func (h *History) write(r Record) {
	if err := h.encoder.Encode(r); err != nil {
		h.fail(fmt.Errorf("write history: %w", err))
	}
}

// fail records err unless an earlier error is recorded.
func (h *History) fail(err error) {
	if h.err == nil {
		h.err = err
	}
}

// Take removes and returns the matching operations in order of completion. A nil function matches all. Take a
// repository's operations only when it is no longer in use and its requests have completed, so that its whole history is
// checked together.
func (h *History) Take(match func(*Operation) bool) []Operation {
	h.mu.Lock()
	defer h.mu.Unlock()
	var taken, left []Operation
	for i := range h.ops {
		if match == nil || match(&h.ops[i]) {
			taken = append(taken, h.ops[i])
		} else {
			left = append(left, h.ops[i])
		}
	}
	h.ops = left
	return taken
}

// Writes returns all TagPut operations so far, including those removed by Take.
func (h *History) Writes() []Operation {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Operation(nil), h.writes...)
}

// Samples returns the times and outcomes of all requests so far, including those removed by Take.
func (h *History) Samples() []Sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Sample(nil), h.samples...)
}

// Faults returns the faults that have ended.
func (h *History) Faults() []Fault {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Fault(nil), h.faults...)
}

// Len returns the number of requests so far, including those removed by Take.
func (h *History) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.samples)
}

// Err returns the first recording error. If it is not nil, the history is incomplete and the run is void.
func (h *History) Err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err
}

// Flush writes buffered records and returns the first recording error.
func (h *History) Flush() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.out.Flush(); err != nil {
		h.fail(fmt.Errorf("write history: %w", err))
	}
	return h.err
}
