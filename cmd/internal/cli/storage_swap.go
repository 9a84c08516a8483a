package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newStorageSwap(a *app) *cobra.Command {
	var consent verb.Consent
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "swap", Short: "Make the replica the primary store, and the primary store the replica",
		Long: "Exchange the roles of the two stores while the cluster serves, for example to move to another bucket. " +
			"Every node must have the\n" +
			"same replica section, and the replica must be complete. Uploads that are running may have to start again.\n" +
			"The command first copies the deleted layers that backups need. If it is interrupted then, repeat it on a node.\n\n" +
			"The roles are stored in the metadata, so the configuration file need not change. The leader finishes the swap even if this\n" +
			"command is interrupted later. While a swap is in progress, the command only waits for it.",
		Example: "  pontoon storage swap --dry-run\n  pontoon storage swap", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			status, err := a.storageStatus(ctx)
			if err != nil {
				return err
			}
			if status.GetReplica() == nil {
				return errors.New("cannot swap the stores: this node has no replica section in its configuration")
			}
			var target string
			if !status.GetSwapping() {
				target = status.GetReplica().GetLocation()
				preview := func(w io.Writer) {
					verb.Say(w, "would make %s the primary store, and %s the replica", target, status.GetPrimary())
				}
				if yes, err := a.confirmChange(cmd, consent, status, preview); !yes {
					return err
				}
				req := &adminv1.SwapStoresRequest{Primary: target}
				if _, err := call(ctx, a, storageService.withTimeout(noTimeout), storageClient.SwapStores, req); err != nil {
					return err
				}
			}
			if status, err = a.waitForSwap(ctx, wait); err != nil {
				return err
			}
			if target != "" && status.GetPrimary() != target {
				return errors.New("the leader has canceled the swap: its log has the reason")
			}
			return a.showf(status, "the primary store is %s, and the replica is %s", status.GetPrimary(), status.GetReplica().GetLocation())
		},
	}
	consent.Flags(cmd)
	cmd.Flags().Var(newDurationFlag(&wait, 5*time.Minute), "wait", "wait at most this long for the swap to finish")
	return cmd
}

// waitForSwap returns the first status in which no swap is in progress.
func (a *app) waitForSwap(ctx context.Context, timeout time.Duration) (*adminv1.GetStorageResponse, error) {
	for deadline := time.After(timeout); ; {
		status, err := a.storageStatus(ctx)
		// An election must not end the wait.
		finished := err == nil && !status.GetSwapping()
		failed := err != nil && connect.CodeOf(err) != connect.CodeUnavailable
		if finished || failed {
			return status, err
		}
		select {
		case <-time.After(replicaPollInterval):
		case <-deadline:
			return nil, connect.NewError(connect.CodeDeadlineExceeded,
				fmt.Errorf("the swap has not finished within %v, and continues: see `pontoon storage status`", timeout))
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
