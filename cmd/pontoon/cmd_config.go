package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/spf13/cobra"
)

func newConfig(a *app) *cobra.Command {
	return group("config", "Check and print the configuration, list its keys", newConfigCheck(a), newConfigPrint(a), newConfigKeys(a))
}

func newConfigCheck(a *app) *cobra.Command {
	syntax := false
	cmd := &cobra.Command{
		Use: "check [FILE]", Short: "Check the configuration without starting anything",
		Long: "Check the configuration (file and environment), the files and directories that it names, and the bucket, if that\n" +
			"answers within 2s. Nothing is started or changed. Ask as the user that runs the node.\n\n" +
			"Exit code 0: a node would start with it here. 2: it would not; every problem is named with its place.\n" +
			"Notices tell what works and may not be meant. `pontoon serve` says the same at its start.",
		Example: "  pontoon config check /etc/pontoon/config.yml",
		Args:    a.fileArgument,
		RunE: func(cmd *cobra.Command, _ []string) error {
			on := config.Asked
			if syntax {
				on = config.Elsewhere
			}
			c, err := a.examined(cmd.Context(), on)
			var bad *config.Error
			if err != nil && !errors.As(err, &bad) {
				return err
			}
			if c == nil {
				c = &config.Loaded{} // nothing more is known of it
			}
			if a.json() {
				return a.checkJSON(c, bad)
			}
			for _, n := range c.Notices {
				if _, err := fmt.Fprintf(a.err, "notice: %s\n", n); err != nil {
					return err
				}
			}
			if bad != nil {
				return &codedError{exitUsage, bad} // whatever a start would end with
			}
			text := cmp.Or(c.File, "no file, defaults and environment") + ": fine\n"
			if r := c.Reach; r.Node != "" {
				text += fmt.Sprintf("other nodes are told that this one is at %s: %s\n", r.Node, r.How)
			}
			_, err = io.WriteString(a.out, text)
			return err
		},
	}
	cmd.Flags().BoolVar(&syntax, "syntax-only", false, "look at no file, directory, address or bucket that the configuration names: for a check on another machine")
	return cmd
}

func (o *printer) checkJSON(c *config.Loaded, bad *config.Error) error {
	answer := struct {
		OK       bool             `json:"ok"`
		Problems []config.Problem `json:"problems"`
		Notices  []string         `json:"notices"`
		// Advertise is where other nodes are told that this one is.
		Advertise string `json:"advertise,omitempty"`
	}{OK: bad == nil, Problems: []config.Problem{}, Notices: append([]string{}, c.Notices...), Advertise: c.Reach.Node}
	if bad != nil {
		answer.Problems = bad.Problems
	}
	if err := o.showJSON(answer); err != nil || answer.OK {
		return err
	}
	return &codedError{code: exitUsage}
}

func newConfigPrint(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "print [FILE]", Short: "Print the configuration in effect, and where each value comes from",
		Long: "Print the configuration in effect as a file that means the same, with where each value comes from.\n" +
			"Secrets are redacted.",
		Example: "  pontoon config print\n  REGISTRY_HTTP_ADDR=:5000 pontoon config print -o json",
		Args:    a.fileArgument,
		RunE: func(*cobra.Command, []string) error {
			c, err := config.Load(a.config, a.process.Host)
			if err != nil {
				return err
			}
			if a.json() {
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
		Use: "keys", Short: "List every key with its default and what it does",
		Long: "List every key with its default and what it does, and distribution's keys that have no effect here: they\n" +
			"are needless, or refused if they ask for anything. The variable of http.addr is REGISTRY_HTTP_ADDR, and so on.",
		Example: "  pontoon config keys | grep cluster",
		Args:    exactly(0),
		RunE: func(*cobra.Command, []string) error {
			all := config.Keys(a.process.Host)
			if a.json() {
				return a.showJSON(all)
			}
			rows := make([][]string, len(all))
			for i, d := range all {
				rows[i] = []string{d.Key, dash(d.Default), strings.TrimPrefix(d.Class+": "+d.Doc, "honoured: ")}
			}
			_, err := io.WriteString(a.out, textOf(func(w io.Writer) { columns(w, "KEY\tDEFAULT\tWHAT IT DOES", rows) }))
			return err
		},
	}
}

// fileArgument takes the file as an argument too, as distribution's serve does.
func (a *app) fileArgument(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) > 1 || (len(args) == 1 && a.config != ""):
		return usage(cmd, "got more than one file, expected at most one")
	case len(args) == 1:
		a.config = args[0]
	}
	return nil
}

// examined is a configuration that was read and held against this host. It is there, with its notices, also when this host is what is wrong.
func (a *app) examined(ctx context.Context, on config.Occasion) (*config.Loaded, error) {
	l, err := config.Load(a.config, a.process.Host)
	if err != nil {
		return nil, err
	}
	err = l.Examine(ctx, a.process.Host, on)
	if err != nil && on == config.Starting && !errors.Is(err, cluster.ErrDeparted) {
		err = &codedError{exitFailure, err} // the configuration may be right and a mount late: worth another start
	}
	return l, err
}
