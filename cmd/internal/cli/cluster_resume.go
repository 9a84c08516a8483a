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
	cmd := &cobra.Command{
		Use: "resume", Short: "Resume the background jobs of a restored cluster (never in a restore drill)",
		Long: "A restored cluster serves pulls and pushes, but its mirrors, webhooks, scans, retention and cache eviction are paused: its data is\n" +
			"out of date, and the original cluster may still be running. This command shows the paused jobs and which side of each mirror is\n" +
			"newer, asks for confirmation, and resumes the jobs. Do not run it in a restore drill.",
		Example: "  pontoon cluster resume --dry-run\n  pontoon cluster resume", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if yes, err := a.confirmResume(cmd, consent); !yes {
				return err
			}
			res, err := call(cmd.Context(), a, resumeService, resumeClient.ResumeCluster, &adminv1.ResumeClusterRequest{})
			switch {
			case err != nil:
				return err
			case !res.GetResumed():
				return a.showf(res, notPaused)
			}
			return a.showf(res, "resumed mirrors, webhooks, scans, retention and eviction")
		},
	}
	consent.Flags(cmd)
	return cmd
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
	if !res.GetPaused() {
		return false, a.showf(res, notPaused)
	}
	preview := fmt.Sprintf("restored from cluster %s as of %s; paused:\n  %s\nwould resume all of these; do not resume in a restore drill, "+
		"or while that cluster is running",
		res.GetRestoredFrom(), a.formatTime(res.GetMoment()), strings.Join(res.GetWaiting(), "\n  "))
	return a.confirmChange(cmd, consent, res, func(w io.Writer) { verb.Say(w, "%s", verb.Lines(preview)) })
}
