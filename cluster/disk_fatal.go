package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// removalTakes is how long a removal that is under way is given: what it leaves decides the advice and the exit code.
const removalTakes = 250 * time.Millisecond

// storeEnd ends the process for a store of the state that cannot go on. Run cannot: the store keeps its locks, and Raft waits for it.
type storeEnd struct {
	cfg *Config
	log *slog.Logger
	// taken is nil until the node is assembled.
	taken atomic.Pointer[takenWatch]
	once  sync.Once
}

// fatal is kv.Options.Fatal. Later callers wait for the first, which does not return.
func (e *storeEnd) fatal(err error) {
	e.once.Do(func() { abort(e.cfg, e.log, e.explained(err)) })
}

// explained adds that the data directory was taken away, if the disk says so in time.
func (e *storeEnd) explained(err error) error {
	taken := e.taken.Load()
	if taken == nil {
		return err
	}
	if errors.Is(err, fs.ErrNotExist) {
		time.Sleep(removalTakes)
	}
	why := briefly(func() error {
		if what := taken.missing(); what != "" {
			return taken.because(what)
		}
		return nil
	})
	if why == nil {
		return err
	}
	return fmt.Errorf("%w (%w)", why, err)
}
