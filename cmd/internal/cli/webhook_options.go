package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/proto/option"
)

// addOptionFlags adds a flag for each option.
func addOptionFlags(cmd *cobra.Command, options []option.Option) {
	f := cmd.Flags()
	for _, o := range options {
		switch {
		case o.Bool != nil:
			f.BoolVar(o.Bool, o.Flag, false, o.Usage())
		case o.Text != nil:
			f.StringVar(o.Text, o.Flag, "", o.Usage())
		case o.List != nil:
			f.StringSliceVar(o.List, o.Flag, nil, o.Usage())
		case o.Duration != nil:
			f.Var(optionalDuration{value: o.Duration, zero: "0"}, o.Flag, o.Usage())
		}
	}
}

// formatOptionFlags returns the options that are set, as flags.
func formatOptionFlags(options []option.Option) string {
	var flags []string
	for _, o := range options {
		switch flag := "--" + o.Flag; {
		case o.Bool != nil && *o.Bool:
			flags = append(flags, flag)
		case o.Text != nil && *o.Text != "":
			flags = append(flags, flag+"="+*o.Text)
		case o.List != nil && len(*o.List) > 0:
			flags = append(flags, flag+"="+strings.Join(*o.List, ","))
		case o.Duration != nil && *o.Duration != nil:
			flags = append(flags, flag+"="+(*o.Duration).AsDuration().String())
		}
	}
	return strings.Join(flags, " ")
}
