package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

func newImportMigrate(a *app) *cobra.Command {
	var consent verb.Consent
	var wait, stop bool
	cmd := &cobra.Command{
		Use: "migrate STORE", Aliases: []string{"settle"}, Short: "Copy the layers of an in-place import to the cluster's own store",
		Long: "Copy the layers of an in-place import to the cluster's own store, so that the old store is no longer needed. " +
			"The leader copies\n" +
			"in the background while pulls and pushes continue, and a new leader resumes the work. The old store is not modified.\n\n" +
			"Buckets on the same endpoint use server-side copies.\n" +
			"Otherwise the data passes through the leader, within the store's bandwidth limit.",
		Example: "  pontoon import migrate old --wait\n  pontoon import migrate old --stop", Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if stop && wait {
				return usageErrorf(cmd, "--stop and --wait cannot be used together")
			}
			s, err := a.getLegacyStore(cmd, args[0], true)
			if err != nil {
				return err
			}
			decision, preview := "settle", fmt.Sprintf("would copy %s to the cluster's own store, "+
				"which needs that much free space\n", formatLayerCount(s.GetServed(), "layer"))
			if stop {
				decision, preview, consent.Yes = "stop", "would stop copying; layers already copied are kept\n", true
			}
			if yes, err := a.confirmChange(cmd, consent, s, func(w io.Writer) { fmt.Fprint(w, preview) }); !yes {
				return err
			}
			if err := a.decideLegacyStore(cmd.Context(), args[0], decision); err != nil {
				return err
			}
			if wait {
				if err := a.waitForMigration(cmd, args[0]); err != nil {
					return err
				}
			}
			return a.showLegacyStore(cmd, args[0])
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false,
		"wait until no layer is served from the old store; copying continues if this command is interrupted")
	cmd.Flags().BoolVar(&stop, "stop", false, "stop copying after the current batch")
	consent.Flags(cmd)
	return cmd
}

const (
	// maxFailedPolls is how many consecutive polls may fail, as they do during a leader election.
	maxFailedPolls = 60
	// pollsPerProgressLine is the number of polls, one each second, between progress lines.
	pollsPerProgressLine = 10
)

// waitForMigration waits until no layer is served from the store, and prints progress on standard error.
func (a *app) waitForMigration(cmd *cobra.Command, name string) error {
	for polls, failures := 1, 0; ; polls++ {
		showProgress := polls%pollsPerProgressLine == 0
		s, err := a.getLegacyStore(cmd, name, !showProgress)
		switch {
		case err != nil && (connect.CodeOf(err) != connect.CodeUnavailable || failures == maxFailedPolls):
			return fmt.Errorf("copying continues, see `pontoon import status`: %w", err)
		case err != nil:
			failures++
		case s.GetServed().GetLayers() == 0:
			return nil
		case !s.GetSettling():
			return fmt.Errorf("the migration was stopped with %s left", formatLayerCount(s.GetServed(), "layer"))
		case showProgress:
			verb.Say(cmd.ErrOrStderr(), "still to copy: %s", formatLayerCount(s.GetServed(), "layer"))
			verb.Warn(cmd.ErrOrStderr(), s.GetProblems())
			fallthrough
		default:
			failures = 0
		}
		if !pace.Sleep(cmd.Context(), time.Second) {
			return context.Cause(cmd.Context())
		}
	}
}
