package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type statusClient = adminv1connect.StatusServiceClient

var statusService = newService(adminv1connect.NewStatusServiceClient, connect.WithProtoJSON())

func newStatus(a *app) *cobra.Command {
	var w statusGoal
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of the node and its cluster",
		Long: "Show the health of the node and its cluster.\n\n" +
			"--tolerance N also checks that the cluster can tolerate N more node failures. A script should wait for --tolerance\n" +
			"1 before it removes or replaces the next node, or empties its disk. Do not use it in health checks or start\n" +
			"scripts: after one node fails, the others must keep serving and be able to restart.\n\n" +
			"The exit code is 0 if the node is ready and the cluster tolerates the requested number of failures. Otherwise, or\n" +
			"if no node responds, it is 5 (with --wait, after the timeout). Problems are written to standard output.",
		Example: "  pontoon status\n  pontoon status -o json | jq .cluster.leader\n  pontoon status --wait 1m     # until it is ready\n" +
			"  pontoon status --wait 10m --tolerance 1     # until the next node may be replaced",
		Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if w.tolerance < 0 {
				return usageErrorf(cmd, "got --tolerance %d, expected a number of node failures, 0 or more", w.tolerance)
			}
			w.checkTolerance = cmd.Flags().Changed("tolerance")
			res, err := a.waitForStatus(cmd.Context(), w)
			if err != nil {
				return err
			}
			missing := w.failedToleranceCheck(res)
			if missing != nil {
				res.Node.Checks = append(res.Node.Checks, missing)
			}
			if err := a.show(res, func(w io.Writer) { a.writeStatus(w, res) }); err != nil {
				return err
			}
			if !res.GetNode().GetReady() || missing != nil {
				return &exitError{code: exitUnavailable}
			}
			return nil
		},
	}
	cmd.Flags().Var(newDurationFlag(&w.wait, 0), "wait", "how long to wait until the node is ready and --tolerance is met")
	cmd.Flags().IntVar(&w.tolerance, "tolerance", 0, "number of further node failures that the cluster must tolerate (default: not checked)")
	return cmd
}

// goal is what status waits for.
type statusGoal struct {
	wait time.Duration
	// redundant: besides, as many more nodes may fail as tolerance says.
	checkTolerance bool
	tolerance      int
}

// missing is the check that fails while fewer nodes may fail than asked.
func (g statusGoal) failedToleranceCheck(s *adminv1.GetStatusResponse) *adminv1.Check {
	c := s.GetCluster()
	if !g.checkTolerance || c.GetVoters() > 0 && int(c.GetFailureTolerance()) >= g.tolerance {
		return nil
	}
	detail := fmt.Sprintf("%s; --tolerance requires %d.", words.Tolerance(c), g.tolerance)
	var silent, standing []string
	for _, m := range s.GetMembers() {
		who := fmt.Sprintf("%s (%s)", orDash(m.GetName()), m.GetId())
		switch {
		case m.GetVoter() && !m.GetReachable():
			silent = append(silent, who+": "+words.Silence(m))
		case m.GetVoter() && m.GetLastContact() == nil || m.GetLastContact().AsDuration() > maxLeaderSilence:
			silent = append(silent, who+" has no contact with the leader")
		case !m.GetVoter():
			standing = append(standing, who)
		}
	}
	if len(silent) > 0 {
		detail += " Voters with problems: " + strings.Join(silent, ", ") + "."
	}
	if len(standing) > 0 {
		detail += " Non-voting members: " + strings.Join(standing, ", ") + "."
	}
	if need := 2*g.tolerance + 1; int(c.GetVoters()) < need {
		detail += fmt.Sprintf(" This requires %d nodes as voters, and cluster.voters must allow that many.", need)
	}
	return &adminv1.Check{Name: "tolerance", Detail: detail}
}

// leaderSilent is for how long a voter may have heard no leader and still be well.
const maxLeaderSilence = 5 * time.Second

// statusPoll is how often --wait asks.
const statusPollInterval = 200 * time.Millisecond

// status asks the node once, or until the goal is reached or its time is over.
func (a *app) waitForStatus(ctx context.Context, g statusGoal) (*adminv1.GetStatusResponse, error) {
	end := time.Now().Add(g.wait)
	tick := time.NewTicker(statusPollInterval)
	defer tick.Stop()
	for {
		res, err := a.getStatus(ctx)
		if (err == nil && res.GetNode().GetReady() && g.failedToleranceCheck(res) == nil) || !time.Now().Before(end) {
			return res, err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return res, context.Cause(ctx)
		}
	}
}

func (a *app) getStatus(ctx context.Context) (*adminv1.GetStatusResponse, error) {
	res, err := call(ctx, a, statusService, statusClient.GetStatus, &adminv1.GetStatusRequest{})
	if isDialError(err) {
		return nil, a.explainMissingData(err)
	}
	return res, err
}

func (a *app) writeStatus(w io.Writer, s *adminv1.GetStatusResponse) {
	words.Status(s, time.Now(), a.formatTime).Write(w, 9)
	_, _ = fmt.Fprintln(w)
	a.writeMembers(w, s.GetMembers(), false)
}
