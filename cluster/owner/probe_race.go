package owner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// racers is the number of concurrent writes that compete for one version or name.
	racers = 4
	// connectTime limits how long a write waits for the connections of the others. The driver may allow fewer concurrent
	// calls than there are racers.
	connectTime = 2 * time.Second
)

// race calls put concurrently, and reports whether one call succeeded. The others must return lost. Some stores check the
// condition only when a write begins, and so accept all writes that began together. Each call gets its own nonce, because
// versions may be checksums of the bodies.
//
// No HTTP request is sent until every call has a connection. Otherwise a write on an idle connection could finish during the
// handshakes of the others.
func race(ctx context.Context, lost error, put func(ctx context.Context, nonce string) error) (won bool, err error) {
	connecting, start := context.WithTimeout(ctx, connectTime)
	defer start()
	var ready atomic.Int32
	var racing sync.WaitGroup
	results := make([]error, racers)
	for i := range results {
		markReady := sync.OnceFunc(func() {
			if ready.Add(1) == racers {
				start()
			}
		})
		trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) {
			markReady()
			<-connecting.Done()
		}}
		racing.Go(func() {
			defer markReady() // The call may fail without a connection.
			results[i] = put(httptrace.WithClientTrace(ctx, trace), rand.Text())
		})
	}
	racing.Wait()
	return judgeRace(results, lost)
}

// judgeRace reports whether one write succeeded, and returns a defect if several did.
func judgeRace(results []error, lost error) (won bool, err error) {
	winners := 0
	for _, result := range results {
		if result == nil {
			winners++
		} else if !errors.Is(result, lost) {
			err = fmt.Errorf("test a conditional write: %w", result) // This write may have succeeded too.
		}
	}
	if winners > 1 {
		return true, &defect{text: fmt.Sprintf("the store accepted %d concurrent conditional writes instead of one", winners), racy: true}
	}
	return winners == 1, err
}
