package config

import (
	"runtime"
	"runtime/debug"
)

// tuneCollector makes Go's garbage collector run rarely on a small heap and more often near the soft memory limit. GOGC
// and GOMEMLIMIT take precedence if they are set.
func (b budget) tuneCollector(getenv func(string) string) (release func()) {
	var reserved []byte
	if getenv("GOGC") == "" {
		reserved = make([]byte, b.ballast)
	}
	if getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(b.heap - b.ballast + int64(len(reserved)))
	}
	return func() { runtime.KeepAlive(reserved) }
}
