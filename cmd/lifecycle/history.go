package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// TagHistory builds `tag history`.
func (p Program) TagHistory() *cobra.Command {
	return &cobra.Command{
		Use: "history " + formTag, Short: "List the images that a tag has pointed to, newest first",
		Long:    "List the images that a tag has pointed to, newest first. To restore one, pass its INDEX to `pontoon tag restore --to`.",
		Example: "  pontoon tag history team/app:latest",
		Args:    p.rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := p.parseReference(cmd, args[0], formTag)
			if err != nil {
				return err
			}
			all := &adminv1.ListHistoryResponse{}
			err = p.Pages(cmd.Context(), func(ctx context.Context, token string) (string, error) {
				page, err := call(ctx, p, (*Client).ListHistory, &adminv1.ListHistoryRequest{Repository: r.repository, Tag: r.tag, PageSize: pageSize, PageToken: token})
				all.Values = append(all.Values, page.GetValues()...)
				return page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return p.Show(all, func(w io.Writer) {
				var rows [][]string
				for _, v := range all.GetValues() {
					began := "pushed"
					if v.GetRestored() {
						began = "restored"
					}
					rows = append(rows, []string{fmt.Sprint(v.GetSince().GetIndex()), v.GetDigest(), p.formatAction(v.GetSince(), began), p.formatEnding(v), p.formatRestorable(v)})
				}
				p.Columns(w, "INDEX\tDIGEST\tSINCE\tENDED\tRESTORABLE", rows)
			})
		},
	}
}

// act says when what was done, and by whom.
func (p Program) formatAction(a *adminv1.Act, what string) string {
	if a.GetBy() != "" {
		what += " by " + a.GetBy()
	}
	return strings.TrimSpace(p.When(a.GetTime()) + " " + what)
}

func (p Program) formatEnding(v *adminv1.Value) string {
	text := p.formatAction(v.GetEnded(), v.GetEnding())
	if v.GetRun() > 0 {
		text += fmt.Sprintf(" (run %d, rule %s)", v.GetRun(), verb.Cell(v.GetRule()))
	}
	if v.GetNameReused() {
		text += " (earlier repository of this name)"
	}
	return text
}

func (p Program) formatRestorable(v *adminv1.Value) string {
	why := map[string]string{"window": "trash retention expired", "quota": "purged by the trash quota", "emptied": "emptied from the trash"}
	switch released := cmp.Or(why[v.GetReleased()], v.GetReleased()); {
	case v.GetEnded() == nil:
		return "-"
	case v.GetHeldUntil() != nil:
		return "until " + p.When(v.GetHeldUntil())
	case v.GetRestorable():
		return "while its image exists: " + released
	default:
		return "no: " + released
	}
}
