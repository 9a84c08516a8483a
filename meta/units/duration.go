package units

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

// durationUnits maps each unit to nanoseconds. The two spellings of µs are the micro sign and the Greek letter.
var durationUnits = map[string]int64{
	"ns": 1, "us": 1e3, "\u00b5s": 1e3, "\u03bcs": 1e3, "ms": 1e6, "s": Second, "m": Minute, "h": Hour, "d": Day, "w": 7 * Day,
}

var (
	durationTerm = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)([^\d.+-]+)`)
	// afterDays matches the forms 1d0 and 1d+2h, which existing configuration files may contain.
	afterDays   = regexp.MustCompile(`d(?:[+-]?0$|-(?:[0.]+[^\d.+-]+)+$|\+(.))`)
	onlyMinutes = regexp.MustCompile(`^\+?[\d.]+m$`)
)

// ParseDuration parses a duration such as 90s, 1.5h, 1d12h or 2w and returns nanoseconds. It accepts the syntax of
// time.ParseDuration, the units d (24 hours) and w (7 days), and surrounding spaces.
func ParseDuration(text string) (n int64, ok bool) {
	text, negative := strings.CutPrefix(strings.TrimSpace(text), "-")
	if !negative {
		text = strings.TrimPrefix(text, "+")
	}
	if text == "" || text == "0" {
		return 0, text == "0"
	}
	sum := new(big.Int)
	for text = afterDays.ReplaceAllString(text, "d$1"); text != ""; {
		term := durationTerm.FindStringSubmatch(text)
		if term == nil || durationUnits[term[2]] == 0 {
			return 0, false
		}
		value, ok := new(big.Rat).SetString(term[1])
		if !ok {
			return 0, false
		}
		value.Mul(value, big.NewRat(durationUnits[term[2]], 1))
		sum.Add(sum, new(big.Int).Quo(value.Num(), value.Denom()))
		text = text[len(term[0]):]
	}
	if negative {
		sum.Neg(sum)
	}
	if !sum.IsInt64() {
		return 0, false
	}
	return sum.Int64(), true
}

// MinutesWarning returns a warning if text is a duration written in minutes alone, such as 6m, and "" otherwise. Use it for
// durations that decide how long data is kept, where the author may have meant months.
func MinutesWarning(text string) string {
	text = strings.TrimSpace(text)
	n, ok := ParseDuration(text)
	if !ok || n == 0 || !onlyMinutes.MatchString(text) {
		return ""
	}
	return fmt.Sprintf("%s means minutes, not months: a month is 30d. If you mean minutes, write %ds", text, n/Second)
}
