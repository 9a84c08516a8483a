package lifecycle

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (p Program) newTrashList() *cobra.Command {
	return &cobra.Command{
		Use: "list [PATTERN]", Short: "List restorable items and when they expire",
		Example: "  pontoon trash list 'team/**'",
		Args:    p.rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := gather(cmd.Context(), p, (*Client).ListTrash, &adminv1.ListTrashRequest{Repositories: optionalArg(args)})
			if err != nil {
				return err
			}
			return p.Show(all, func(w io.Writer) {
				var rows [][]string
				for _, v := range all.GetValues() {
					rows = append(rows, []string{v.GetRepository(), verb.Cell(v.GetTag()), v.GetDigest(), p.formatEnding(v), p.When(v.GetHeldUntil())})
				}
				p.Columns(w, "REPOSITORY\tTAG\tDIGEST\tENDED\tKEPT UNTIL", rows)
			})
		},
	}
}

func (p Program) newTrashEmpty() *cobra.Command {
	var c verb.Consent
	req := &adminv1.EmptyTrashRequest{}
	cmd := &cobra.Command{
		Use: "empty PATTERN|" + formTag + "|" + formDigest, Short: "Permanently delete items from the trash",
		Example: "  pontoon trash empty team/app:latest --dry-run\n  pontoon trash empty --project team",
		Args:    p.rangeArgs(0, 1), PreRunE: p.Filled("project"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 0) == (req.GetProject() == "") {
				return p.Usage(cmd, "expected either an argument or --project; '**' matches all repositories")
			}
			if len(args) > 0 {
				r, err := p.parseReference(cmd, args[0], formPattern, formTag, formDigest)
				if err != nil {
					return err
				}
				req.Repositories, req.Tag, req.Digest = r.repository, r.tag, r.digest
			}
			return p.emptyTrash(cmd, c, req, cmp.Or(optionalArg(args), "project "+req.GetProject()))
		},
	}
	c.Flags(cmd)
	cmd.Flags().StringVar(&req.Project, "project", "", "empty all trash that counts toward this project's quota (instead of the argument)")
	return cmd
}

func (p Program) emptyTrash(cmd *cobra.Command, c verb.Consent, req *adminv1.EmptyTrashRequest, what string) error {
	req.Preview = true
	res, err := call(cmd.Context(), p.patient(), (*Client).EmptyTrash, req)
	if err != nil {
		return err
	}
	if res.GetValues() == 0 {
		return p.Show(res, func(w io.Writer) { verb.Say(w, "the trash has no items for %s", what) })
	}
	text := func(done string) func(io.Writer) {
		return func(w io.Writer) {
			verb.Say(w, "%s %s of %s from the trash", done, verb.Count(res.GetValues(), "value"), what)
			if p.writeErasure(w, res.GetErasure()); res.GetErasure().GetRemains() != "" {
				verb.Warn(w, []string{res.GetErasure().GetRemains()})
			}
		}
	}
	if ok, err := p.confirmChange(cmd, c, res, text("would remove")); !ok {
		return err
	}
	req.Preview, req.Seen = false, res.GetIndex()
	if res, err = call(cmd.Context(), p.patient(), (*Client).EmptyTrash, req); err != nil {
		return err
	}
	return p.Show(res, text("removed"))
}

func (p Program) writeErasure(w io.Writer, e *adminv1.Erasure) {
	verb.Say(w, "this is permanent: layers that nothing else uses stay readable by digest until %s, and are deleted from storage after %s",
		p.When(e.GetReadableUntil()), p.When(e.GetNotBefore()))
	switch snapshots := verb.Count(e.GetSnapshots(), "snapshot"); {
	case e.GetSnapshots() == 0:
		verb.Say(w, "no backup references these layers")
	case e.GetSnapshotsUntil() == nil:
		verb.Say(w, "backups (%s) keep these layers until the backups expire", snapshots)
	default:
		verb.Say(w, "backups (%s) keep these layers until about %s", snapshots, p.When(e.GetSnapshotsUntil()))
	}
	if held := e.GetHeldSnapshots(); len(held) > 0 {
		verb.Say(w, "these snapshots are on hold, and keep the layers until you delete the snapshots: %s", verb.Cell(held...))
	}
}

// Fate is what a verb that removes has to do with the trash.
type Fate struct {
	// ForEver is its flag.
	ForEver bool
	p       Program
}

// Removal is the answer that such a verb gets.
type Removal interface {
	GetErasure() *adminv1.Erasure
	GetHeldUntil() *timestamppb.Timestamp
}

// Fate makes one for one verb.
func (p Program) Fate() *Fate { return &Fate{p: p} }

// Flag gives --for-ever to the verb.
func (f *Fate) Flag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.ForEver, "permanent", false, "bypass the trash, so that the deletion cannot be undone (admins only)")
	verb.FlagAlias(cmd, "for-ever", "permanent")
}

// Describe says when the bytes go, or until when the command undo brings them back.
func (f *Fate) Describe(w io.Writer, r Removal, undo string) {
	switch {
	case r.GetErasure().GetRemains() != "":
		verb.Say(w, "the image is not erased: %s", r.GetErasure().GetRemains())
	case r.GetErasure() != nil:
		f.p.writeErasure(w, r.GetErasure())
	case f.ForEver:
		verb.Say(w, "warning: the node's release does not support --permanent, and treats this as a normal deletion")
	case r.GetHeldUntil() != nil:
		verb.Say(w, "until %s, you can undo this with `pontoon %s`", f.p.When(r.GetHeldUntil()), undo)
	default:
		verb.Say(w, "it is not kept in the trash: see the trash.keep setting")
	}
}
