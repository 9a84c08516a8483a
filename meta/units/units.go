// Package units writes sizes and durations for people. It promises no precision, and has no clock.
package units

import (
	"fmt"
)

// Durations, in nanoseconds.
const (
	Second int64 = 1e9
	Minute       = 60 * Second
	Hour         = 60 * Minute
	Day          = 24 * Hour
)

// Bytes writes a size such as 1.5 GiB.
func Bytes(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n)/1024, 0
	for ; value >= 1024; unit++ {
		value /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", value, "KMGTPE"[unit])
}

// Duration writes nanoseconds by their two largest units, such as 7d or 1h30m.
func Duration(n int64) string {
	sizes := [...]int64{Day, Hour, Minute, Second}
	for i, size := range sizes[:3] {
		if n < size {
			continue
		}
		if rest := n % size / sizes[i+1]; rest > 0 {
			return fmt.Sprintf("%d%c%d%c", n/size, "dhm"[i], rest, "hms"[i])
		}
		return fmt.Sprintf("%d%c", n/size, "dhm"[i])
	}
	return fmt.Sprintf("%ds", n/Second)
}
