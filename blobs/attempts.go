package blobs

import (
	"crypto/rand"
	"encoding/hex"
)

// Attempts registers a write attempt of this process, so that garbage collection can delete its orphans after end is called. It
// returns a unique prefix for the attempt's name. If it is nil, orphans stay until an operator releases them.
type Attempts func() (prefix string, end func())

// Begin returns a value for Name.Attempt that ends in at least 16 random hexadecimal digits. Call end after the last proposal
// that records a key with that name, or with a longer name that starts with it. end is idempotent.
func (a Attempts) Begin() (name string, end func()) {
	var random [16]byte
	_, _ = rand.Read(random[:]) // never fails
	if a == nil {
		return hex.EncodeToString(random[:]), func() {}
	}
	prefix, end := a()
	return prefix + hex.EncodeToString(random[:8]), end
}
