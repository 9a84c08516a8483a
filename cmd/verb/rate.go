package verb

import (
	"fmt"
	"io"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// ParseBandwidth parses the value of --bandwidth and returns bytes per second. It prints a warning if the unit is ambiguous.
func ParseBandwidth(warnings io.Writer, text string) (int64, error) {
	n, warning, ok := units.ParseRate(text)
	if !ok {
		return 0, fmt.Errorf("--bandwidth: got %q, expected bytes or bits per second with their unit, such as 20MiB/s or 100Mbit/s", text)
	}
	if warning != "" {
		Say(warnings, "warning: --bandwidth: %s", warning)
	}
	return n, nil
}
