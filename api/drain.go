package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// abortGrace is how long handlers may take to return after their requests were aborted. debugGrace is how long requests
// on the debug listener may take to finish at shutdown.
const (
	abortGrace = 10 * time.Second
	debugGrace = time.Second
)

// DrainBound returns the longest time that Run takes to return after its context is done, unless a disk or the log output
// hangs.
func (s *Server) DrainBound() time.Duration {
	return s.cfg.DrainDelay + s.cfg.DrainTimeout + abortGrace + debugGrace
}

// drain shuts down the registry listener without losing requests that can still finish (API-4). It reports the node as
// not ready, keeps accepting for DrainDelay, closes the listener, waits for requests for up to DrainTimeout, and aborts
// the rest.
func (s *Server) drain(base context.Context, registryServer *http.Server, listener *drainListener, abort context.CancelCauseFunc) error {
	begin := time.Now()
	s.cfg.Health.Drain()
	s.draining.Store(true)
	s.cfg.Log.Info("draining", "delay", s.cfg.DrainDelay, "timeout", s.cfg.DrainTimeout, "requests", s.requests.count())

	sleep(base, s.cfg.DrainDelay)
	ctx, cancel := context.WithTimeout(base, s.cfg.DrainTimeout)
	listener.closeAndWait(ctx)
	err := registryServer.Shutdown(ctx)
	if err == nil && !s.requests.wait(ctx) { // Shutdown ignores hijacked connections
		err = ctx.Err()
	}
	cancel()
	if err == nil {
		s.cfg.Log.Info("drained", "took", time.Since(begin).String())
		return nil
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("close registry listener: %w", err)
	} else {
		s.cfg.Log.Warn("requests were cancelled at the end of http.draintimeout", "requests", s.requests.count())
		err = nil
	}
	abort(ErrDraining)
	_ = registryServer.Close() // interrupts blocked reads and writes
	ctx, cancel = context.WithTimeout(context.WithoutCancel(base), abortGrace)
	defer cancel()
	if !s.requests.wait(ctx) {
		err = errors.Join(err, fmt.Errorf("%d requests did not end within %v of being cancelled", s.requests.count(), abortGrace))
	}
	return err
}

// shutdownDebug closes the debug listener. It runs after the drain, so that operators can observe the drain.
func (s *Server) shutdownDebug(base context.Context, debugServer *http.Server) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(base), debugGrace)
	defer cancel()
	if debugServer.Shutdown(ctx) != nil {
		_ = debugServer.Close()
	}
	if stuck := s.cfg.Health.wait(ctx); len(stuck) > 0 {
		return fmt.Errorf("health checks that did not return: %v", stuck)
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) {
	if d <= 0 {
		return
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
