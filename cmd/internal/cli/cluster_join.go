package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/join"
	"github.com/pontoon-registry/pontoon/cmd/internal/setup"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// defaultStartWait is how long a command waits for a node that it has started.
const defaultStartWait = 5 * time.Minute

// joinFlags holds the flags of the command "cluster join".
type joinFlags struct {
	setup.Join
	tokenFile string
	noStart   bool
	wait      time.Duration
}

func newClusterJoin(a *app) *cobra.Command {
	var j joinFlags
	cmd := &cobra.Command{
		Use: "join", Short: "Add this host to a cluster with a join token",
		Long: "Fetch the configuration, its files and the cluster secret, start the node, and wait until it is ready. The command\n" +
			"prompts for a token from `pontoon cluster token create`, or reads it from standard input. It sends the token only\n" +
			"after it has verified the cluster's CA.\n\n" +
			"The node runs as pontoon.service if systemd has that unit and --dir is the default, and otherwise as a background\n" +
			"process. No file is overwritten. After an error or an interruption, repeat the command with the same token.",
		Example: "  pontoon cluster join\n  pontoon cluster join --token-file token --set cluster.node=node4",
		PreRunE: nonEmptyFlags("token-file", "address", "dir"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usageErrorf(cmd, "expected no argument, because other users can read it: paste the token at the prompt")
			}
			if cmd.Flags().Changed("config") || cmd.Flags().Changed("registry") {
				return usageErrorf(cmd, "this command configures this host: use --dir and --address instead of --config and --registry")
			}
			return explainJoinError(cmd, a.joinCluster(cmd.Context(), &j))
		},
	}
	f := cmd.Flags()
	f.StringVar(&j.tokenFile, "token-file", "-", "`FILE` with the join token, or - for standard input")
	f.StringVar(&j.Address, "address", "", "cluster address of any node, as `HOST[:PORT]` (default: the node that created the token)")
	f.StringArrayVar(&j.Settings, "set", nil, "give this node its own value for a setting, as `KEY=VALUE`; can be repeated")
	f.StringVar(&j.Dir, "dir", filepath.Dir(config.SystemConfig), "`DIR` for the configuration files")
	f.BoolVar(&j.noStart, "no-start", false, "write the files, but do not start the node")
	f.Var(newDurationFlag(&j.wait, defaultStartWait), "wait", "how long to wait until the node is ready")
	return cmd
}

func explainJoinError(cmd *cobra.Command, err error) error {
	switch {
	case err == nil, errors.Is(err, join.ErrDenied), errors.Is(err, setup.ErrExists):
		return err
	case errors.As(err, new(*setup.InvalidError)):
		return usageErrorf(cmd, "%s", err)
	case errors.Is(err, fs.ErrExist):
		err = &exitError{exitConflict, err}
	}
	return fmt.Errorf("%w\nTo continue, repeat the command on this host, with the same token", err)
}

func (a *app) joinCluster(ctx context.Context, j *joinFlags) error {
	j.Host = a.process.Host
	node, err := j.Run(ctx, func() (join.Token, error) { return setup.ReadToken(j.tokenFile, a.raw.in, a.raw.err) })
	if err != nil {
		return err
	}
	if len(j.Omitted) > 0 {
		verb.Say(a.err, "notice: the other node's own settings were not copied: %s", strings.Join(j.Omitted, ", "))
	}
	if len(j.Copied) > 0 {
		verb.Say(a.err, "notice: the files of these settings are copies in %s, and do not follow changes on other hosts: %s",
			j.Dir, strings.Join(j.Copied, ", "))
	}
	result := "Wrote " + node.Config + ". The node joins the cluster when it starts."
	if !j.noStart {
		verb.Say(a.err, "Wrote %s. Waiting until the node is ready.", node.Config)
		status, err := a.startNode(ctx, node, j.wait)
		if err != nil {
			return err
		}
		result = "Joined the cluster: " + words.Tolerance(status.GetCluster()) + ". " + node.Describe()
	}
	if err := j.Finish(); err != nil {
		return err
	}
	if a.wantsJSON() {
		return a.showJSON(node)
	}
	return a.showText(func(w io.Writer) { fmt.Fprintln(w, result) })
}

// startNode starts a node unless it is running, and waits until it is ready. Later calls go to that node.
func (a *app) startNode(ctx context.Context, node *setup.Node, wait time.Duration) (*adminv1.GetStatusResponse, error) {
	a.socket, a.registry.Registry = node.Socket(), ""
	verb.Warn(a.err, node.Warnings())
	if _, err := a.connect(ctx); err != nil && !isDataDirLocked(filepath.Dir(a.socket)) {
		if err := node.Start(ctx); err != nil {
			return nil, err
		}
	}
	end := time.Now().Add(wait)
	for ctx.Err() == nil {
		status, err := a.waitForStatus(ctx, statusGoal{wait: time.Second})
		if err == nil && status.GetNode().GetReady() {
			return status, nil
		}
		if err := node.CheckRunning(ctx); err != nil && ctx.Err() == nil {
			return nil, err
		}
		if time.Now().After(end) {
			err := fmt.Errorf("the node is not ready after %v: `pontoon status` shows the reason. %s", wait, node.Describe())
			return nil, &exitError{exitUnavailable, err}
		}
	}
	return nil, context.Cause(ctx)
}
