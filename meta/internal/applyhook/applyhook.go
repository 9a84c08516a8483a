// Package applyhook lets tests observe the log entries that the state machine applies. Only meta/replaytest sets the hook, and
// only tests may import that package, so a released binary has no code that could enable it.
package applyhook

import "crypto/sha256"

// Entry is an applied log entry, with the state hash before and after it.
type Entry struct {
	Index, Term   uint64
	Data          []byte
	Before, After [sha256.Size]byte
}

// Observe is called for each applied entry, if not nil. It must be set during package initialization, must be safe for
// concurrent use, and must not modify or retain Data.
var Observe func(Entry)
