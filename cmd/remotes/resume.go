package remotes

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const notPaused = "the cluster is not paused"

// Resume builds the verb of `pontoon cluster`.
func (p Program) Resume() *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "resume", Short: "Resume the background jobs of a restored cluster (never in a restore drill)",
		Long: "A restored cluster serves pulls and pushes, but its mirrors, webhooks, scans, retention and cache eviction are paused: its data is\n" +
			"out of date, and the original cluster may still be running. This command shows the paused jobs and which side of each mirror is\n" +
			"newer, asks for confirmation, and resumes the jobs. Do not run it in a restore drill.",
		Example: "  pontoon cluster resume --dry-run\n  pontoon cluster resume", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if yes, err := p.confirmResume(cmd, consent); !yes {
				return err
			}
			res, err := call(cmd, p, (*Client).ResumeCluster, &adminv1.ResumeClusterRequest{})
			switch {
			case err != nil:
				return err
			case !res.GetResumed():
				return p.say(res, notPaused)
			}
			return p.say(res, "resumed mirrors, webhooks, scans, retention and eviction")
		},
	}
	consent.Flags(cmd)
	return cmd
}

// agreed shows what is paused, and says whether to go on.
func (p Program) confirmResume(cmd *cobra.Command, consent verb.Consent) (bool, error) {
	if consent.Yes && !consent.Dry {
		return true, nil
	}
	res, err := call(cmd, p, (*Client).GetPause, &adminv1.GetPauseRequest{})
	if err != nil {
		return false, err
	}
	if !res.GetPaused() {
		return false, p.say(res, notPaused)
	}
	preview := fmt.Sprintf("restored from cluster %s as of %s; paused:\n  %s\nwould resume all of these; do not resume in a restore drill, "+
		"or while that cluster is running",
		res.GetRestoredFrom(), p.When(res.GetMoment()), strings.Join(res.GetWaiting(), "\n  "))
	if consent.Dry {
		return false, p.say(res, "%s", verb.Lines(preview))
	}
	err = p.Confirm(cmd, preview+"\n")
	return err == nil, err
}
