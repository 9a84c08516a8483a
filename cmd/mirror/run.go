package mirror

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// A run is asked after each askEvery, and told of each tellEvery.
	mirrorPollInterval, mirrorProgressInterval = time.Second, 10 * time.Second
	// patience is for how long run waits while the mirror fails or the node does not answer.
	mirrorFailureTimeout = time.Minute
)

func (p Program) newMirrorRun() *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use: "run NAME", Short: "Run a mirror now: compare all tags, copy differences and retry failures",
		Long: "Compare all tags now, copy the differences and retry failures. If a run is in progress, the new run starts after it.\n" +
			"The run continues on the leader if this command exits. The exit code is 1 if tags failed, or if the remote failed for a minute.",
		Example: "  pontoon mirror run team/alpine", Args: p.nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			asked, err := p.controlMirror(cmd, args[0], metav1.Steering_STEERING_RUN)
			switch {
			case err != nil:
				return err
			case detach:
				return p.say(asked, "requested a run: see `pontoon mirror show %s`", args[0])
			}
			m, err := p.waitForMirrorRun(cmd, args[0], asked.GetIndex())
			if err != nil {
				return err
			}
			if err := p.say(m, "%s: %s", args[0], formatMirrorCount(m.GetLastRun().GetCount())); err != nil || m.GetFailed() == 0 {
				return err
			}
			return fmt.Errorf("%s failed and will be retried: see `pontoon mirror show %s`", verb.Count(m.GetFailed(), "tag"), args[0])
		},
	}
	cmd.Flags().BoolVar(&detach, "detach", false, "do not wait for the run to finish")
	return cmd
}

// await waits for the run that answers a request, also across a change of leader.
func (p Program) waitForMirrorRun(cmd *cobra.Command, name string, request uint64) (*adminv1.Mirror, error) {
	well, told := time.Now(), time.Now()
	for {
		var m *adminv1.Mirror
		res, err := call(cmd, p, client.ListMirrors, &adminv1.ListMirrorsRequest{Name: name})
		if err == nil {
			m = res.GetMirrors()[0]
		}
		switch state := m.GetState(); {
		case err != nil:
			if connect.CodeOf(err) != connect.CodeUnavailable || time.Since(well) >= mirrorFailureTimeout {
				return nil, err
			}
		case m.GetLastRun().GetAnswers() >= request && (m.GetFailed() > 0 || !m.GetMoreFailed() && m.GetRunning().GetReason() != "failures"):
			return m, nil
		case state == "active":
			well = time.Now()
		case state != "failing" || time.Since(well) >= mirrorFailureTimeout:
			return nil, fmt.Errorf("mirror %s is %s, and its run will continue when the mirror is active again: %s", name, state, m.GetReason())
		}
		if m.GetRunning() != nil && time.Since(told) >= mirrorProgressInterval {
			told = time.Now()
			verb.Say(cmd.ErrOrStderr(), "%s: %s", cmp.Or(m.GetReason(), m.GetRunning().GetRepository(), name), formatMirrorCount(m.GetRunning().GetCount()))
		}
		select {
		case <-cmd.Context().Done():
			return nil, context.Cause(cmd.Context())
		case <-time.After(mirrorPollInterval):
		}
	}
}

// shownMost bounds the differences that verify keeps to show.
const maxMirrorDifferences = 100_000

func (p Program) newMirrorVerify() *cobra.Command {
	req := &adminv1.VerifyMirrorRequest{}
	cmd := &cobra.Command{
		Use: "verify NAME", Short: "Check that the target of a mirror has all images of the source",
		Long: "Compare this cluster, at a single log index, with the remote: every source tag with its platforms, layers and signatures.\n" +
			"Nothing is changed. The exit code is 1 if a tag is missing, different or incomplete, and 5 if the remote does not respond.\n" +
			"Tags that exist only at the target are listed, but are not failures.",
		Example: "  pontoon mirror verify team/dr", Args: p.nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := p.Dial(cmd.Context())
			if err != nil {
				return err
			}
			req.Name = args[0]
			var all *adminv1.VerifyMirrorResponse
			told := time.Now()
			err = verb.Receive(cmd.Context(), c.VerifyMirror, req, func(next *adminv1.VerifyMirrorResponse) error {
				found := append(all.GetDifferences(), next.GetDifferences()...)
				if all, next.Differences = next, found[:min(len(found), maxMirrorDifferences)]; time.Since(told) >= mirrorProgressInterval {
					told = time.Now()
					verb.Say(cmd.ErrOrStderr(), "so far %s", formatMirrorComparison(all))
				}
				return nil
			})
			if err != nil {
				return err
			}
			if err := p.Show(all, func(w io.Writer) { p.writeMirrorDifferences(w, all) }); err != nil || all.GetDifferent() == 0 {
				return err
			}
			return fmt.Errorf("the target differs from the source in %s", verb.Count(all.GetDifferent(), "tag"))
		},
	}
	cmd.Flags().BoolVar(&req.TagsOnly, "tags-only", false, "compare only tag digests (one request per tag)")
	return cmd
}

func formatMirrorComparison(r *adminv1.VerifyMirrorResponse) string {
	return fmt.Sprintf("%d the same, %d different, %d only at the target", r.GetSame(), r.GetDifferent(), r.GetExtra())
}

func (p Program) writeMirrorDifferences(w io.Writer, r *adminv1.VerifyMirrorResponse) {
	short := func(digest string) string { return verb.Cell(digest[:min(len(digest), len("sha256:")+12)]) }
	var rows [][]string
	for _, d := range r.GetDifferences() {
		rows = append(rows, []string{
			d.GetRepository(), verb.Cell(d.GetTag()), d.GetKind(), short(d.GetHere()), short(d.GetThere()), verb.Cell(d.GetNewer()), verb.Cell(d.GetReason()),
		})
	}
	if slices.SortFunc(rows, slices.Compare); len(rows) > 0 {
		p.Columns(w, "REPOSITORY\tTAG\tIS\tHERE\tTHERE\tNEWER\tWHY", rows)
	}
	if verb.Say(w, "tags at index %d: %s", r.GetIndex(), formatMirrorComparison(r)); r.GetEventsBehind() > 0 {
		verb.Say(w, "%s had not been replicated yet", verb.Count(r.GetEventsBehind(), "event"))
	}
}
