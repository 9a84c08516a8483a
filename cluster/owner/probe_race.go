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

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// racers is the number of concurrent writes that compete for one version or name.
	racers = 4
	// gatherTime limits the wait for a write that has not asked for a connection yet. It may be waiting for the others,
	// because the driver is renewing its credentials or detecting the addressing style.
	gatherTime = 250 * time.Millisecond
)

// race calls put concurrently, and reports whether one call succeeded. The others must return lost. Some stores check the
// condition only when a write begins, and so accept all writes that began together. Each call gets its own nonce, because
// versions may be checksums of the bodies.
//
// The HTTP requests are held until every call has a connection. Otherwise a write on an idle connection could finish during
// the handshakes of the others.
func race(ctx context.Context, lost error, put func(ctx context.Context, nonce string) error) (won bool, err error) {
	ctx = blobs.WithRacing(ctx)
	gathering, cancel := context.WithTimeout(ctx, gatherTime)
	defer cancel()
	var field [racers]racer
	for i := range field {
		field[i].ready = make(chan struct{})
	}
	awaitField := func() {
		for i := range field {
			field[i].await(gathering.Done())
		}
	}
	var racing sync.WaitGroup
	results := make([]error, racers)
	for i := range field {
		r := &field[i]
		markReady := sync.OnceFunc(func() { close(r.ready) })
		trace := &httptrace.ClientTrace{
			GetConn: func(string) { r.connecting.Store(true) },
			GotConn: func(httptrace.GotConnInfo) {
				markReady()
				awaitField()
			},
		}
		racing.Go(func() {
			defer markReady() // The call may end without a connection.
			results[i] = put(httptrace.WithClientTrace(ctx, trace), rand.Text())
		})
	}
	racing.Wait()
	return judgeRace(results, lost)
}

// racer is the progress of one write in a race.
type racer struct {
	connecting atomic.Bool
	// ready is closed when the write has a connection or has ended.
	ready chan struct{}
}

// await returns when r is ready, or when gathered is closed and r has not asked for a connection. The timeout of r's call
// limits the wait.
func (r *racer) await(gathered <-chan struct{}) {
	select {
	case <-r.ready:
	case <-gathered:
		if r.connecting.Load() {
			<-r.ready
		}
	}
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
