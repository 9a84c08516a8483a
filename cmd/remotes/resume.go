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
		Use: "resume", Short: "Let a restored cluster mirror, notify, retain and evict; never in a drill",
		Long: "A restored cluster serves pulls and pushes. Its mirrors, webhooks, scans, retention and eviction are paused, since its state is of\n" +
			"the past, and the cluster that it came from may still run. This shows what waits, and for each mirror which side is\n" +
			"newer. Then it asks, and ends the pause.",
		Example: "  pontoon cluster resume --dry-run\n  pontoon cluster resume", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if yes, err := p.agreed(cmd, consent); !yes {
				return err
			}
			res, err := call(cmd, p, (*Client).ResumeCluster, &adminv1.ResumeClusterRequest{})
			switch {
			case err != nil:
				return err
			case !res.GetResumed():
				return p.say(res, notPaused)
			}
			return p.say(res, "resumed: mirrors, webhooks, scans, retention and eviction go on")
		},
	}
	consent.Flags(cmd)
	return cmd
}

// agreed shows what is paused, and says whether to go on.
func (p Program) agreed(cmd *cobra.Command, consent verb.Consent) (bool, error) {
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
	preview := fmt.Sprintf("restored from cluster %s as it was at %s; paused:\n  %s\nwould resume all of it: not in a drill, nor while that cluster runs",
		res.GetRestoredFrom(), p.When(res.GetMoment()), strings.Join(res.GetWaiting(), "\n  "))
	if consent.Dry {
		return false, p.say(res, "%s", verb.Lines(preview))
	}
	err = p.Confirm(cmd, preview+"\n")
	return err == nil, err
}
