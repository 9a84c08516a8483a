package units

import (
	"fmt"
	"regexp"
	"strings"
)

// rateWithUnit splits a rate into the number with its prefix, the unit, and the suffix for "per second".
var rateWithUnit = regexp.MustCompile(`(?i)^(\+?[\d.]+ *([KMGTP]I?)?)(bits?|B)?(/s|ps)?$`)

// ParseRate parses a transfer rate and returns bytes per second, rounded down.
//
//	20MiB, 20MiB/s, 100MB/s, 100MBps        bytes
//	100Mb/s, 800kb/s, 100Mbps, 100Mbit/s    bits
//	100Mb, 100mb, 100mb/s                   bytes, with a warning
//
// The last forms are ambiguous. They are read as sizes, which are case-insensitive.
func ParseRate(text string) (n int64, warning string, ok bool) {
	m := rateWithUnit.FindStringSubmatch(strings.Replace(strings.TrimSpace(text), " /", "/", 1))
	if m == nil {
		n, ok = ParseBytes(strings.TrimSuffix(text, "/s"))
		return n, "", ok
	}
	number, prefix, unit, perSecond := m[1], m[2], m[3], strings.ToLower(m[4])
	// The case of the unit is significant only if the prefix has its standard case.
	cased := prefix == "k" || prefix != strings.ToLower(prefix)
	meansBits := unit == "b" && (perSecond == "ps" || (perSecond == "/s" && cased))
	if len(unit) > 1 || meansBits {
		bits, ok := ParseBytes(number + "B")
		return bits / 8, "", ok && (bits == 0 || bits >= 8)
	}
	n, ok = ParseBytes(number + unit)
	if ok && n > 0 && unit == "b" {
		warning = fmt.Sprintf("%s is read as bytes per second: write %sB/s for bytes or %[2]sbit/s for bits", m[0], number)
	}
	return n, warning, ok
}
