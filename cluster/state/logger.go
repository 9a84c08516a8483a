package state

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// complainEvery is how often the state's store may complain: what fails there is tried again many times a minute.
const complainEvery = 10 * time.Second

// storeLog hands the messages of the state's store to the node's log. It implements kv.Logger.
type storeLog struct {
	log *slog.Logger

	mu sync.Mutex // guards what follows
	// next is when a complaint may be told again, untold how many were not.
	next   time.Time
	untold int
}

// NewLogger hands what a store says to a log.
func NewLogger(log *slog.Logger) kv.Logger { return &storeLog{log: log} }

// Infof is about the store's own affairs.
func (l *storeLog) Infof(format string, args ...any) {
	l.log.Debug("state store: " + fmt.Sprintf(format, args...))
}

// Errorf tells the first complaint at once.
func (l *storeLog) Errorf(format string, args ...any) {
	l.mu.Lock()
	now := time.Now()
	if now.Before(l.next) {
		l.untold++
		l.mu.Unlock()
		return
	}
	untold := l.untold
	l.next, l.untold = now.Add(complainEvery), 0
	l.mu.Unlock()
	l.log.Warn("the metadata store reported an error", "error", fmt.Sprintf(format, args...), "untold", untold)
}

// Fatalf is called when the store cannot go on, and must not return (META-2). A node has ended by then, in kv.Options.Fatal.
func (l *storeLog) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
