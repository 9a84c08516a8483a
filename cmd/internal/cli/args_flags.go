package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
)

// nonEmptyFlags returns a PreRunE function that rejects an empty value in the named flags. An empty value, such as an
// unset shell variable, would otherwise act like an omitted flag, which often means "no limit".
func nonEmptyFlags(names ...string) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		for _, name := range names {
			if f := cmd.Flag(name); f.Changed && strings.Trim(f.Value.String(), "[]") == "" {
				return usageErrorf(cmd, "--%s is empty: give it a value, or leave it out", name)
			}
		}
		return nil
	}
}

// optionalDuration is a duration flag whose value stays nil unless the flag is given. zero is the text that selects a
// duration of 0, such as "never".
type optionalDuration struct {
	value **durationpb.Duration
	zero  string
}

func (o optionalDuration) Set(text string) error {
	d, err := config.ParseDuration(text)
	if text != o.zero && (err != nil || d < 0 || (d == 0 && o.zero == never)) {
		return fmt.Errorf("expected a duration such as 90d, 12h or 30m, or %s", o.zero)
	}
	*o.value = durationpb.New(d)
	return nil
}

func (optionalDuration) String() string { return "" }
func (optionalDuration) Type() string   { return "time" }

const never = "never"

// warnIfMinutes prints a warning if a flag that decides how long data is kept has a value in minutes, such as 6m, because
// the user may have meant months.
func warnIfMinutes(w io.Writer, flag, value string) {
	if warning := units.MinutesWarning(value); warning != "" {
		verb.Say(w, "warning: --%s: %s", flag, warning)
	}
}

// durationFlag is a flag value that, unlike the duration flags of pflag, accepts days and weeks.
type durationFlag time.Duration

// newDurationFlag sets *into to the default and returns a flag value that is stored there.
func newDurationFlag(into *time.Duration, def time.Duration) *durationFlag {
	*into = def
	return (*durationFlag)(into)
}

// Set implements pflag.Value.
func (d *durationFlag) Set(text string) error {
	n, ok := units.ParseDuration(text)
	if !ok {
		return errors.New("expected a duration such as 30s, 12h or 7d")
	}
	*d = durationFlag(n)
	return nil
}

// String implements pflag.Value.
func (d *durationFlag) String() string {
	if *d == 0 {
		return "0" // pflag omits this default from the help, but not "0s"
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (*durationFlag) Type() string { return "duration" }

// parseBandwidth parses the value of --bandwidth and returns bytes per second. It prints a warning if the unit is ambiguous.
func parseBandwidth(warnings io.Writer, text string) (int64, error) {
	n, warning, ok := units.ParseRate(text)
	if !ok {
		return 0, fmt.Errorf("--bandwidth: got %q, expected bytes or bits per second with their unit, such as 20MiB/s or 100Mbit/s", text)
	}
	if warning != "" {
		verb.Say(warnings, "warning: --bandwidth: %s", warning)
	}
	return n, nil
}
