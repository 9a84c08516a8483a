// Package applyhook lets tests observe the log entries that the state machine applies. Only meta/replaytest sets the hook, and
// only tests may import that package, so a released binary has no code that could enable it.
package applyhook

import "crypto/sha256"

// Observe, if not nil, is called for each applied entry, with the state hash before and after it. It must be set during package
// initialization, must be safe for concurrent use, and must not modify or retain data.
var Observe func(index, term uint64, data []byte, before, after [sha256.Size]byte)
