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

// diskGate keeps a node that cannot write from acting as one that can, and ends it when its disk hangs for long.
type diskGate struct {
	cfg    *Config
	log    *slog.Logger
	disk   *disk.Watch
	space  *disk.Space
	stores *state.Stores
}

// closed keeps the node out of elections, and from acknowledging, while it cannot write.
func (g *diskGate) closed() error {
	if what, took := g.disk.Oldest(); took > gateAfter {
		return hangs(g.cfg.DataDir, what, took.Round(time.Millisecond), g.stores.Trouble())
	}
	return g.space.Closed()
}

// hangs says what a change waits for: the disk under dir, unless the state's store has some other trouble.
func hangs(dir, what string, took time.Duration, trouble error) error {
	switch {
	case outOfFiles(trouble):
		return fmt.Errorf("too few file descriptors for the metadata in %s: the attempt to %s has taken %v: %w; raise the limit (ulimit -n, or LimitNOFILE "+
			"of the service), or lower http.maxconnections", dir, what, took, trouble)
	case trouble != nil:
		return fmt.Errorf("cannot write the metadata in %s: the attempt to %s has taken %v: %w", dir, what, took, trouble)
	}
	return fmt.Errorf("the disk of %s is not responding: the attempt to %s has taken %v", dir, what, took)
}

// outOfFiles says whether an error is that the process, or the machine, has no file descriptors left.
func outOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// Exit codes of a process that ends itself. A cause that Run can answer too has the same code either way.
const (
	exitFailed     = 1
	exitOnly       = 4
	exitHung       = 70
	exitTaken      = 71
	exitOutOfFiles = 72
)

// AbortCode is the exit code of a process that ends for what Config.Abort is told.
func AbortCode(err error) int {
	switch {
	case errors.Is(err, ErrOnly):
		return exitOnly
	case errors.Is(err, ErrTaken):
		return exitTaken
	case outOfFiles(err):
		return exitOutOfFiles
	case kv.IsError(err):
		return exitFailed
	}
	return exitHung
}

// lastWords is how long each step may take with which a node ends itself: even its log may lie on a disk that hangs.
const lastWords = time.Second

// briefly answers what do answers, or nil after lastWords.
func briefly(do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }() // nobody can wait for it longer than this
	select {
	case err := <-done:
		return err
	case <-time.After(lastWords):
		return nil
	}
}

// abort says why the process ends, and ends it.
func abort(cfg *Config, log *slog.Logger, err error) {
	_ = briefly(func() error { log.Error("fatal disk error: the process exits", "error", err); return nil })
	cfg.Abort(err)
}

// watch ends the process when the disk hangs.
func (g *diskGate) watch(ctx context.Context) error {
	return every(ctx, disk.TickEvery, func(context.Context) error {
		g.disk.Tick(time.Now())
		if what, took := g.disk.Stuck(); took > abortAfter {
			err := fmt.Errorf("%w; the process exits so that the other nodes detect the failure; restart it after you fix the problem", hangs(g.cfg.DataDir, what, took.Round(time.Second), g.stores.Trouble()))
			abort(g.cfg, g.log, err)
			return err
		}
		return nil
	})
}
