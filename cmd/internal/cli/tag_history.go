package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newTagHistory(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "history " + formTag, Short: "List the images that a tag has pointed to, newest first",
		Long:    "List the images that a tag has pointed to, newest first. To restore one, pass its INDEX to `pontoon tag restore --to`.",
		Example: "  pontoon tag history team/app:latest",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := parseReference(cmd, args[0], formTag)
			if err != nil {
				return err
			}
			req := &adminv1.ListHistoryRequest{Repository: r.repository, Tag: r.tag, PageSize: pageSize}
			all, err := callPages(cmd.Context(), a, historyService, historyClient.ListHistory, req)
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, v := range all.GetValues() {
					began := "pushed"
					if v.GetRestored() {
						began = "restored"
					}
					rows = append(rows, []string{
						fmt.Sprint(v.GetSince().GetIndex()),
						v.GetDigest(),
						a.formatAction(v.GetSince(), began),
						a.formatEnding(v),
						a.formatRestorable(v),
					})
				}
				a.writeTable(w, "INDEX\tDIGEST\tSINCE\tENDED\tRESTORABLE", rows)
			})
		},
	}
}

// formatAction formats the time, description and actor of an action.
func (a *app) formatAction(action *adminv1.Act, description string) string {
	if action.GetBy() != "" {
		description += " by " + action.GetBy()
	}
	return strings.TrimSpace(a.formatTime(action.GetTime()) + " " + description)
}

func (a *app) formatEnding(v *adminv1.Value) string {
	text := a.formatAction(v.GetEnded(), v.GetEnding())
	if v.GetRun() > 0 {
		text += fmt.Sprintf(" (run %d, rule %s)", v.GetRun(), verb.Cell(v.GetRule()))
	}
	if v.GetNameReused() {
		text += " (earlier repository of this name)"
	}
	return text
}

func (a *app) formatRestorable(v *adminv1.Value) string {
	reason := map[string]string{
		"window":  "trash retention expired",
		"quota":   "purged by the trash quota",
		"emptied": "emptied from the trash",
		"cache":   "a pull-through cache follows its upstream",
	}
	switch released := cmp.Or(reason[v.GetReleased()], v.GetReleased()); {
	case v.GetEnded() == nil:
		return "-"
	case v.GetHeldUntil() != nil:
		return "until " + a.formatTime(v.GetHeldUntil())
	case v.GetRestorable():
		return "while its image exists: " + released
	default:
		return "no: " + released
	}
}
