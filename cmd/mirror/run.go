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
	askEvery, tellEvery = time.Second, 10 * time.Second
	// patience is for how long run waits while the mirror fails or the node does not answer.
	patience = time.Minute
)

func (p Program) run() *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use: "run NAME", Short: "Compare all tags now, copy what differs, and try again what has failed",
		Long: "Compare all tags now, copy what differs, and try again what has failed. If a run is under way, this one follows it.\n" +
			"The leader does the work, so it goes on if this command ends. The exit code is 1 if tags have failed, or the remote has for a minute.",
		Example: "  pontoon mirror run team/alpine", Args: p.named,
		RunE: func(cmd *cobra.Command, args []string) error {
			asked, err := p.steer(cmd, args[0], metav1.Steering_STEERING_RUN)
			switch {
			case err != nil:
				return err
			case detach:
				return p.say(asked, "asked for a run: see `pontoon mirror status %s`", args[0])
			}
			m, err := p.await(cmd, args[0], asked.GetIndex())
			if err != nil {
				return err
			}
			if err := p.say(m, "%s: %s", args[0], counted(m.GetLastRun().GetCount())); err != nil || m.GetFailed() == 0 {
				return err
			}
			return fmt.Errorf("%s failed, and will be tried again: see `pontoon mirror status %s`", verb.Count(m.GetFailed(), "tag"), args[0])
		},
	}
	cmd.Flags().BoolVar(&detach, "detach", false, "do not wait for its end")
	return cmd
}

// await waits for the run that answers a request, also across a change of leader.
func (p Program) await(cmd *cobra.Command, name string, request uint64) (*adminv1.Mirror, error) {
	well, told := time.Now(), time.Now()
	for {
		var m *adminv1.Mirror
		res, err := call(cmd, p, client.ListMirrors, &adminv1.ListMirrorsRequest{Name: name})
		if err == nil {
			m = res.GetMirrors()[0]
		}
		switch state := m.GetState(); {
		case err != nil:
			if connect.CodeOf(err) != connect.CodeUnavailable || time.Since(well) >= patience {
				return nil, err
			}
		case m.GetLastRun().GetAnswers() >= request && (m.GetFailed() > 0 || !m.GetMoreFailed() && m.GetRunning().GetReason() != "failures"):
			return m, nil
		case state == "active":
			well = time.Now()
		case state != "failing" || time.Since(well) >= patience:
			return nil, fmt.Errorf("mirror %s is %s, and its run goes on when that ends: %s", name, state, m.GetReason())
		}
		if m.GetRunning() != nil && time.Since(told) >= tellEvery {
			told = time.Now()
			verb.Say(cmd.ErrOrStderr(), "%s: %s", cmp.Or(m.GetReason(), m.GetRunning().GetRepository(), name), counted(m.GetRunning().GetCount()))
		}
		select {
		case <-cmd.Context().Done():
			return nil, context.Cause(cmd.Context())
		case <-time.After(askEvery):
		}
	}
}

// shownMost bounds the differences that verify keeps to show.
const shownMost = 100_000

func (p Program) verify() *cobra.Command {
	req := &adminv1.VerifyMirrorRequest{}
	cmd := &cobra.Command{
		Use: "verify NAME", Short: "Compare both sides of a mirror; the exit code is 1 if the target lacks something",
		Long: "Compare this cluster at one index with the remote: each tag of the source, with its platforms, layers and signatures.\n" +
			"It changes nothing. The exit code is 1 if a tag is missing, differs or is incomplete, and 5 if the remote does not answer.\n" +
			"Tags that only the target has are listed, and are no failure.",
		Example: "  pontoon mirror verify team/dr", Args: p.named,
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
				if all, next.Differences = next, found[:min(len(found), shownMost)]; time.Since(told) >= tellEvery {
					told = time.Now()
					verb.Say(cmd.ErrOrStderr(), "so far %s", sums(all))
				}
				return nil
			})
			if err != nil {
				return err
			}
			if err := p.Show(all, func(w io.Writer) { p.differences(w, all) }); err != nil || all.GetDifferent() == 0 {
				return err
			}
			return fmt.Errorf("the target is not as the source in %s", verb.Count(all.GetDifferent(), "tag"))
		},
	}
	cmd.Flags().BoolVar(&req.TagsOnly, "tags-only", false, "compare only the digests of tags: one request for each")
	return cmd
}

func sums(r *adminv1.VerifyMirrorResponse) string {
	return fmt.Sprintf("%d the same, %d not, %d only at the target", r.GetSame(), r.GetDifferent(), r.GetExtra())
}

func (p Program) differences(w io.Writer, r *adminv1.VerifyMirrorResponse) {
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
	if verb.Say(w, "tags at index %d: %s", r.GetIndex(), sums(r)); r.GetEventsBehind() > 0 {
		verb.Say(w, "%s had not travelled yet", verb.Count(r.GetEventsBehind(), "event"))
	}
}
