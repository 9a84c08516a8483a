package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newClusterFinalize(a *app) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "finalize", Short: "Finish an upgrade by raising the cluster's command version",
		Long: "Raise the cluster's command version to the newest one that all members support. This enables the features of the\n" +
			"new release. Afterwards, you cannot downgrade, and nodes of the previous release cannot join. With cluster.upgrade:\n" +
			"auto, the leader does this one minute after the last node is upgraded, unless finalizing would revoke, deny or\n" +
			"reassign something. This command lists such effects first, and asks in an interactive shell. In a script, it only\n" +
			"warns: run `pontoon doctor` before it.",
		Example: "  pontoon cluster finalize",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := a.confirmFinalize(cmd, yes); err != nil {
				return err
			}
			res, err := call(cmd.Context(), a, memberService, memberClient.FinalizeUpgrade, &adminv1.FinalizeUpgradeRequest{})
			if err == nil && res.GetBefore() == res.GetVersion() {
				err = a.checkFinalized(cmd.Context(), res.GetVersion())
			}
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				if res.GetBefore() == res.GetVersion() {
					_, _ = fmt.Fprintf(w, "nothing to do: the command version is %d\n", res.GetVersion())
					return
				}
				_, _ = fmt.Fprintf(w, "raised the command version from %d to %d\n", res.GetBefore(), res.GetVersion())
			})
		},
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask, even in an interactive shell")
	return cmd
}

// confirmFinalize prints what finalizing would revoke, deny or reassign, and asks a person to accept that.
func (a *app) confirmFinalize(cmd *cobra.Command, yes bool) error {
	res, err := call(cmd.Context(), a, memberService, memberClient.FinalizeUpgrade, &adminv1.FinalizeUpgradeRequest{DryRun: true})
	if connect.CodeOf(err) == connect.CodeFailedPrecondition { // the node's release has no check
		return nil
	}
	if err != nil {
		return err
	}
	verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
	if len(res.GetWarnings()) == 0 || yes || a.wantsJSON() || !a.inInteractiveShell() {
		return nil
	}
	return a.confirm(cmd, "Finalizing cannot be undone.\n")
}

// checkFinalized fails if only some members support a version above the cluster's. A node of an older release does not report
// this while it has a leader of the same release.
func (a *app) checkFinalized(ctx context.Context, version uint32) error {
	res, err := call(ctx, a, memberService, memberClient.ListMembers, &adminv1.ListMembersRequest{})
	upgraded := func(m *adminv1.Member) bool { return m.GetMaxVersion() > version }
	if err != nil || !slices.ContainsFunc(res.GetMembers(), upgraded) {
		return err
	}
	for _, m := range res.GetMembers() {
		if !upgraded(m) {
			return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("the command version stays at %d: "+
				"node %s (%s, release %q, up to %d) does not support a newer one; upgrade it, or remove it if it is permanently gone",
				version, m.GetId(), m.GetName(), m.GetRelease(), m.GetMaxVersion()))
		}
	}
	return nil
}
