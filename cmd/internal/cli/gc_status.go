package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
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
			res, err := a.gcStatus(cmd.Context(), true)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { words.Collection(res, a.formatTime).Write(w, 11) })
		},
	}
}

// gcStatus returns the status of garbage collection. If holds is set, the node also reports what retains space, which may
// take several seconds.
func (a *app) gcStatus(ctx context.Context, holds bool) (*adminv1.GetCollectionResponse, error) {
	return call(ctx, a, collectionService, collectionClient.GetCollection, &adminv1.GetCollectionRequest{Holds: holds})
}

// showRetainedSpace prints what retains the remaining space. The command has already succeeded, so errors are ignored. It
// prints nothing with -o json: scripts use `gc status`.
func (a *app) showRetainedSpace(ctx context.Context) {
	if a.wantsJSON() {
		return
	}
	s, err := a.gcStatus(ctx, true)
	if err != nil {
		return
	}
	_ = a.showText(func(w io.Writer) {
		for _, text := range words.Holds(s, a.formatTime) {
			_, _ = fmt.Fprintf(w, "kept: %s\n", text)
		}
	})
}
