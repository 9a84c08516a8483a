package server

import (
	"context"
	"log/slog"
	"runtime"
	"time"
)

const (
	// exitFailure is the exit code of a forced exit.
	exitFailure = 1
	// shutdownTimeout limits the shutdown after the drain. It allows for leaveTimeout, and about as long again for
	// closing.
	shutdownTimeout = time.Minute
	// stackDumpTimeout limits the logging of the stacks before a forced exit, because the log may hang too.
	stackDumpTimeout = 3 * time.Second
)

// shutdownWatchdog forces the process to exit if the shutdown hangs, because no supervisor restarts a process that is
// still running. Closing files can block forever on an unresponsive disk, and so can writing to a log that nobody reads.
// A forced exit is like a kill, and loses no acknowledged write (CLUSTER-1).
type shutdownWatchdog struct {
	log  *slog.Logger
	exit func(code int)
	// drainTimeout limits the wait for running requests, and stopTimeout the rest of the shutdown.
	drainTimeout, stopTimeout time.Duration
}

// watch times the shutdown, which begins when serving is canceled. The caller closes drained when requests have finished,
// and stopped when the shutdown is complete. If stopped is not closed in time, watch logs all goroutine stacks and exits.
func (w *shutdownWatchdog) watch(serving context.Context, drained, stopped <-chan struct{}) {
	select {
	case <-serving.Done():
	case <-stopped:
		return
	}
	waitClosed(drained, w.drainTimeout)
	if waitClosed(stopped, w.stopTimeout) {
		return
	}
	logged := make(chan struct{})
	go func() { // may outlive watch if the log hangs
		defer close(logged)
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		w.log.Error("the node did not shut down in time and is forced to exit", "stacks", string(stacks))
	}()
	select {
	case <-logged:
	case <-time.After(stackDumpTimeout):
	}
	w.exit(exitFailure)
}

// waitClosed waits until c is closed, and reports whether that happened before the timeout.
func waitClosed(c <-chan struct{}, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}
