package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/retentionfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxPreviewTags is the maximum number of tags that the preview of new rules lists as deleted.
const maxPreviewTags = 20

// retentionDraft holds a file of retention rules and the rules that are currently set.
type retentionDraft struct {
	app     *app
	file    *retentionfile.File
	current *adminv1.GetRetentionResponse
}

func (a *app) readRetentionDraft(cmd *cobra.Command, path string) (d retentionDraft, err error) {
	d.app = a
	project := projectFlag(cmd)
	body, err := yamlfile.Read(path, cmd.InOrStdin(), yamlfile.MaxBytes)
	if err != nil {
		return d, err
	}
	if d.file, err = retentionfile.ParseAny(path, body, project); err != nil {
		return d, err
	}
	d.current, err = a.getRetention(cmd, project)
	// Older clusters import Harbor policies into their single policy.
	if connect.CodeOf(err) == connect.CodeFailedPrecondition && d.file.Project != "" {
		d.current, err = a.getRetention(cmd, "")
	}
	return d, err
}

// policy returns the policy to set, and the file's warnings.
func (d retentionDraft) policy(maySchedule bool) (*metav1.RetentionPolicy, []string) {
	current, shared := proto.CloneOf(d.current.GetPolicy()), d.current.GetRegistryPolicy().GetRules()
	if len(shared) > 0 { // an imported schedule would also run these
		current.Rules = append(current.Rules, shared...)
	}
	next, warnings := d.file.Onto(current, maySchedule)
	next.Rules = slices.DeleteFunc(next.Rules, func(r *metav1.RetentionRule) bool { return slices.Contains(shared, r) })
	return next, warnings
}

func (d retentionDraft) set(ctx context.Context, next *metav1.RetentionPolicy, preview bool) (*adminv1.SetRetentionResponse, error) {
	req := &adminv1.SetRetentionRequest{Policy: next, Revision: d.current.GetRevision(), Project: d.current.GetProject(), Preview: preview}
	return call(ctx, d.app, retentionService, retentionClient.SetRetention, req)
}

func newRetentionUpdate(a *app) *cobra.Command {
	var c verb.Consent
	cmd := &cobra.Command{
		Use: "update FILE", Aliases: []string{"set"}, Short: "Preview and update the retention rules from a file",
		Long: "Replace the retention rules of the repositories that you administer. " +
			"Use - as FILE to read standard input. This deletes no tags:\n" +
			"the schedule or `pontoon retention run` does. Keep rules override delete rules. Tags that match no rule are kept.\n" +
			"With --project, the file has that project's rules and its own schedule. " +
			"Without it, an admin of ** does not remove the rules\n" +
			"that projects have created themselves.\n\n" +
			"  schedule: \"0 3 * * *\"\n  rules:\n    - name: dev\n      repositories: team/**\n      tags: dev-*\n" +
			"      keep: {newest: 5, pulled: 3d}     # or always; also last_pulled, pushed, count: images\n" +
			"      delete: {after: 7d}               # or now\n\nExit code 4 means that the rules changed after the preview.",
		Example: "  pontoon retention update retention.yml --dry-run\n" +
			"  pontoon retention update team.yml --project team\n" +
			"  pontoon retention update harbor.json --project team",
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := a.readRetentionDraft(cmd, args[0])
			if err != nil {
				return err
			}
			return d.save(cmd, c, args[0])
		},
	}
	c.Flags(cmd)
	return cmd
}

func isPermissionDenied(err error) bool { return connect.CodeOf(err) == connect.CodePermissionDenied }

func (d retentionDraft) save(cmd *cobra.Command, c verb.Consent, path string) error {
	ctx, revision := cmd.Context(), d.current.GetRevision()
	next, warnings := d.policy(true)
	tried, err := d.set(ctx, next, true)
	if isPermissionDenied(err) && d.file.Project != "" { // an admin of less than the policy's scope may import rules, but not the schedule
		next, warnings = d.policy(false)
		tried, err = d.set(ctx, next, true)
	}
	if err != nil {
		return err
	}
	if kept := d.keptRules(next, d.current.GetSelfServiceRules()); len(kept) > 0 {
		warning := fmt.Sprintf("the file omits rules that projects have created (%d), such as %s. "+
			"They are kept: to change them, use --project",
			len(kept), retention.FullName(kept[0]))
		warnings = append(warnings, warning)
	}
	if kept := d.keptRules(next, d.current.GetReadOnlyRules()); len(kept) > 0 {
		warnings = append(warnings, fmt.Sprintf("the file omits rules that you may not remove (%d), such as %s. They are kept",
			len(kept), retention.FullName(kept[0])))
	}
	verb.Warn(cmd.ErrOrStderr(), warnings)
	if tried.GetRevision() == revision {
		return d.app.show(&adminv1.SetRetentionResponse{Revision: revision}, func(w io.Writer) {
			verb.Say(w, "nothing to change: the rules stay at revision %d", revision)
		})
	}
	preview, err := d.preview(ctx, next, path)
	if err != nil {
		return err
	}
	ok, err := d.app.confirmChange(cmd, c, tried, func(w io.Writer) {
		verb.Say(w, "%swould change revision %d", verb.Lines(preview), revision)
		preview = "" // print it only once
	})
	if d.app.wantsJSON() {
		fmt.Fprint(cmd.ErrOrStderr(), preview)
	}
	if !ok {
		return err
	}
	res, err := d.set(ctx, next, false)
	if err != nil {
		return err
	}
	return d.app.showf(res, "%sset as revision %d", verb.Lines(preview), res.GetRevision())
}

// wouldChange asks the node whether setting a policy would change anything.
func (d retentionDraft) wouldChange(ctx context.Context, next *metav1.RetentionPolicy) (bool, error) {
	res, err := d.set(ctx, next, true)
	return res.GetRevision() != d.current.GetRevision(), err
}

// keptRules returns the rules that next omits, among the named rules that setting it does not remove.
func (d retentionDraft) keptRules(next *metav1.RetentionPolicy, names []string) []*metav1.RetentionRule {
	kept := map[string]bool{}
	for _, name := range names {
		kept[name] = true
	}
	for _, rule := range next.GetRules() {
		delete(kept, retention.FullName(rule))
	}
	return slices.DeleteFunc(slices.Clone(d.current.GetPolicy().GetRules()), func(r *metav1.RetentionRule) bool {
		return !kept[retention.FullName(r)]
	})
}

// effectivePolicy returns the policy that would be in effect after setting next. It adds the parts that next omits but
// the caller may not remove: the schedule, self-service rules, and rules that the caller may only read.
func (d retentionDraft) effectivePolicy(ctx context.Context, next *metav1.RetentionPolicy) (*metav1.RetentionPolicy, error) {
	current, out := d.current.GetPolicy(), proto.CloneOf(next)
	out.Rules = append(out.Rules, d.keptRules(next, slices.Concat(d.current.GetSelfServiceRules(), d.current.GetReadOnlyRules()))...)
	ownsSchedule, err := d.wouldChange(ctx, &metav1.RetentionPolicy{Rules: current.GetRules()})
	if err != nil || ownsSchedule {
		return out, err
	}
	out.Schedule = cmp.Or(next.GetSchedule(), current.GetSchedule())
	out.ApproveAbove = cmp.Or(next.GetApproveAbove(), current.GetApproveAbove())
	for i, rule := range current.GetRules() {
		sameName := func(r *metav1.RetentionRule) bool { return retention.FullName(r) == retention.FullName(rule) }
		if slices.ContainsFunc(out.GetRules(), sameName) {
			continue
		}
		otherRules := slices.Concat(current.GetRules()[:i], current.GetRules()[i+1:])
		removable, err := d.wouldChange(ctx, &metav1.RetentionPolicy{Rules: otherRules})
		if err != nil {
			return nil, err
		}
		if !removable {
			out.Rules = append(out.Rules, rule)
		}
	}
	return out, nil
}

// preview describes the changes to the rules, and the tags that a run would then delete.
func (d retentionDraft) preview(ctx context.Context, next *metav1.RetentionPolicy, path string) (string, error) {
	outcome, err := d.effectivePolicy(ctx, next)
	if err != nil {
		return "", err
	}
	difference, removes := retentionfile.Difference(d.current.GetPolicy(), outcome)
	if removes && d.file.Ragged > 0 {
		return "", &config.Error{Problems: []config.Problem{config.ProblemAt(path, d.file.Ragged, "",
			"may be truncated: it has no final newline, and it omits part of the current rules. "+
				"If the file is complete, add a final newline")}}
	}
	project := d.current.GetProject()
	if project != "" {
		difference = strings.Replace(difference, "~ all projects\n", "~ project "+project+"\n", 1)
	}
	w := bytes.NewBufferString(difference)
	if err = d.writeEffect(ctx, w, next, retention.Scope(project)); isPermissionDenied(err) { // retry within the rules' repositories
		err = d.writeEffect(ctx, w, next, outermostPatterns(slices.Concat(d.current.GetPolicy().GetRules(), next.GetRules()))...)
	}
	switch {
	case outcome.GetSchedule()+d.current.GetRegistryPolicy().GetSchedule() != "":
	case project == "":
		verb.Say(w, "there is no schedule: tags are deleted only when you run `pontoon retention run`, or by a project's own schedule")
	default:
		verb.Say(w, "there is no schedule: tags are deleted only when you run `pontoon retention run --project %s`", project)
	}
	return w.String(), err
}

func (d retentionDraft) writeEffect(ctx context.Context, w io.Writer, next *metav1.RetentionPolicy, patterns ...string) error {
	for _, pattern := range patterns {
		req := &adminv1.PlanRetentionRequest{Repositories: pattern, Policy: next, Project: d.current.GetProject(), OnlyRemoved: true}
		plan, err := d.app.requestPlan(ctx, req)
		if err != nil {
			return err
		}
		if len(plan.GetVerdicts()) > maxPreviewTags {
			plan.Verdicts = plan.Verdicts[:maxPreviewTags]
			verb.Say(w, "the first %d tags; `pontoon retention plan --rules FILE` lists all:", maxPreviewTags)
		}
		d.app.planText(plan)(w)
	}
	return nil
}

// outermostPatterns returns the repository patterns of the rules, without those that another pattern covers.
func outermostPatterns(rules []*metav1.RetentionRule) (out []string) {
	for _, r := range rules {
		for _, pattern := range r.GetRepositories() {
			if !policy.Covers(out, pattern) {
				out = append(slices.DeleteFunc(out, func(o string) bool { return policy.Covers([]string{pattern}, o) }), pattern)
			}
		}
	}
	return out
}
