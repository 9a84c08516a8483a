package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxPlanFileSize is the maximum size of a plan file in bytes. It is enough for about three million tags.
const maxPlanFileSize = 1 << 30

// retentionPlan holds the decision for each tag and a summary. A plan file is this message in JSON, so truncation is
// detected.
type retentionPlan = adminv1.PlanRetentionResponse

func newRetentionPlan(a *app) *cobra.Command {
	var rules, out string
	cmd := &cobra.Command{
		Use: "plan [PATTERN]", Short: "Preview which tags the retention rules keep or delete (dry run)",
		Example: "  pontoon retention plan 'team/**' --out plan.json\n  pontoon retention plan --rules harbor.json --project team",
		Args:    rangeArgs(0, 1), PreRunE: nonEmptyFlags("rules", "out"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.PlanRetentionRequest{Repositories: optionalArg(args)}
			var warnings []string
			if rules != "" {
				d, err := a.readRetentionDraft(cmd, rules)
				if err != nil {
					return err
				}
				req.Project = d.current.GetProject()
				req.Policy, warnings = d.policy(false)
			}
			res, err := a.requestPlan(cmd.Context(), req)
			if err != nil {
				return err
			}
			res.Summary.Warnings = append(warnings, res.Summary.Warnings...)
			if out != "" {
				if err := writePlanFile(out, res); err != nil {
					return err
				}
			}
			return a.show(res, a.planText(res))
		},
	}
	cmd.Flags().StringVar(&rules, "rules", "", "evaluate the rules as if this `FILE` had been applied")
	cmd.Flags().StringVar(&out, "out", "", "write the plan to this `FILE`, for pontoon retention run --plan")
	return cmd
}

// requestPlan asks the node to evaluate the retention rules. It returns an error if the plan is incomplete.
func (a *app) requestPlan(ctx context.Context, req *adminv1.PlanRetentionRequest) (*retentionPlan, error) {
	// Nearly all received data stays in use. Go's garbage collector would free little, and take all CPUs from a node on
	// this machine.
	debug.SetGCPercent(1000)
	res := &retentionPlan{}
	err := stream(ctx, a, retentionService, retentionClient.PlanRetention, req, func(part *retentionPlan) error {
		// Do not use streamAll, because it would copy the decision for each tag.
		res.Verdicts, res.Summary = append(res.Verdicts, part.GetVerdicts()...), part.GetSummary()
		return nil
	})
	if err == nil && res.GetSummary() == nil {
		err = connect.NewError(connect.CodeUnavailable, errors.New("the plan is incomplete: its summary is missing"))
	}
	return res, err
}

func (a *app) planText(res *retentionPlan) func(io.Writer) {
	return func(w io.Writer) {
		if len(res.GetVerdicts()) > 0 {
			a.writePlanTable(w, res.GetVerdicts())
		}
		s := res.GetSummary()
		verb.Warn(w, s.GetWarnings())
		verb.Say(w, "would remove %d of %s evaluated%s, in %s", s.GetRemoved()-s.GetReplacedImages(), verb.Count(s.GetTags(), "tag"),
			andReplaced(s.GetReplacedImages()), s.GetRepositories())
	}
}

// writePlanTable writes the same layout as writeTable, but without buffering the cells. For a long plan, buffering takes
// more CPU than evaluating the rules.
func (a *app) writePlanTable(w io.Writer, verdicts []*adminv1.Verdict) {
	const gap = 2
	widths := [...]int{len("ACTION"), len("TAG"), len("PUSHED"), len("RULE")}
	for _, v := range verdicts {
		widths[1], widths[3] = max(widths[1], len(v.GetRepository())+1+len(v.GetTag())), max(widths[3], len(v.GetRule()))
		widths[2] = max(widths[2], len(a.formatTime(v.GetPushed())))
	}
	var line []byte
	spaces := bytes.Repeat([]byte{' '}, slices.Max(widths[:])+gap)
	write := func(cells ...string) {
		line = line[:0]
		for i, width := range widths {
			line = append(append(line, cells[i]...), spaces[:max(0, width-len(cells[i]))+gap]...)
		}
		line = append(append(line, cells[len(widths)]...), '\n')
		_, _ = w.Write(line) // show returns write errors
	}
	write("ACTION", "TAG", "PUSHED", "RULE", "WHY")
	for _, v := range verdicts {
		action := "keep"
		if v.GetRemove() {
			action = "remove"
		}
		write(action, v.GetRepository()+":"+v.GetTag(), a.formatTime(v.GetPushed()), verb.Cell(v.GetRule()), units.Escape(v.GetReason()))
	}
}

// onlyDeletions returns a copy of a plan without the tags that it keeps.
func onlyDeletions(res *retentionPlan) *retentionPlan {
	isKept := func(v *adminv1.Verdict) bool { return !v.GetRemove() }
	return &retentionPlan{Summary: res.GetSummary(), Verdicts: slices.DeleteFunc(slices.Clone(res.GetVerdicts()), isKept)}
}

func writePlanFile(path string, res *retentionPlan) error {
	body, err := protojson.MarshalOptions{Multiline: true}.Marshal(onlyDeletions(res))
	if err == nil {
		err = os.WriteFile(path, append(body, '\n'), 0o666)
	}
	if err != nil {
		return fmt.Errorf("write the plan: %w", err)
	}
	return nil
}

// readPlanFile reads the deletions in a plan file. If pattern is not empty, it returns only those in matching
// repositories.
func readPlanFile(path string, in io.Reader, pattern string) (*retentionPlan, error) {
	invalid := func(format string, args ...any) (*retentionPlan, error) {
		return nil, &config.Error{Problems: []config.Problem{config.ProblemAt(path, 0, "", fmt.Sprintf(format, args...))}}
	}
	body, err := yamlfile.Read(path, in, maxPlanFileSize)
	if err != nil {
		return nil, err
	}
	res := &retentionPlan{}
	body, err = io.ReadAll(yamlfile.UTF8(bytes.NewReader(body)))
	if err := cmp.Or(err, protojson.Unmarshal(body, res)); err != nil {
		return invalid("is truncated, or was not written by `pontoon retention plan --out`: %v", err)
	}
	res = onlyDeletions(res)
	switch s := res.GetSummary(); {
	case s.GetClusterId() == "" || s.GetRemoved() != int64(len(res.GetVerdicts())):
		return invalid("is truncated or was edited: no summary matches the %s that it removes", verb.Count(len(res.GetVerdicts()), "tag"))
	case pattern == "":
	case !policy.Covers([]string{s.GetRepositories()}, pattern):
		return invalid("is a plan for %s, which does not include %s", s.GetRepositories(), pattern)
	default:
		res.Verdicts = slices.DeleteFunc(res.Verdicts, func(v *adminv1.Verdict) bool {
			return !policy.Covers([]string{pattern}, v.GetRepository())
		})
		s.Repositories, s.Removed, s.ReplacedImages = pattern, int64(len(res.GetVerdicts())), countReplaced(res.GetVerdicts())
	}
	return res, nil
}

// countReplaced returns how many entries of a plan are replaced images rather than tags.
func countReplaced(verdicts []*adminv1.Verdict) (n int64) {
	for _, v := range verdicts {
		if meta.NamesReplacedImage(v.GetTag()) {
			n++
		}
	}
	return n
}

// andReplaced returns the text to append to a number of tags, or "" if there are no replaced images.
func andReplaced(n int64) string {
	if n == 0 {
		return ""
	}
	return " and " + verb.Count(n, "replaced image")
}
