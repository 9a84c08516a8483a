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
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// replicaPollInterval is how often `storage status --wait` requests the status.
const replicaPollInterval = 500 * time.Millisecond

func newStorageStatus(a *app) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "status", Short: "Show the state of the replica and the scrub",
		Long: "Show the primary store and the replica. The replica is complete up to a moment if it has the metadata of that moment and all its\n" +
			"layers. If the primary store and all nodes were lost now, the later changes would be lost.\n\n" +
			"Also show the progress of the scrub, the age of its oldest check, and the damaged layers with their tags.",
		Example: "  pontoon storage status\n  pontoon storage status --wait 10m", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := a.storageStatus(cmd.Context())
			if err != nil {
				return err
			}
			if wait > 0 {
				res, err = a.waitForReplica(cmd.Context(), res, wait)
			}
			return errors.Join(a.show(res, func(w io.Writer) {
				a.writeStorageStatus(w, res)
				a.writeScrubStatus(w, res.GetScrub())
			}), err)
		},
	}
	cmd.Flags().Var(newDurationFlag(&wait, 0), "wait", "wait at most this long until the replica has all changes made before this command")
	return cmd
}

func (a *app) storageStatus(ctx context.Context) (*adminv1.GetStorageResponse, error) {
	return call(ctx, a, storageService, storageClient.GetStorage, &adminv1.GetStorageRequest{})
}

// waitForReplica waits until the replica is complete up to the index of res. It returns the last status, also with an error.
func (a *app) waitForReplica(ctx context.Context, res *adminv1.GetStorageResponse, timeout time.Duration) (*adminv1.GetStorageResponse, error) {
	if res.GetReplica() == nil {
		return res, errors.New("cannot wait: this node has no replica section in its configuration")
	}
	index, deadline := res.GetIndex(), time.After(timeout)
	for res.GetReplica().GetCompleteIndex() < index {
		select {
		case <-time.After(replicaPollInterval):
		case <-deadline:
			return res, connect.NewError(connect.CodeDeadlineExceeded, fmt.Errorf("the replica has not caught up within %v", timeout))
		case <-ctx.Done():
			return res, context.Cause(ctx)
		}
		if next, err := a.storageStatus(ctx); err == nil {
			res = next
		} else if connect.CodeOf(err) != connect.CodeUnavailable { // An election must not end the wait.
			return res, err
		}
	}
	return res, nil
}

func (a *app) writeStorageStatus(w io.Writer, res *adminv1.GetStorageResponse) {
	verb.Say(w, "primary    %s", res.GetPrimary())
	if res.GetSwapping() {
		verb.Say(w, "swap       in progress; if it does not finish, run this command on the leader, which must have both stores")
	}
	r := res.GetReplica()
	if r == nil {
		verb.Say(w, "replica    none: if the primary store is lost, all layers are lost")
		return
	}
	verb.Say(w, "replica    %s", r.GetLocation())
	if at := r.GetCompleteTime(); at != nil {
		verb.Say(w, "complete   up to %s (%v ago)", a.formatTime(at), max(0, time.Since(at.AsTime())).Round(time.Second))
	} else if !res.GetSwapping() {
		verb.Say(w, "complete   not yet")
	}
	if n := r.GetPendingLayers(); n > 0 {
		verb.Say(w, "queued     %s", verb.Count(n, "layer"))
	}
	if held := r.GetHeld(); held != nil {
		verb.Say(w, "held       %s; if that is intended, run `pontoon storage approve-deletions`", describeHeldDeletion(held))
	}
	for _, problem := range r.GetProblems() {
		verb.Say(w, "problem    %s", problem)
	}
}

func describeHeldDeletion(held *adminv1.HeldDeletion) string {
	return fmt.Sprintf("the deletion of %s (%s) from the replica, which is an unusually large share", verb.Count(held.GetLayers(), "layer"), units.Bytes(held.GetBytes()))
}
