package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

// diskGate keeps a node that cannot write from leading or voting, and terminates the process if the disk hangs for too
// long.
type diskGate struct {
	cfg    *Config
	log    *slog.Logger
	disk   *disk.Watch
	space  *disk.Space
	stores *state.Stores
}

// checkWritable returns an error while the disk hangs or is full. The node then sends no Raft RPCs, and rejects
// heartbeats, votes and snapshots.
func (g *diskGate) checkWritable() error {
	if op, took := g.disk.Oldest(); took > gateAfter {
		return stallError(g.cfg.DataDir, op, took.Round(time.Millisecond), g.stores.Trouble())
	}
	return g.space.Closed()
}

// stallError describes a stalled write. It blames the disk under dir unless the state store reports another cause.
func stallError(dir, operation string, took time.Duration, storeErr error) error {
	switch {
	case isOutOfFiles(storeErr):
		return fmt.Errorf("too few file descriptors for the metadata in %s: the attempt to %s has taken %v: %w; "+
			"raise the limit (ulimit -n, or LimitNOFILE of the service), or lower http.maxconnections", dir, operation, took, storeErr)
	case storeErr != nil:
		return fmt.Errorf("cannot write the metadata in %s: the attempt to %s has taken %v: %w", dir, operation, took, storeErr)
	}
	return fmt.Errorf("the disk of %s is not responding: the attempt to %s has taken %v", dir, operation, took)
}

// isOutOfFiles reports whether err means that the process or the machine has run out of file descriptors.
func isOutOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// Exit codes of an aborted process. A cause that Run can also return has the same code in both cases.
const (
	exitFailed       = 1
	exitOnlyCopyLost = 4
	exitHung         = 70
	exitDataDirLost  = 71
	exitOutOfFiles   = 72
)

// AbortCode returns the exit code for an error that was passed to Config.Abort.
func AbortCode(err error) int {
	switch {
	case errors.Is(err, ErrOnly):
		return exitOnlyCopyLost
	case errors.Is(err, ErrTaken):
		return exitDataDirLost
	case isOutOfFiles(err):
		return exitOutOfFiles
	case kv.IsError(err):
		return exitFailed
	}
	return exitHung
}

// abortStepTimeout limits each step of an abort. Even the process's log output may be on the disk that hangs.
const abortStepTimeout = time.Second

// callWithTimeout returns the result of do, or nil after abortStepTimeout.
func callWithTimeout(do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }() // abandoned if it hangs
	select {
	case err := <-done:
		return err
	case <-time.After(abortStepTimeout):
		return nil
	}
}

// abort logs err and terminates the process.
func abort(cfg *Config, log *slog.Logger, err error) {
	_ = callWithTimeout(func() error { log.Error("fatal disk error: the process exits", "error", err); return nil })
	cfg.Abort(err)
}

// watch terminates the process when the disk hangs.
func (g *diskGate) watch(ctx context.Context) error {
	return every(ctx, disk.TickEvery, func(context.Context) error {
		g.disk.Tick(time.Now())
		if op, took := g.disk.Stuck(); took > abortAfter {
			stall := stallError(g.cfg.DataDir, op, took.Round(time.Second), g.stores.Trouble())
			err := fmt.Errorf("%w; the process exits so that the other nodes detect the failure; restart it after you fix the problem",
				stall)
			abort(g.cfg, g.log, err)
			return err
		}
		return nil
	})
}
