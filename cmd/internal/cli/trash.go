package cli

import (
	"cmp"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newTrash(a *app) *cobra.Command {
	return group("trash", "List or empty the trash of deleted and overwritten images", newTrashList(a), newTrashEmpty(a))
}

func newTrashList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [PATTERN]", Short: "List restorable items and when they expire",
		Example: "  pontoon trash list 'team/**'",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListTrashRequest{Repositories: optionalArg(args)}
			all, err := streamAll(cmd.Context(), a, historyService, historyClient.ListTrash, req)
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, v := range all.GetValues() {
					rows = append(rows, []string{
						v.GetRepository(),
						verb.Cell(v.GetTag()),
						v.GetDigest(),
						a.formatEnding(v),
						a.formatTime(v.GetHeldUntil()),
					})
				}
				a.writeTable(w, "REPOSITORY\tTAG\tDIGEST\tENDED\tKEPT UNTIL", rows)
			})
		},
	}
}

func newTrashEmpty(a *app) *cobra.Command {
	var c verb.Consent
	req := &adminv1.EmptyTrashRequest{}
	cmd := &cobra.Command{
		Use: "empty PATTERN|" + formTag + "|" + formDigest, Short: "Remove items from the trash, and erase deleted images",
		Long: "Remove items from the trash. An image that was deleted is erased with its last item.\n\n" +
			"Overwriting or deleting a tag does not delete its image, which can still be pulled by digest. The command lists\n" +
			"such images, each with the command that erases it.",
		Example: "  pontoon trash empty team/app:latest --dry-run\n  pontoon trash empty --project team",
		Args:    rangeArgs(0, 1), PreRunE: nonEmptyFlags("project"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 0) == (req.GetProject() == "") {
				return usageErrorf(cmd, "expected either an argument or --project; '**' matches all repositories")
			}
			if len(args) > 0 {
				r, err := parseReference(cmd, args[0], formPattern, formTag, formDigest)
				if err != nil {
					return err
				}
				req.Repositories, req.Tag, req.Digest = r.repository, r.tag, r.digest
			}
			return a.emptyTrash(cmd, c, req, cmp.Or(optionalArg(args), "project "+req.GetProject()))
		},
	}
	c.Flags(cmd)
	cmd.Flags().StringVar(&req.Project, "project", "", "empty all trash that counts toward this project's quota (instead of the argument)")
	return cmd
}

func (a *app) emptyTrash(cmd *cobra.Command, c verb.Consent, req *adminv1.EmptyTrashRequest, target string) error {
	req.Preview = true
	res, err := call(cmd.Context(), a, historyService.withTimeout(bulkTimeout), historyClient.EmptyTrash, req)
	if err != nil {
		return err
	}
	if res.GetValues() == 0 {
		return a.showf(res, "the trash has no items for %s", target)
	}
	text := func(action string) func(io.Writer) {
		return func(w io.Writer) {
			verb.Say(w, "%s %s of %s from the trash", action, verb.Count(res.GetValues(), "value"), target)
			a.writeErasure(w, res.GetErasure())
			if res.GetErasure().GetRemains() != "" {
				verb.Warn(w, strings.Split(res.GetErasure().GetRemains(), "\n"))
			}
		}
	}
	if ok, err := a.confirmChange(cmd, c, res, text("would remove")); !ok {
		return err
	}
	req.Preview, req.Seen = false, res.GetIndex()
	if res, err = call(cmd.Context(), a, historyService.withTimeout(bulkTimeout), historyClient.EmptyTrash, req); err != nil {
		return err
	}
	return a.show(res, text("removed"))
}

func (a *app) writeErasure(w io.Writer, e *adminv1.Erasure) {
	outcome := "this is permanent"
	if e.GetRemains() != "" {
		outcome = "except for the images below"
	}
	verb.Say(w, "%s: layers that nothing else uses stay readable by digest until %s, and are deleted from storage after %s",
		outcome, a.formatTime(e.GetReadableUntil()), a.formatTime(e.GetNotBefore()))
	switch snapshots := verb.Count(e.GetSnapshots(), "backup"); {
	case e.GetSnapshots() == 0:
		verb.Say(w, "no backup references these layers")
	case e.GetSnapshotsUntil() == nil:
		verb.Say(w, "these layers are kept for %s, until no backup needs them", snapshots)
	default:
		verb.Say(w, "these layers are kept for %s, until about %s", snapshots, a.formatTime(e.GetSnapshotsUntil()))
	}
	if held := e.GetHeldSnapshots(); len(held) > 0 {
		verb.Say(w, "these backups are on hold, and keep the layers until you delete the backups: %s", verb.Cell(held...))
	}
	verb.Say(w, "promoted copies, replication targets and the caches of other registries keep their images: delete them there, "+
		"or stop Pontoon caches with `pontoon signature revocation create '**' --image DIGEST --reason TEXT`")
}

// deletionResult is the response to deleting a tag, a manifest or a repository.
type deletionResult interface {
	GetErasure() *adminv1.Erasure
	GetHeldUntil() *timestamppb.Timestamp
}

func addPermanentFlag(cmd *cobra.Command, permanent *bool) {
	cmd.Flags().BoolVar(permanent, "permanent", false, "bypass the trash, so that the deletion cannot be undone (admins only)")
	flagAlias(cmd, "for-ever", "permanent")
}

// writeTrashOutcome writes when deleted content is erased, or until when it can be restored. undo is the command that
// restores it, without the program name.
func (a *app) writeTrashOutcome(w io.Writer, r deletionResult, permanent bool, undo string) {
	switch {
	case r.GetErasure().GetRemains() != "":
		for reason := range strings.SplitSeq(r.GetErasure().GetRemains(), "\n") {
			verb.Say(w, "the image is not erased: %s", reason)
		}
	case r.GetErasure() != nil:
		a.writeErasure(w, r.GetErasure())
	case permanent:
		verb.Say(w, "warning: the node's release does not support --permanent, and treats this as a normal deletion")
	case r.GetHeldUntil() != nil:
		verb.Say(w, "until %s, you can undo this with `pontoon %s`", a.formatTime(r.GetHeldUntil()), undo)
	default:
		verb.Say(w, "it is not kept in the trash: see the trash.keep setting")
	}
}
