package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/state"
)

// removalDelay lets a running removal of the data directory finish. The remaining files determine the advice and the exit
// code.
const removalDelay = 250 * time.Millisecond

// fatalHandler terminates the process when the state store fails fatally. Run cannot return then, because the store keeps
// its locks and Raft waits for it.
type fatalHandler struct {
	cfg *Config
	log *slog.Logger
	// dirWatch is nil until the node is assembled.
	dirWatch atomic.Pointer[dataDirWatch]
	once     sync.Once
}

// fatal implements kv.Options.Fatal. The first call does not return, and later calls block.
func (h *fatalHandler) fatal(err error) {
	h.once.Do(func() { abort(h.cfg, h.log, h.addCause(state.ExplainDamage(err))) })
}

// addCause adds to err that the data directory has disappeared, if that can be determined in time.
func (h *fatalHandler) addCause(err error) error {
	dirWatch := h.dirWatch.Load()
	if dirWatch == nil {
		return err
	}
	if errors.Is(err, fs.ErrNotExist) {
		time.Sleep(removalDelay)
	}
	cause := callWithTimeout(func() error {
		if problem := dirWatch.missing(); problem != "" {
			return dirWatch.lossError(problem)
		}
		return nil
	})
	if cause == nil {
		return err
	}
	return fmt.Errorf("%w (%w)", cause, err)
}
