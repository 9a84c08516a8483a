package reread

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// File is a value on disk, which is read again when it is asked for. Safe for concurrent use. Nil has the zero value.
type File[T any] struct {
	path    string
	parse   func([]byte) (T, error)
	every   time.Duration
	log     *slog.Logger
	reading sync.Mutex // held by who writes last; nobody waits for it
	last    atomic.Pointer[reading[T]]
}

type reading[T any] struct {
	at    time.Time
	body  []byte // of value
	value T
	err   error
}

// Load reads a file, which must parse; errors of parse go on from its name. every is the least time between two readings.
// Without a path it answers nil.
func Load[T any](path string, parse func([]byte) (T, error), every time.Duration, log *slog.Logger) (*File[T], error) {
	if path == "" {
		return nil, nil
	}
	f := &File[T]{path: path, parse: parse, every: every, log: log}
	first := f.read(reading[T]{})
	f.last.Store(first)
	return f, first.err
}

// Value answers the last good one, which is parsed once.
func (f *File[T]) Value() T { return f.look().value }

// Problem says why the file is not in use as it is now.
func (f *File[T]) Problem() error { return f.look().err }

func (f *File[T]) look() *reading[T] {
	if f == nil {
		return &reading[T]{}
	}
	if last := f.last.Load(); time.Since(last.at) < f.every || !f.reading.TryLock() {
		return last
	}
	defer f.reading.Unlock()
	last := f.last.Load()
	now := f.read(*last)
	f.last.Store(now)
	if now.err != nil && last.err == nil {
		f.log.Warn("a changed file is invalid; its previous content stays in use", "error", now.err)
	} else if !bytes.Equal(now.body, last.body) {
		f.log.Info("file read again", "file", f.path)
	}
	return now
}

func (f *File[T]) read(r reading[T]) *reading[T] {
	body, err := Text(f.path)
	if r.at, r.err = time.Now(), err; err != nil || len(body) > 0 && bytes.Equal(body, r.body) {
		return &r
	}
	if value, err := f.parse(body); err != nil {
		r.err = fmt.Errorf("%s %w", f.path, err)
	} else {
		r.body, r.value = body, value
	}
	return &r
}
