package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cluster/pace"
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
		Long: "Show the primary store and the replica. " +
			"The replica is complete up to a moment if it has the metadata of that moment and all its\n" +
			"layers. If the primary store and all nodes were lost now, the later changes would be lost.\n\n" +
			"--wait also lists the replica, so that missing layers and backups are copied again. " +
			"It fails if the replica has a problem.\n\n" +
			"Also show the progress of the scrub, the age of its oldest check, and the damaged layers with their tags.",
		Example: "  pontoon storage status\n  pontoon storage status --wait 10m", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := a.storageStatus(cmd.Context())
			if err != nil {
				return err
			}
			if wait > 0 {
				res, err = a.waitForReplica(cmd, res, wait)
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

// waitForReplica waits until the replica is complete up to the index of res, lacks no older layer, and has no problem. It returns
// the last status, also with an error.
func (a *app) waitForReplica(
	cmd *cobra.Command, res *adminv1.GetStorageResponse, timeout time.Duration,
) (*adminv1.GetStorageResponse, error) {
	if res.GetReplica() == nil {
		return res, errors.New("cannot wait: this node has no replica section in its configuration")
	}
	ctx := cmd.Context()
	waitCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	index, compared := res.GetIndex(), false
	var compareErr error
	for {
		if !compared && isReplicated(res, index) {
			needed, err := a.compareReplica(waitCtx, cmd.ErrOrStderr())
			index, compared = max(index, needed), err == nil
			compareErr = cmp.Or(compareErr, err)
		}
		if compared && isReplicated(res, index) {
			return res, nil
		}
		if !pace.Sleep(waitCtx, replicaPollInterval) {
			err := errors.Join(fmt.Errorf("the replica has not caught up within %v, or has a problem", timeout), compareErr)
			return res, cmp.Or(context.Cause(ctx), error(connect.NewError(connect.CodeDeadlineExceeded, err)))
		}
		if next, err := a.storageStatus(ctx); err == nil {
			res = next
		} else if connect.CodeOf(err) != connect.CodeUnavailable { // An election must not end the wait.
			return res, err
		}
	}
}

// isReplicated reports whether the replica is complete up to index, and has no problem.
func isReplicated(res *adminv1.GetStorageResponse, index uint64) bool {
	jobs := []string{"replica"}
	if res.GetReplica().GetHeld() == nil { // This job also reports a held deletion, which loses nothing.
		jobs = append(jobs, "replica-watch")
	}
	failing := slices.ContainsFunc(res.GetJobs(), func(j *adminv1.JobHealth) bool {
		return slices.Contains(jobs, j.GetName()) && len(j.GetProblems()) > 0
	})
	return res.GetReplica().GetCompleteIndex() >= index && len(res.GetReplica().GetProblems()) == 0 && !failing
}

// compareReplica has the replica listed, and returns the index at which it will have the layers that it lacks.
func (a *app) compareReplica(ctx context.Context, stderr io.Writer) (uint64, error) {
	res, err := call(ctx, a, replicaService.withTimeout(noTimeout), replicaClient.CheckReplica, &adminv1.CheckReplicaRequest{})
	if connect.CodeOf(err) == connect.CodeUnimplemented { // An earlier release compares only once a day.
		return 0, nil
	}
	for _, warning := range res.GetWarnings() {
		verb.Say(stderr, "warning: %s", warning)
	}
	return res.GetIndex(), err
}

func (a *app) writeStorageStatus(w io.Writer, res *adminv1.GetStorageResponse) {
	a.writeStores(w, res)
	var problems words.Lines
	for _, problem := range res.GetReplica().GetProblems() {
		problems = append(problems, words.Line{Name: "problem", Text: problem})
	}
	for _, line := range words.MergeJobProblems(problems, res.GetReplica().GetNotices(), res.GetJobs()) {
		verb.Say(w, "%-10s %s", line.Name, line.Text)
	}
}

func (a *app) writeStores(w io.Writer, res *adminv1.GetStorageResponse) {
	verb.Say(w, "primary    %s", res.GetPrimary())
	if res.GetSwapping() {
		verb.Say(w, "swap       in progress; if it does not finish, run this command on the leader, which must have both stores")
	}
	r := res.GetReplica()
	if r == nil && words.HasRegionalStores(res) {
		verb.Say(w, "replica    none; `pontoon region list` shows the copies in other regions")
		return
	}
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
}

func describeHeldDeletion(held *adminv1.HeldDeletion) string {
	return fmt.Sprintf("the deletion of %s (%s) from the replica, which is an unusually large share",
		verb.Count(held.GetLayers(), "layer"), units.Bytes(held.GetBytes()))
}
