package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newGCStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the status of garbage collection and the owner of the store",
		Long: "Show the status of garbage collection:\n" +
			"  - the current and the last cycle\n" +
			"  - objects that are marked for deletion, and why they are not deleted yet\n" +
			"  - space that no tag needs, and how to free it\n" +
			"  - whether this cluster owns the store (otherwise it deletes nothing)\n" +
			"  - the earliest state that can be restored\n" +
			"  - bucket settings that conflict with garbage collection or restores",
		Example: "  pontoon gc status\n  pontoon gc status -o json | jq .mark.held",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			res, err := c.gcStatus(cmd.Context(), true)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { words.Collection(res, formatTime).Write(w, 11) })
		},
	}
}

// standing asks how collection stands. holds: and what keeps space, which may take the node some seconds.
func (c *client) gcStatus(ctx context.Context, holds bool) (*adminv1.GetCollectionResponse, error) {
	return call(ctx, func(ctx context.Context) (*adminv1.GetCollectionResponse, error) {
		return c.collection.GetCollection(ctx, &adminv1.GetCollectionRequest{Holds: holds})
	})
}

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
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			res, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.ListCyclesResponse, error) {
				return c.collection.ListCycles(ctx, &adminv1.ListCyclesRequest{Count: count})
			})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { writeCycles(w, res.GetCycles()) })
		},
	}
	cmd.Flags().Int32Var(&count, "count", 20, "number of cycles to list, at most 100")
	return cmd
}

func writeCycles(w io.Writer, cycles []*adminv1.Cycle) {
	rows := make([][]string, 0, len(cycles))
	for _, c := range cycles {
		n := c.GetCount()
		why := strings.ToLower(strings.TrimPrefix(c.GetTrigger().String(), "CYCLE_TRIGGER_"))
		rows = append(rows, []string{strconv.FormatUint(c.GetId(), 10), formatTime(c.GetBegun()), words.Took(c), why, words.Outcome(c.GetOutcome()),
			strconv.FormatInt(n.GetMarked(), 10), formatCountAndSize(n.GetCondemnedBlobs(), n.GetCondemnedBytes()), formatCountAndSize(n.GetDeletedKeys(), n.GetDeletedBytes()),
			formatCountAndSize(n.GetOrphanKeys(), n.GetOrphanBytes()), formatCountAndSize(c.GetKept().GetKeys(), c.GetKept().GetBytes()), orDash(c.GetTrouble())})
	}
	writeTable(w, "CYCLE\tBEGUN\tTOOK\tWHY\tOUTCOME\tBLOBS\tCONDEMNED\tDELETED\tORPHANS\tWAITING\tTROUBLE", rows)
}

func formatCountAndSize(n, bytes int64) string { return fmt.Sprintf("%d (%s)", n, units.Bytes(bytes)) }

// showHolds says what keeps the rest, after what was asked for is done: where the node does not answer now, nothing. Scripts ask `gc status`.
func (a *app) showRetainedSpace(ctx context.Context, c *client) {
	if a.wantsJSON() {
		return
	}
	s, err := c.gcStatus(ctx, true)
	if err != nil {
		return
	}
	_ = a.showText(func(w io.Writer) {
		for _, text := range words.Holds(s, formatTime) {
			_, _ = fmt.Fprintf(w, "kept: %s\n", text)
		}
	})
}
