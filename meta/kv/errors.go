package kv

import (
	"errors"
	"fmt"
)

// Error is a failure of the store itself: a local disk error or a bug in Pebble. It is never a logical result, such as a
// missing key.
type Error struct {
	// Op is the operation that failed, such as "get" or "commit".
	Op  string
	Err error
}

func (e *Error) Error() string { return "state store: " + e.Op + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// IsError reports whether err is or wraps an *Error.
func IsError(err error) bool {
	var e *Error
	return errors.As(err, &e)
}

// guard converts an error or a panic from Pebble into an *Error. It calls recover, so it must be deferred directly.
func guard(op string, err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("panic: %v", r)
	}
	if *err != nil && !IsError(*err) {
		*err = &Error{Op: op, Err: *err}
	}
}

// write runs an operation that takes Pebble's commit lock. Pebble panics if it cannot write its log, and never releases
// the lock. After such a panic, write rejects all operations so that they do not block forever.
func (s *Store) write(op string, do func() error) (err error) {
	if broken := s.broken.Load(); broken != nil {
		return &Error{Op: op, Err: fmt.Errorf("the metadata store rejects writes since a write failed: %w", *broken)}
	}
	panicked := true
	defer func() {
		if panicked {
			s.broken.CompareAndSwap(nil, &err)
		}
	}()
	defer guard(op, &err)
	err = do()
	panicked = false
	return err
}
