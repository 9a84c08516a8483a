package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// The sides that have a column of their own in the table.
const (
	Pontoon      = "Pontoon"
	Distribution = "distribution"
	Zot          = "zot"
)

// defaultLimit bounds a turn, and what is prepared for it.
const defaultLimit = 2 * time.Minute

// Load is one thing that several servers are asked to do.
type Load struct {
	Name    string // by which it is chosen
	Title   string // for the table
	Figures []Figure
	Sides   []Side        // the first is compared with each of the others
	Rounds  int           // where it is to have fewer or more than the others; 0: as many
	Limit   time.Duration // of a turn; a side that needs longer has no further ones. 0: two minutes
}

// Side is one server under a load.
type Side struct {
	Name   string
	Absent string // why it takes no part; empty: it does
	Only   string // the name of the one figure that says something of it; empty: all do
	// Prepare comes before each turn, and is neither timed nor metered; nil: nothing.
	Prepare func(context.Context) error
	Turn    func(context.Context) Work
	// Meter begins to count what a turn costs, and returns what ends that; nil: nothing is known.
	Meter func() func() Cost
}

// Cost is what the servers spent during a turn, on whatever they did.
type Cost struct {
	CPU       float64        `json:"cpu_seconds"`  // of the side's processes together
	Memory    int64          `json:"memory_bytes"` // their peaks together
	Proposals int            `json:"proposals,omitempty"`
	S3        map[string]int `json:"s3_requests,omitempty"` // by operation
	S3CPU     float64        `json:"s3_cpu_seconds"`
	S3Bytes   int64          `json:"s3_bytes"` // that the S3 server wrote, to connections and files
}

func (c Cost) requests() (sum int) {
	for _, count := range c.S3 {
		sum += count
	}
	return sum
}

// Turn is what a side did in one round.
type Turn struct {
	Work
	Cost
	P50 float64 `json:"p50_ms"`
	P99 float64 `json:"p99_ms"`
}

// Result is what became of a load.
type Result struct {
	Name    string    `json:"name"`
	Title   string    `json:"title"`
	Seconds float64   `json:"seconds"` // with all that was prepared
	Rows    []Row     `json:"rows"`
	Sides   []Outcome `json:"sides"`
}

// Outcome is what became of a side.
type Outcome struct {
	Name    string `json:"name"`
	Absent  string `json:"absent,omitempty"`
	Failed  int    `json:"failed"`
	Failure string `json:"failure,omitempty"` // one of them
	Turns   []Turn `json:"turns"`
}

// Run gives each side a turn in each round.
func (l Load) Run(ctx context.Context, rounds int) Result {
	r, began := Result{Name: l.Name, Title: l.Title}, time.Now()
	for _, s := range l.Sides {
		r.Sides = append(r.Sides, Outcome{Name: s.Name, Absent: s.Absent})
	}
	for round := range cmp.Or(l.Rounds, rounds) {
		for i := range l.Sides {
			if i = (i + round) % len(l.Sides); r.Sides[i].Absent == "" {
				r.Sides[i].take(ctx, l.Sides[i], cmp.Or(l.Limit, defaultLimit))
			}
		}
	}
	for _, f := range l.Figures {
		r.Rows = append(r.Rows, f.row(l.Sides, r.Sides))
	}
	r.Seconds = time.Since(began).Seconds()
	return r
}

// take adds a turn, or says why the side has no more.
func (o *Outcome) take(ctx context.Context, s Side, limit time.Duration) {
	if s.Prepare != nil {
		ctx, cancel := context.WithTimeout(ctx, defaultLimit)
		defer cancel()
		if err := s.Prepare(ctx); err != nil {
			o.Absent, o.Failure = "could not be prepared", err.Error()
			return
		}
	}
	spent := func() Cost { return Cost{} }
	if s.Meter != nil {
		spent = s.Meter()
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	w := s.Turn(ctx)
	late := ctx.Err() != nil
	turn := Turn{Work: w, Cost: spent(), P50: w.percentile(50), P99: w.percentile(99)}
	turn.Latencies = nil
	if errors.Is(w.Err, ErrNoAPI) {
		o.Absent = ErrNoAPI.Error()
		return
	}
	if late {
		o.Absent = fmt.Sprintf("takes more than %v", limit)
	} else if w.Operations == 0 && w.Failed > 0 { // its latency would be 0
		o.Absent = "failed"
	}
	if w.Err != nil {
		o.Failure = w.Err.Error()
	}
	o.Failed += w.Failed
	o.Turns = append(o.Turns, turn)
}
