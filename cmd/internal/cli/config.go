package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

func newConfig(a *app) *cobra.Command {
	return group("config", "Validate and print the configuration, and list all settings",
		newConfigCheck(a),
		newConfigPrint(a),
		newConfigKeys(a),
	)
}

func newConfigCheck(a *app) *cobra.Command {
	syntaxOnly := false
	cmd := &cobra.Command{
		Use: "check [FILE]", Short: "Validate the configuration without starting a node",
		Long: "Validate the configuration (file and environment variables), the files and directories that it refers to, and the\n" +
			"bucket if it responds within 2s. Nothing is started or changed. Run this command as the user that runs the node.\n\n" +
			"Exit code 0 means that a node would start on this machine. Exit code 2 means that it would not; each problem is\n" +
			"listed with its location. Notices point out valid settings that may be unintended. `pontoon serve` runs the same\n" +
			"checks when it starts.",
		Example: "  pontoon config check /etc/pontoon/config.yml",
		Args:    a.configFileArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			occasion := config.Asked
			if syntaxOnly {
				occasion = config.Elsewhere
			}
			c, err := a.loadAndValidate(cmd.Context(), occasion)
			var configErr *config.Error
			if err != nil && !errors.As(err, &configErr) {
				return err
			}
			if c == nil {
				c = &config.Loaded{} // the file could not be parsed
			}
			if a.wantsJSON() {
				return a.showConfigCheckJSON(c, configErr)
			}
			for _, n := range c.Notices {
				if _, err := fmt.Fprintf(a.err, "notice: %s\n", n); err != nil {
					return err
				}
			}
			if configErr != nil {
				return &exitError{exitUsage, configErr} // even if serve would exit with another code
			}
			text := cmp.Or(c.File, "no file, defaults and environment") + ": fine\n"
			if r := c.Reach; r.Node != "" {
				text += fmt.Sprintf("this node advertises the address %s to other nodes: %s\n", r.Node, r.How)
			}
			_, err = io.WriteString(a.out, text)
			return err
		},
	}
	cmd.Flags().BoolVar(&syntaxOnly, "syntax-only", false,
		"do not check files, directories, addresses or buckets; use this to validate on another machine")
	return cmd
}

func (a *app) showConfigCheckJSON(c *config.Loaded, configErr *config.Error) error {
	result := struct {
		OK       bool             `json:"ok"`
		Problems []config.Problem `json:"problems"`
		Notices  []string         `json:"notices"`
		// Advertise is the address that this node announces to other nodes.
		Advertise string `json:"advertise,omitempty"`
	}{OK: configErr == nil, Problems: []config.Problem{}, Notices: append([]string{}, c.Notices...), Advertise: c.Reach.Node}
	if configErr != nil {
		result.Problems = configErr.Problems
	}
	if err := a.showJSON(result); err != nil || result.OK {
		return err
	}
	return &exitError{code: exitUsage}
}

func newConfigPrint(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "print [FILE]", Short: "Print the effective configuration and the source of each value",
		Long: "Print the effective configuration as an equivalent configuration file, with the source of each value. Secrets are\n" +
			"redacted.",
		Example: "  pontoon config print\n  REGISTRY_HTTP_ADDR=:5000 pontoon config print -o json",
		Args:    a.configFileArg,
		RunE: func(*cobra.Command, []string) error {
			c, err := config.Load(a.configPath, a.process.Host)
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				return a.showJSON(c.Settings())
			}
			body, err := c.YAML()
			if err != nil {
				return err
			}
			_, err = a.raw.out.Write(body) // escaping would change the values of the file
			return err
		},
	}
}

func newConfigKeys(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "keys [FILTER]", Short: "List settings with their defaults and descriptions",
		Long: "List all settings with their defaults and descriptions. The list includes settings of CNCF distribution that have\n" +
			"no effect in Pontoon: they are either unnecessary, or rejected if they enable a feature. Each setting has an\n" +
			"environment variable, such as REGISTRY_HTTP_ADDR for http.addr.\n\n" +
			"With FILTER, list only the settings whose name contains it. If there are none, the descriptions are searched.",
		Example: "  pontoon config keys auth.ldap\n  pontoon config keys timeout",
		Args:    rangeArgs(0, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			all := config.Keys(a.process.Host)
			if len(args) > 0 {
				all = filterSettings(all, args[0])
				if len(all) == 0 {
					return &exitError{exitNotFound, fmt.Errorf("no setting matches %.200q: `pontoon config keys` lists all", args[0])}
				}
			}
			if a.wantsJSON() {
				return a.showJSON(all)
			}
			rows := make([][]string, len(all))
			for i, d := range all {
				rows[i] = []string{d.Key, orDash(d.Default), settingClassLabels[d.Class] + d.Doc}
			}
			_, err := io.WriteString(a.out, render(func(w io.Writer) { a.writeTable(w, "KEY\tDEFAULT\tDESCRIPTION", rows) }))
			return err
		},
	}
}

// settingClassLabels start the descriptions of the settings that have no effect.
var settingClassLabels = map[string]string{"needless": "unnecessary: ", "refused": "rejected: "}

// filterSettings returns the settings whose current or earlier name contains filter, ignoring case. If there are none, it
// returns the settings whose description contains filter.
func filterSettings(all []config.KeyDoc, filter string) []config.KeyDoc {
	matches := func(text string) bool { return strings.Contains(strings.ToLower(text), strings.ToLower(filter)) }
	var byName, byDescription []config.KeyDoc
	for _, setting := range all {
		switch {
		case matches(setting.Key), matches(setting.Formerly):
			byName = append(byName, setting)
		case matches(setting.Doc):
			byDescription = append(byDescription, setting)
		}
	}
	if len(byName) > 0 {
		return byName
	}
	return byDescription
}

// configFileArg accepts the configuration file as an argument instead of --config, as distribution's serve command does.
func (a *app) configFileArg(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) > 1 || (len(args) == 1 && a.configPath != ""):
		return usageErrorf(cmd, "got more than one file, expected at most one")
	case len(args) == 1:
		a.configPath = args[0]
	}
	return nil
}

// loadAndValidate reads the configuration and checks it against this host. If only that check fails, it returns the
// configuration with its notices as well as the error.
func (a *app) loadAndValidate(ctx context.Context, occasion config.Occasion) (*config.Loaded, error) {
	l, err := config.Load(a.configPath, a.process.Host)
	if err != nil {
		return nil, err
	}
	err = l.Examine(ctx, a.process.Host, occasion)
	if err != nil && occasion == config.Starting && !errors.Is(err, cluster.ErrDeparted) {
		err = &exitError{exitFailure, err} // a restart may help, for example if a mount is late
	}
	return l, err
}
