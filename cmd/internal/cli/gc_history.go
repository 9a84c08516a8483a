package cli

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newGCHistory(a *app) *cobra.Command {
	var count int32
	cmd := &cobra.Command{
		Use: "history", Short: "List finished cycles, newest first",
		Example: "  pontoon gc history\n  pontoon gc history --count 100 -o json | jq '.cycles[].count.deletedBytes'",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if count < 1 || count > 100 {
				return usageErrorf(cmd, "--count: got %d, expected 1 to 100", count)
			}
			res, err := call(cmd.Context(), a, collectionService, collectionClient.ListCycles, &adminv1.ListCyclesRequest{Count: count})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeCycles(w, res.GetCycles()) })
		},
	}
	cmd.Flags().Int32Var(&count, "count", 20, "number of cycles to list, at most 100")
	return cmd
}

func (a *app) writeCycles(w io.Writer, cycles []*adminv1.Cycle) {
	rows := make([][]string, 0, len(cycles))
	for _, c := range cycles {
		n := c.GetCount()
		reason := strings.ToLower(strings.TrimPrefix(c.GetTrigger().String(), "CYCLE_TRIGGER_"))
		rows = append(rows, []string{
			strconv.FormatUint(c.GetId(), 10),
			a.formatTime(c.GetBegun()),
			words.Took(c),
			reason,
			words.Outcome(c.GetOutcome()),
			strconv.FormatInt(n.GetMarked(), 10),
			formatCountAndSize(n.GetCondemnedBlobs(), n.GetCondemnedBytes()),
			formatCountAndSize(n.GetDeletedKeys(), n.GetDeletedBytes()),
			formatCountAndSize(n.GetOrphanKeys(), n.GetOrphanBytes()),
			formatCountAndSize(c.GetKept().GetKeys(), c.GetKept().GetBytes()),
			orDash(c.GetTrouble()),
		})
	}
	a.writeTable(w, "CYCLE\tBEGUN\tTOOK\tWHY\tOUTCOME\tBLOBS\tUNUSED\tDELETED\tORPHANS\tWAITING\tTROUBLE", rows)
}

func formatCountAndSize(n, bytes int64) string { return fmt.Sprintf("%d (%s)", n, units.Bytes(bytes)) }
