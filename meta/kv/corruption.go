package kv

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// IsDamage reports whether err means that a file of the store is corrupt, truncated or missing. Retrying Open will not
// help.
func IsDamage(err error) bool {
	if err != nil && strings.Contains(err.Error(), "object size mismatch") { // Pebble reports a truncated table only by this text
		return true
	}
	if pebble.IsCorruptionError(err) {
		return true
	}
	return IsError(err) && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, pebble.ErrDBNotPristine))
}
