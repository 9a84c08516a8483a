package harborcompat

import (
	"crypto/sha256"
	"encoding/binary"
	"time"
)

// idOf returns a positive ID that depends only on a name, so that it is the same on all nodes and reveals nothing about other
// projects. It fits the 32-bit integers of the Jenkins plugin.
func idOf(name string) int32 {
	sum := sha256.Sum256([]byte(name))
	return max(1, int32(binary.BigEndian.Uint32(sum[:])>>1))
}

// formatTime formats Unix nanoseconds as Harbor does. Zero means never, and becomes the year 1.
func formatTime(nanoseconds int64) string {
	var t time.Time
	if nanoseconds != 0 {
		t = time.Unix(0, nanoseconds)
	}
	return t.UTC().Format("2006-01-02T15:04:05.000Z")
}
