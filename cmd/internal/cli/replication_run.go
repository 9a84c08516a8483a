package cli

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// mirrorPollInterval is the time between polls of a run, and mirrorProgressInterval the time between progress lines.
	mirrorPollInterval, mirrorProgressInterval = time.Second, 10 * time.Second
	// mirrorFailureTimeout is how long `mirror run` keeps waiting while the mirror fails or the node does not respond.
	mirrorFailureTimeout = time.Minute
)

func newReplicationRun(a *app) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use: "run NAME", Short: "Run a replication rule now: compare all tags, copy differences and retry failures",
		Long: "Compare all tags now, copy the differences and retry failures. If a run is in progress, the new run starts after it.\n" +
			"The run continues on the leader if this command exits. " +
			"The exit code is 1 if tags failed, or if the remote failed for a minute.",
		Example: "  pontoon replication run team/alpine", Args: nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			request, err := a.controlMirror(cmd, args[0], metav1.Steering_STEERING_RUN)
			switch {
			case err != nil:
				return err
			case detach:
				return a.showf(request, "requested a run: see `pontoon replication show %s`", args[0])
			}
			m, err := a.waitForMirrorRun(cmd, args[0], request.GetIndex())
			if err != nil {
				return err
			}
			err = a.showf(m, "%s: %s", args[0], formatMirrorCount(m.GetLastRun().GetCount()))
			if m.GetFailed() == 0 && m.GetState() == "failing" {
				return fmt.Errorf("replication rule %s is failing: %s", args[0], m.GetReason())
			}
			if n := m.GetLastRun().GetCount(); n.GetSame()+n.GetCopied()+n.GetKept()+n.GetFailed() == 0 {
				verb.Warn(cmd.ErrOrStderr(), []string{"the rule matches no tag: check its patterns"})
			}
			if m.GetLastRun().GetCount().GetKept() > 0 && m.GetRule().GetOverwrite() != metav1.Overwrite_OVERWRITE_NEVER {
				verb.Warn(cmd.ErrOrStderr(), []string{fmt.Sprintf("the target keeps tags that may be newer: see "+
					"`pontoon replication verify %s`. To replace one, delete it at the target, and run the rule again", args[0])})
			}
			if err != nil || m.GetFailed() == 0 {
				return err
			}
			return fmt.Errorf("%s failed and will be retried: see `pontoon replication show %s`", verb.Count(m.GetFailed(), "tag"), args[0])
		},
	}
	cmd.Flags().BoolVar(&detach, "detach", false, "do not wait for the run to finish")
	return cmd
}

// waitForMirrorRun waits for the run that was requested at the Raft log index requestIndex. It tolerates a change of
// leader.
func (a *app) waitForMirrorRun(cmd *cobra.Command, name string, requestIndex uint64) (*adminv1.Mirror, error) {
	lastHealthy, lastProgress := time.Now(), time.Now()
	for {
		var m *adminv1.Mirror
		res, err := call(cmd.Context(), a, mirrorService, mirrorClient.ListMirrors, &adminv1.ListMirrorsRequest{Name: name})
		if err == nil {
			m = res.GetMirrors()[0]
		}
		switch state := m.GetState(); {
		case err != nil:
			if connect.CodeOf(err) != connect.CodeUnavailable || time.Since(lastHealthy) >= mirrorFailureTimeout {
				return nil, err
			}
		case m.GetLastRun().GetAnswers() >= requestIndex &&
			(m.GetFailed() > 0 || (!m.GetMoreFailed() && m.GetRunning().GetReason() != "failures")):
			return m, nil
		case state == "active":
			lastHealthy = time.Now()
		case state != "failing" || time.Since(lastHealthy) >= mirrorFailureTimeout:
			return nil, fmt.Errorf("replication rule %s is %s, and its run will continue when the rule is active again: %s",
				name, state, m.GetReason())
		}
		if m.GetRunning() != nil && time.Since(lastProgress) >= mirrorProgressInterval {
			lastProgress = time.Now()
			verb.Say(cmd.ErrOrStderr(), "%s: %s",
				cmp.Or(m.GetReason(), m.GetRunning().GetRepository(), name), formatMirrorCount(m.GetRunning().GetCount()))
		}
		select {
		case <-cmd.Context().Done():
			return nil, context.Cause(cmd.Context())
		case <-time.After(mirrorPollInterval):
		}
	}
}
