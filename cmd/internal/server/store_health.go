package server

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// storeHealth says whether the store serves, by what it answers to real requests: one whose keys were rotated or whose
// directory became read-only answers quickly, and answers no. What refuses everybody counts, as the driver's explain
// knows it; what is wrong with one request does not. Nobody has to push for it to be noticed: while no layer was written
// for a while, and after each refusal, a probe goes the way of a push and leaves nothing behind.
//
//	real request refused ─► ask the probe ─► refused too: not ok ─► the probe, or a real request, succeeds: ok
//	                                      └► allowed: not ok after refusalsBelieved real ones in a row
type storeHealth struct {
	explain func(error) string
	// probe goes the way of a push; see store.serves.
	probe func(context.Context) error
	log   *slog.Logger
	// wake has one in it when the probe is to be asked now.
	wake chan struct{}

	mu sync.Mutex // guards what follows
	// writing and reading are the two ways of layers.
	writing, reading passage
	// keys says why SIGHUP brings no new credentials; empty where it does.
	keys string
}

// passage is how one way of layers fares.
type passage struct {
	// name is for people.
	name string
	// refusal says why the store refuses, and what to do; empty while it does not.
	refusal string
	// inRow counts the refusals since the last success, last is when the last one came.
	inRow int
	last  time.Time
	// served is when it was last seen to work.
	served time.Time
	// probed: the probe was refused as well, so its success says that all is well.
	probed bool
}

const (
	// refusalsBelieved real requests that are refused in a row count although the probe is not refused.
	refusalsBelieved = 3
	// probeAfter is how long a write speaks for the store, and a refusal that only real requests met against it.
	probeAfter = 30 * time.Second
	// probeAgain is how often a store is asked that refuses.
	probeAgain = 5 * time.Second
)

func newStoreHealth(explain func(error) string, log *slog.Logger) *storeHealth {
	return &storeHealth{explain: explain, log: log, wake: make(chan struct{}, 1), writing: passage{name: "writes"}, reading: passage{name: "reads"}}
}

// Observe is blobs.Observer's.
func (h *storeHealth) Observe(c blobs.Call) {
	switch c.Action {
	case "close", "finish":
		h.hear(&h.writing, c.Err)
	case "writer", "write", "save": // they may have asked the store nothing: only their errors say something
		if c.Err != nil {
			h.hear(&h.writing, c.Err)
		}
	case "open", "read", "stat":
		h.hear(&h.reading, c.Err)
	}
}

// hear takes the outcome of a real request.
func (h *storeHealth) hear(p *passage, err error) {
	why := ""
	if err != nil {
		if why = h.explain(err); why == "" {
			return // of this one request, or no answer: the breaker's matter
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if why == "" {
		h.served(p)
		return
	}
	p.inRow, p.last = p.inRow+1, time.Now()
	if p.refusal != "" || p.inRow >= refusalsBelieved {
		h.refused(p, why, err)
		return
	}
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// served notes that a way is open; mu is held.
func (h *storeHealth) served(p *passage) {
	if p.refusal != "" {
		h.log.Info("the store accepts requests again", "way", p.name)
	}
	*p = passage{name: p.name, served: time.Now()}
}

// refused notes that a way is closed; mu is held.
func (h *storeHealth) refused(p *passage, why string, err error) {
	if p.refusal == "" {
		h.log.Warn("the store rejects "+p.name+": "+why, "error", err)
	}
	p.refusal = why
}

// problem says what the store refuses, and what to do; empty while nothing is refused.
func (h *storeHealth) problem() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range []passage{h.writing, h.reading} {
		if p.refusal != "" {
			text := fmt.Sprintf("it rejects %s: %s", p.name, p.refusal)
			if h.keys != "" && strings.Contains(text, "SIGHUP") {
				text += ". But " + h.keys
			}
			return text
		}
	}
	return ""
}

// keysFrom notes why SIGHUP brings no new credentials.
func (h *storeHealth) keysFrom(text string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.keys = text
}

// run asks the probe where no real request speaks for the store, until ctx ends.
func (h *storeHealth) run(ctx context.Context) error {
	tick := time.NewTicker(probeAgain)
	defer tick.Stop()
	for {
		asked := false
		select {
		case <-ctx.Done():
			return nil
		case <-h.wake:
			asked = true
		case <-tick.C:
		}
		if asked || h.due() {
			h.ask(ctx)
		}
	}
}

// due says whether it is time for the probe.
func (h *storeHealth) due() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.writing.refusal != "" || time.Since(h.writing.served) >= probeAfter
}

// ask has the probe tell how writes fare.
func (h *storeHealth) ask(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	err := h.probe(limited)
	why := ""
	if err != nil {
		if why = h.explain(err); why == "" {
			return // no answer: the breaker's matter
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	p := &h.writing
	switch {
	case why != "":
		p.probed = true
		h.refused(p, why, err)
	case p.probed || time.Since(p.last) >= probeAfter:
		h.served(p)
	}
	if p := &h.reading; p.refusal != "" && time.Since(p.last) >= probeAfter {
		h.served(p)
	}
}

// observers tells several of each call.
type observers []blobs.Observer

// Observe is blobs.Observer's.
func (all observers) Observe(c blobs.Call) {
	for _, o := range all {
		o.Observe(c)
	}
}
