// Package units parses and formats sizes, rates and durations, and escapes untrusted text for display.
//
// Formatted sizes and durations are rounded. The package is deterministic and has no clock.
package units

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

// Durations, in nanoseconds.
const (
	Second int64 = 1e9
	Minute       = 60 * Second
	Hour         = 60 * Minute
	Day          = 24 * Hour
)

// Bytes formats a size, such as 1.5 GiB.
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

var sizeWithUnit = regexp.MustCompile(`^\+?(\d+(\.\d+)?) *(?:B?|([KMGTP])(IB?|B)) *$`)

// ParseBytes parses a case-insensitive size such as 4096, 64MiB, 2Gi or 1.5TB, and rounds it down. It rejects ambiguous
// units, as in 5G, and nonzero sizes of less than one byte.
func ParseBytes(text string) (n int64, ok bool) {
	m := sizeWithUnit.FindStringSubmatch(strings.ToUpper(text))
	if m == nil || (m[2] != "" && m[3] == "") {
		return 0, false
	}
	size, ok := new(big.Rat).SetString(m[1])
	if !ok {
		return 0, false
	}
	base := big.NewRat(1024, 1)
	if m[4] == "B" {
		base.SetInt64(1000)
	}
	for range strings.Index(" KMGTP", m[3]) {
		size.Mul(size, base)
	}
	whole := new(big.Int).Quo(size.Num(), size.Denom())
	return whole.Int64(), whole.IsInt64() && whole.Sign() == size.Sign()
}

// Duration formats nanoseconds using the two largest units, such as 7d or 1h30m.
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

// Time formats non-negative Unix nanoseconds, such as 2027-01-04 08:30:00 UTC. It avoids package time, which
// deterministic packages must not import because it gives access to the clock.
func Time(n int64) string {
	year, month, day := 1970, 1, n/Day
	for ; day >= daysInMonth(year, month); year, month = year+month/12, month%12+1 {
		day -= daysInMonth(year, month)
	}
	return fmt.Sprintf("%d-%02d-%02d %02d:%02d:%02d UTC", year, month, day+1, n%Day/Hour, n%Hour/Minute, n%Minute/Second)
}

func daysInMonth(year, month int) int64 {
	if month == 2 && year%4 == 0 && (year%100 != 0 || year%400 == 0) {
		return 29
	}
	return [...]int64{31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31}[month-1]
}
