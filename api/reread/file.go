package reread

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// File is a value parsed from a file, which is read again on demand. It is safe for concurrent use. A nil *File yields
// the zero value and no error.
type File[T any] struct {
	path     string
	parse    func([]byte) (T, error)
	interval time.Duration
	log      *slog.Logger
	mu       sync.Mutex // held while the file is read; other callers use last instead of waiting
	last     atomic.Pointer[snapshot[T]]
}

type snapshot[T any] struct {
	readAt time.Time
	body   []byte // the content from which value was parsed
	value  T
	err    error
}

// Load reads and parses the file at path. Later calls to Value and Problem read it again, at most once per interval. An
// error from parse is appended to the path, so it should read like "is empty". If path is empty, Load returns a nil *File
// and no error.
func Load[T any](path string, parse func([]byte) (T, error), interval time.Duration, log *slog.Logger) (*File[T], error) {
	if path == "" {
		return nil, nil
	}
	f := &File[T]{path: path, parse: parse, interval: interval, log: log}
	first := f.read(snapshot[T]{})
	f.last.Store(first)
	return f, first.err
}

// Value returns the most recent value that was parsed successfully. Unchanged content is not parsed again.
func (f *File[T]) Value() T { return f.refresh().value }

// Problem returns the reason why the file's current content is not in use, or nil if it is in use.
func (f *File[T]) Problem() error { return f.refresh().err }

func (f *File[T]) refresh() *snapshot[T] {
	if f == nil {
		return &snapshot[T]{}
	}
	if last := f.last.Load(); time.Since(last.readAt) < f.interval || !f.mu.TryLock() {
		return last
	}
	defer f.mu.Unlock()
	last := f.last.Load()
	current := f.read(*last)
	f.last.Store(current)
	if current.err != nil && last.err == nil {
		f.log.Warn("a changed file is invalid; its previous content stays in use", "error", current.err)
	} else if !bytes.Equal(current.body, last.body) {
		f.log.Info("file read again", "file", f.path)
	}
	return current
}

func (f *File[T]) read(r snapshot[T]) *snapshot[T] {
	body, err := Text(f.path)
	r.readAt, r.err = time.Now(), err
	if err != nil || (len(body) > 0 && bytes.Equal(body, r.body)) {
		return &r
	}
	if value, err := f.parse(body); err != nil {
		r.err = fmt.Errorf("%s %w", f.path, err)
	} else {
		r.body, r.value = body, value
	}
	return &r
}
