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
	var goal statusGoal
	var listJobs bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of the node and its cluster",
		Long: "Show the health of the node and its cluster, which losses the registry would survive, and each problem of a\n" +
			"background job with its fix. A job's problem does not change the exit code: use `pontoon doctor` for that.\n\n" +
			"--tolerance N also checks that the cluster can tolerate N more node failures. A script should wait for --tolerance\n" +
			"1 before it removes or replaces the next node, or empties its disk. Do not use it in health checks or start\n" +
			"scripts: after one node fails, the others must keep serving and be able to restart.\n\n" +
			"The exit code is 0 if the node is ready and the cluster tolerates the requested number of failures. Otherwise, or\n" +
			"if no node responds, it is 5 (with --wait, after the timeout). Problems are written to standard output.",
		Example: "  pontoon status\n  pontoon status -o json | jq .cluster.leader\n  pontoon status --wait 1m     # until it is ready\n" +
			"  pontoon status --wait 10m --tolerance 1     # until the next node may be replaced",
		Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if goal.tolerance < 0 {
				return usageErrorf(cmd, "got --tolerance %d, expected a number of node failures, 0 or more", goal.tolerance)
			}
			goal.checkTolerance = cmd.Flags().Changed("tolerance")
			res, err := a.waitForStatus(cmd.Context(), goal)
			if err != nil {
				return err
			}
			failedCheck := goal.failedToleranceCheck(res)
			if failedCheck != nil {
				res.Node.Checks = append(res.Node.Checks, failedCheck)
			}
			err = a.show(res, func(w io.Writer) {
				a.writeStatus(w, res)
				if listJobs {
					a.writeJobs(w, res.GetJobs())
				}
			})
			if err != nil {
				return err
			}
			if !res.GetNode().GetReady() || failedCheck != nil {
				return &exitError{code: exitUnavailable}
			}
			return nil
		},
	}
	cmd.Flags().Var(newDurationFlag(&goal.wait, 0), "wait", "how long to wait until the node is ready and --tolerance is met")
	cmd.Flags().IntVar(&goal.tolerance, "tolerance", 0,
		"number of further node failures that the cluster must tolerate (default: not checked)")
	cmd.Flags().BoolVar(&listJobs, "jobs", false, "also list every background job, with its last success, next run and errors")
	return cmd
}

// statusGoal holds the conditions that `status` checks, and how long it waits for them.
type statusGoal struct {
	wait time.Duration
	// checkTolerance is set if --tolerance was given. The cluster must then tolerate that many node failures.
	checkTolerance bool
	tolerance      int
}

// failedToleranceCheck returns a failed check if the cluster tolerates fewer failures than requested, and nil otherwise.
func (g statusGoal) failedToleranceCheck(s *adminv1.GetStatusResponse) *adminv1.Check {
	c := s.GetCluster()
	if !g.checkTolerance || (c.GetVoters() > 0 && int(c.GetFailureTolerance()) >= g.tolerance) {
		return nil
	}
	detail := fmt.Sprintf("%s; --tolerance requires %d.", words.Tolerance(c), g.tolerance)
	var unhealthy, nonVoters []string
	for _, m := range s.GetMembers() {
		member := fmt.Sprintf("%s (%s)", orDash(m.GetName()), m.GetId())
		switch {
		case m.GetVoter() && !m.GetReachable():
			unhealthy = append(unhealthy, member+": "+words.Silence(m))
		case (m.GetVoter() && m.GetLastContact() == nil) || m.GetLastContact().AsDuration() > maxLeaderSilence:
			unhealthy = append(unhealthy, member+" has no contact with the leader")
		case m.GetVoter() && m.GetWriteProblem() != "":
			unhealthy = append(unhealthy, member+" "+m.GetWriteProblem())
		case !m.GetVoter():
			nonVoters = append(nonVoters, member)
		}
	}
	if len(unhealthy) > 0 {
		detail += " Voters with problems: " + strings.Join(unhealthy, ", ") + "."
	}
	if len(nonVoters) > 0 {
		detail += " Non-voting members: " + strings.Join(nonVoters, ", ") + "."
	}
	if need := 2*g.tolerance + 1; int(c.GetVoters()) < need {
		detail += fmt.Sprintf(" This requires %d nodes as voters, and cluster.voters must allow that many.", need)
	}
	return &adminv1.Check{Name: "tolerance", Detail: detail}
}

// maxLeaderSilence is how long a healthy voter may go without contact with the leader.
const maxLeaderSilence = 5 * time.Second

// statusPollInterval is the time between polls with --wait.
const statusPollInterval = 200 * time.Millisecond

// waitForStatus polls the node until the goal is reached or its time has passed. It polls at least once.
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
	lines := words.Lines{{Name: "status", Text: words.Health(s)}}
	lines = append(lines, words.Status(s, time.Now(), a.formatTime)...)
	lines.Write(w, 9)
	_, _ = fmt.Fprintln(w)
	a.writeMembers(w, s.GetMembers(), false)
}

func (a *app) writeJobs(w io.Writer, jobs []*adminv1.JobHealth) {
	_, _ = fmt.Fprintln(w)
	if len(jobs) == 0 {
		_, _ = fmt.Fprintln(w, "the node lists no jobs: it has not started, or it runs an older release")
		return
	}
	var rows [][]string
	for _, job := range jobs {
		state := "ok"
		if len(job.GetProblems()) > 0 {
			state = "FAILING"
		}
		last, due := a.formatTime(job.GetLastSuccess()), a.formatTime(job.GetDue())
		rows = append(rows, []string{job.GetName(), job.GetNode(), state, last, due, job.GetDescription()})
	}
	a.writeTable(w, "JOB\tNODE\tSTATE\tLAST SUCCESS\tNEXT DUE\tDESCRIPTION", rows)
	for _, job := range jobs {
		for _, p := range job.GetProblems() {
			_, _ = fmt.Fprintf(w, "%s on %s: %s\n", job.GetName(), job.GetNode(), p.GetMessage())
		}
	}
}
