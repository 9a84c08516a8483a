package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type renameClient = adminv1connect.RenameServiceClient

var renameService = newService(adminv1connect.NewRenameServiceClient)

// renameOutageTimeout limits the wait for an unavailable cluster during a rename.
const renamePollInterval, renameOutageTimeout = 250 * time.Millisecond, time.Minute

func newRepoRename(a *app) *cobra.Command {
	var consent verb.Consent
	var cancel bool
	cmd := &cobra.Command{
		Use: "rename OLD [NEW]", Short: "Rename a repository, or move it to another project",
		Long: "Rename a repository with its tags, signatures, scan results, pins and trash. You need the admin role on both names.\n" +
			"No layers are copied. Pushes pause during the rename. The old name becomes an alias, which can still be pulled.\n\n" +
			"The rename continues if the command is interrupted. Run the command again to see its progress.",
		Example: "  pontoon repo rename team/app shop/app --dry-run\n  pontoon repo rename team/app shop/app\n" +
			"  pontoon repo rename team/app --cancel",
		Args: rangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case cancel == (len(args) == 2), cancel && consent.Dry:
				return usageErrorf(cmd, "expected OLD and NEW, or only OLD and --cancel")
			case !cancel:
				return a.renameRepository(cmd, consent, args[0], args[1])
			}
			res, err := call(cmd.Context(), a, renameService, renameClient.CancelRename, &adminv1.CancelRenameRequest{Repository: args[0]})
			if err != nil {
				return err
			}
			return a.showf(res, "canceled the rename of %s, which accepts pushes again", args[0])
		},
	}
	consent.Flags(cmd)
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the rename of OLD, unless the new name is already in use")
	return cmd
}

func (a *app) renameRepository(cmd *cobra.Command, consent verb.Consent, from, to string) error {
	send := func(dryRun bool) (*adminv1.RenameRepositoryResponse, error) {
		req := &adminv1.RenameRepositoryRequest{Repository: from, NewName: to, DryRun: dryRun}
		return call(cmd.Context(), a, renameService.withTimeout(bulkTimeout), renameClient.RenameRepository, req)
	}
	res, err := send(true)
	switch {
	case err != nil:
		return err
	case res.GetId() == 0:
		verb.Warn(cmd.ErrOrStderr(), res.GetPreview().GetWarnings())
		confirmed, err := a.confirmChange(cmd, consent, res, func(w io.Writer) { a.writeRenamePreview(w, from, to, res.GetPreview()) })
		if !confirmed {
			return err
		}
		if res, err = send(false); err != nil {
			return err
		}
	case consent.Dry:
		return a.showf(res, "%s is already being renamed to %s", from, to)
	}
	ended, err := a.waitForRename(cmd.Context(), from, res.GetId())
	switch {
	case err != nil:
		return fmt.Errorf("the rename has started, but its result is unknown: %w", err)
	case ended.GetState() == "undone":
		return fmt.Errorf("%s was not renamed: %s", from, cmp.Or(ended.GetFailure(), "the rename was canceled"))
	}
	return a.showf(ended, "renamed %s to %s; the old name can be pulled until you run `pontoon repo alias delete %[1]s`", from, to)
}

// waitForRename shows the progress of a rename until it has ended, also across a change of leader.
func (a *app) waitForRename(ctx context.Context, from string, id uint64) (*adminv1.RenameProgress, error) {
	line, reached := a.startProgress(), time.Now()
	defer line.end()
	for {
		res, err := call(ctx, a, renameService, renameClient.GetRename, &adminv1.GetRenameRequest{Repository: from})
		if err == nil {
			reached = time.Now()
		}
		switch r := res.GetRename(); {
		case err != nil:
			if connect.CodeOf(err) != connect.CodeUnavailable || time.Since(reached) >= renameOutageTimeout {
				return nil, err
			}
		case r.GetId() != id:
			return nil, fmt.Errorf("another rename of %s has followed, or you are no longer an admin of both names", from)
		case r.GetState() == "done", r.GetState() == "undone":
			return r, nil
		case r.GetState() != "copying":
			line.show("cleaning up")
		case r.GetWaitingFor() != "":
			line.show("waiting for the verification or scan of " + r.GetWaitingFor())
		default:
			line.count("manifests and tags", r.GetCopied(), r.GetTotal(), formatDecimal)
		}
		if !pace.Sleep(ctx, renamePollInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

func (a *app) writeRenamePreview(w io.Writer, from, to string, p *adminv1.RenamePreview) {
	verb.Say(w, "would rename %s to %s: %s, %s", from, to, verb.Count(p.GetTags(), "tag"), verb.Count(p.GetManifests(), "manifest"))
	var rows [][]string
	for _, c := range p.GetAccess() {
		rows = append(rows, []string{c.GetSubject(), orDash(strings.Join(c.GetGained(), ",")), orDash(strings.Join(c.GetLost(), ","))})
	}
	if len(rows) == 0 {
		verb.Say(w, "nobody gains or loses a permission")
	} else {
		a.writeTable(w, "SUBJECT\tGAINS\tLOSES", rows)
	}
	if n := p.GetExpiringCount(); n > 0 {
		verb.Say(w, "retention would then delete %s, including: %s", verb.Count(n, "tag"), strings.Join(p.GetExpiring(), ", "))
	}
	for _, m := range p.GetMatches() {
		change := "stops"
		if m.GetStarts() {
			change = "starts"
		}
		verb.Say(w, "%s %s %s matching", m.GetKind(), m.GetName(), change)
	}
	writePullChanges(w, p.GetPulls())
}
