package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type resumeClient = adminv1connect.ResumeServiceClient

var resumeService = newService(adminv1connect.NewResumeServiceClient)

const notPaused = "the cluster is not paused"

func newClusterResume(a *app) *cobra.Command {
	var consent verb.Consent
	req := &adminv1.ResumeClusterRequest{}
	cmd := &cobra.Command{
		Use: "resume", Short: "Resume the background jobs of a restored, recovered or outdated cluster (never in a drill)",
		Long: "A restored cluster serves pulls and pushes, but its replication, webhooks, scans, retention and cache eviction are\n" +
			"paused: its data is out of date, and the original cluster may still be running. This command shows the paused jobs and\n" +
			"which side of each replication rule is newer, asks for confirmation, and resumes the jobs.\n" +
			"The same applies after `pontoon cluster recover`. Do not run it in a drill.\n\n" +
			"A cluster is outdated if its stores have a newer state, or another cluster has taken over. It then also rejects pushes.\n" +
			"`pontoon status` says how to get the newer state back. Resuming loses that state, and requires --discard-newer.\n" +
			"If the cluster has two histories, that flag keeps the history of this node.\n" +
			"It also ends the problem missing-revocation, after you have repeated the revocations of a copy.",
		Example: "  pontoon cluster resume --dry-run\n  pontoon cluster resume", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if yes, err := a.confirmResume(cmd, consent); !yes {
				return err
			}
			res, err := call(cmd.Context(), a, resumeService, resumeClient.ResumeCluster, req)
			switch {
			case err != nil:
				return err
			case !res.GetResumed():
				return a.showf(res, notPaused)
			case req.GetDiscardNewer():
				return a.showf(res, "resumed pushes and %s. Repeat recent revocations. If the other history owned the store, "+
					"run `pontoon gc verify --mark-lost` to find the layers that it has deleted", a.describeResumedJobs(cmd))
			}
			return a.showf(res, "resumed %s", a.describeResumedJobs(cmd))
		},
	}
	consent.Flags(cmd)
	cmd.Flags().BoolVar(&req.DiscardNewer, "discard-newer", false, "keep this history, and permanently discard a newer or different one")
	return cmd
}

// describeResumedJobs names the jobs that run again. After a recovery, scheduled retention also needs an approval.
func (a *app) describeResumedJobs(cmd *cobra.Command) string {
	res, err := call(cmd.Context(), a, retentionService, retentionClient.GetRetention, &adminv1.GetRetentionRequest{})
	switch {
	case err != nil:
		return fmt.Sprintf("the jobs, but failed to check whether retention needs an approval: %v", err)
	case res.GetWaiting() != "":
		return "all jobs except scheduled retention: " + res.GetWaiting()
	}
	return "all jobs"
}

// confirmResume previews the paused jobs and reports whether to resume them.
func (a *app) confirmResume(cmd *cobra.Command, consent verb.Consent) (bool, error) {
	if consent.Yes && !consent.Dry {
		return true, nil
	}
	res, err := call(cmd.Context(), a, resumeService, resumeClient.GetPause, &adminv1.GetPauseRequest{})
	if err != nil {
		return false, err
	}
	if !res.GetPaused() && res.GetLoss() == "" {
		return false, a.showf(res, notPaused)
	}
	origin := "recovered from one node of the original cluster"
	if res.GetRestoredFrom() != "" {
		origin = fmt.Sprintf("restored from cluster %s as of %s", res.GetRestoredFrom(), a.formatTime(res.GetMoment()))
	}
	preview := fmt.Sprintf("%s; paused:\n"+
		"  %s\n"+
		"would resume all of these; do not resume in a restore drill, "+
		"or while that cluster is running",
		origin, strings.Join(res.GetWaiting(), "\n  "))
	switch {
	case res.GetOutdated() != "" && res.GetLoss() == "":
		preview = "the cluster was started with a copy of its store, and its own store has no newer state: would resume pushes and all jobs"
	case res.GetOutdated() != "":
		preview = fmt.Sprintf("the cluster is outdated, because %s; paused:\n  pushes, backups, the replica and garbage collection\n  %s\n"+
			"`pontoon cluster resume --discard-newer` would resume all of these, and LOSE %s",
			res.GetOutdated(), strings.Join(res.GetWaiting(), "\n  "), res.GetLoss())
	case res.GetLoss() != "":
		preview = "the cluster has two histories: `pontoon cluster resume --discard-newer` would keep this one, and LOSE " + res.GetLoss()
	}
	return a.confirmChange(cmd, consent, res, func(w io.Writer) { verb.Say(w, "%s", verb.Lines(preview)) })
}
