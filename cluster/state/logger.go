package state

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// errorLogInterval is the minimum time between two logged errors. The store retries failed work many times a minute.
const errorLogInterval = 10 * time.Second

// storeLog implements kv.Logger on top of the node's logger.
type storeLog struct {
	log *slog.Logger

	mu sync.Mutex // guards the fields below
	// next is the earliest time to log another error. suppressed counts the errors dropped since the last one.
	next       time.Time
	suppressed int
}

// NewLogger returns a kv.Logger that writes to log and rate-limits errors.
func NewLogger(log *slog.Logger) kv.Logger { return &storeLog{log: log} }

// Infof logs at debug level, because the messages concern the store's internals.
func (l *storeLog) Infof(format string, args ...any) {
	l.log.Debug("state store: " + fmt.Sprintf(format, args...))
}

// Errorf logs the first error immediately, and then at most one per errorLogInterval.
func (l *storeLog) Errorf(format string, args ...any) {
	l.mu.Lock()
	now := time.Now()
	if now.Before(l.next) {
		l.suppressed++
		l.mu.Unlock()
		return
	}
	suppressed := l.suppressed
	l.next, l.suppressed = now.Add(errorLogInterval), 0
	l.mu.Unlock()
	l.log.Warn("the metadata store reported an error", "error", fmt.Sprintf(format, args...), "untold", suppressed)
}

// Fatalf panics, because the store cannot continue (META-2). On a node, kv.Options.Fatal has already ended the process.
func (l *storeLog) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
