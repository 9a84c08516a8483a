//go:build !linux

package cache

import "os"

// flush does nothing, because only Linux can start writeback without an fsync.
func flush(*os.File, int64, int64) error { return nil }
