package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type objectClient = adminv1connect.ObjectServiceClient

var objectService = newService(adminv1connect.NewObjectServiceClient, withoutGzip)

// maxShownProblems limits the problems that `pontoon apply` prints.
const maxShownProblems = 100

// applyFlags holds the flags of `pontoon apply`.
type applyFlags struct {
	verb.Consent
	paths         []string
	check, schema bool
	load          objectfile.Options
	req           *adminv1.ApplyObjectsRequest
}

func newApply(a *app) *cobra.Command {
	flags := &applyFlags{req: &adminv1.ApplyObjectsRequest{SkipConflicts: true}}
	cmd := &cobra.Command{
		Use: "apply -f FILE|DIR|-", Short: "Apply projects, access rules, policies and other settings from YAML files",
		Long: "Apply settings from YAML files: projects, members, groups, access rules, robot accounts, immutable tags, retention,\n" +
			"signature and vulnerability policies, quotas, remotes, pull-through caches, replication rules and webhooks.\n" +
			"`pontoon export` prints the format. The files of `pontoon access apply`, `pontoon retention update` and\n" +
			"`pontoon policy apply` are valid input too.\n\n" +
			"  projects:\n    - {name: payments, description: Payment services}\n" +
			"  members:\n    payments:\n      user:ann: admin\n" +
			"  robots:\n    - {name: payments/ci, role: developer, secret: {env: CI_SECRET}}\n" +
			"  quotas:\n    - {project: payments, bytes: 500GiB}\n\n" +
			"The command validates everything, shows the changes, and asks for confirmation. If it is interrupted, run it again.\n" +
			"Each object records the --source that manages it. Objects that the files omit are deleted only with --prune, and only if\n" +
			"they have that source. Images are never deleted.\n\n" +
			"An object that conflicts with a change by hand, such as a rotated secret, is skipped: the other changes are made, and the\n" +
			"command fails. Invalid files change nothing. An auditor can use --dry-run and --check.\n\n" +
			"Exit code 7 means that --check found drift. Exit code 4 means that an object needs --take-over, or that the registry\n" +
			"changed after the preview.",
		Example: "  pontoon apply -f registry/ --dry-run\n  pontoon apply -f registry/ --source platform --prune --yes\n" +
			"  pontoon apply -f registry/ --source platform --prune --check\n  pontoon apply --schema > pontoon.schema.json",
		Args: cobra.ArbitraryArgs, PreRunE: nonEmptyFlags("file", "source", "project"),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) > 0:
				return usageErrorf(cmd, "expected no arguments: put -f before each file or directory")
			case flags.schema && len(flags.paths) > 0:
				return usageErrorf(cmd, "got --schema and -f, expected one of them")
			case flags.schema:
				_, err := io.WriteString(a.raw.out, objectfile.Schema())
				return err
			case flags.req.GetRelease() && (len(flags.paths) > 0 || flags.req.GetPrune()):
				return usageErrorf(cmd, "--release applies to all objects of --source: expected neither -f nor --prune")
			case len(flags.paths) == 0 && !flags.req.GetRelease():
				return usageErrorf(cmd, "expected -f with a file, a directory, or - for standard input")
			}
			return a.apply(cmd, flags)
		},
	}
	flags.Flags(cmd)
	f := cmd.Flags()
	f.StringArrayVarP(&flags.paths, "file", "f", nil,
		"read this file, the .yml, .yaml and .json files below this directory, or - for standard input; repeat it for each `PATH`")
	f.BoolVar(&flags.check, "check", false, "like --dry-run, but exit with code 7 if anything would change, or removed access remains")
	f.StringVar(&flags.req.Source, "source", "default", "the `NAME` of the source that manages these objects, such as a git repository")
	f.BoolVar(&flags.req.Prune, "prune", false, "also delete the objects of this source that the files omit")
	f.BoolVar(&flags.req.TakeOver, "take-over", false, "also manage existing objects that have another source or none")
	f.BoolVar(&flags.req.Release, "release", false,
		"keep the objects of --source, but stop managing them, so that the console can edit them")
	f.BoolVar(&flags.req.Force, "force", false, "allow a project, or the registry, to lose its last admin")
	f.BoolVar(&flags.load.KeepSecrets, "keep-secrets", false,
		"keep the stored secrets, without reading the files and variables that supply them")
	f.StringVar(&flags.load.Project, "project", "", "read policy files and the retention schedule as those of this `PROJECT`")
	f.BoolVar(&flags.schema, "schema", false, "print the JSON Schema of the files, for editors and linters")
	return cmd
}

func (a *app) apply(cmd *cobra.Command, flags *applyFlags) error {
	ctx, req := cmd.Context(), flags.req
	flags.load.Stdin, flags.load.Getenv = cmd.InOrStdin(), a.getenv
	set := &objectfile.Set{}
	if !req.GetRelease() {
		set = objectfile.Load(flags.paths, flags.load)
	}
	req.Objects, req.ImplyRobots = slices.Concat(set.Objects, set.Expired), set.ImplyRobots
	req.Review = flags.Dry || flags.check
	if len(set.Problems) > 0 {
		return a.reportInvalidInput(ctx, set, req)
	}
	if req.GetPrune() && len(set.Objects) == 0 {
		return usageErrorf(cmd, "the input has no objects, so --prune would delete everything of the source %s: nothing was changed",
			req.GetSource())
	}
	if req.GetPrune() && len(set.Empty) > 0 {
		if err := a.checkNothingPruned(cmd, set, req); err != nil {
			return err
		}
	}
	verb.Warn(cmd.ErrOrStderr(), set.Warnings)
	req.DryRun = flags.Dry || flags.check || !flags.Yes
	res, err := a.applyObjects(ctx, set, req)
	if err != nil {
		return err
	}
	if deleted := countChanges(res)[adminv1.ObjectAction_OBJECT_ACTION_DELETE]; deleted > 0 {
		for _, path := range set.Unterminated {
			res.Warnings = append(res.Warnings, path+" has no final newline: check that it is not truncated")
		}
	}
	res, err = a.finishApply(cmd, flags, set, res)
	switch {
	case err != nil:
		return err
	case res.GetSkipped() != nil:
		return skippedError(set, res)
	case flags.check && hasDrift(res):
		return &exitError{code: exitDrift}
	}
	return nil
}

// checkNothingPruned rejects a plan that prunes objects, which the empty input may have had. Otherwise it limits req to that plan.
func (a *app) checkNothingPruned(cmd *cobra.Command, set *objectfile.Set, req *adminv1.ApplyObjectsRequest) error {
	req.DryRun = true
	res, err := a.applyObjects(cmd.Context(), set, req)
	for _, c := range res.GetChanges() {
		hasExpired := slices.ContainsFunc(req.GetObjects(), func(o *adminv1.Object) bool {
			return o.GetExemption() != nil && c.GetBefore().GetExemption() != nil && o.GetName() == c.GetObject().GetName()
		})
		if c.GetAction() == adminv1.ObjectAction_OBJECT_ACTION_DELETE && !hasExpired {
			return usageErrorf(cmd, "%s is empty or missing, so --prune would delete the objects that it should contain: "+
				"nothing was changed. If it is not needed, remove it", set.Empty[0])
		}
	}
	req.Plan = res.GetPlan()
	return err
}

// hasDrift reports whether the registry differs from the files, including by access that pruning cannot end.
func hasDrift(res *adminv1.ApplyObjectsResponse) bool {
	return len(res.GetChanges()) > 0 || res.GetSkipped() != nil || slices.ContainsFunc(res.GetKept(), (*adminv1.KeptObject).GetGrantsAccess)
}

// finishApply shows the first response, and applies it after a confirmation if it is a preview for one. It returns the last response.
func (a *app) finishApply(
	cmd *cobra.Command, flags *applyFlags, set *objectfile.Set, res *adminv1.ApplyObjectsResponse,
) (*adminv1.ApplyObjectsResponse, error) {
	switch {
	case flags.check && hasDrift(res):
		return res, a.showApplied(res, true, "drift found")
	case len(res.GetChanges()) == 0 && res.GetSkipped() != nil:
		return res, a.showApplied(res, true, "nothing was changed")
	case len(res.GetChanges()) == 0:
		return res, a.showApplied(res, true, "nothing to change")
	case flags.Dry:
		return res, a.showApplied(res, true, "dry run")
	case flags.Yes:
		return res, a.showApplied(res, true, "applied")
	}
	if err := a.confirmApply(cmd, flags, res); err != nil {
		return nil, err
	}
	flags.req.DryRun, flags.req.Plan = false, res.GetPlan()
	res, err := a.applyObjects(cmd.Context(), set, flags.req)
	if err != nil {
		return nil, err
	}
	return res, a.showApplied(res, false, "applied")
}

// skippedError returns the conflicts of a response, with the exit code that their rejection would have.
func skippedError(set *objectfile.Set, res *adminv1.ApplyObjectsResponse) error {
	var code connect.Code
	if err := code.UnmarshalText([]byte(res.GetSkippedCode())); err != nil {
		code = connect.CodeUnknown
	}
	problems, omitted := set.Locate(res.GetSkipped().GetProblems()), int(res.GetSkipped().GetOmitted())
	return problemsError(exitCodeOfStatus(code), "only these changes are skipped", problems, omitted)
}

// confirmApply shows a preview and asks for confirmation. If the input came from standard input, it asks at the terminal.
func (a *app) confirmApply(cmd *cobra.Command, flags *applyFlags, preview *adminv1.ApplyObjectsResponse) error {
	if slices.Contains(flags.paths, objectfile.Stdin) || slices.Contains(flags.paths, "/dev/stdin") {
		a.in = strings.NewReader("") // without a terminal, the prompt fails and recommends --yes
		if stderr, ok := a.raw.err.(*os.File); ok && term.IsTerminal(int(stderr.Fd())) {
			if terminal, err := os.Open("/dev/tty"); err == nil {
				defer terminal.Close()
				a.in = terminal
			}
		}
	}
	return a.confirm(cmd, render(func(w io.Writer) {
		writeObjectChanges(w, preview)
		verb.Say(w, "plan: %s", summarizeChanges(preview, true))
	}))
}

// applyObjects sends the request. If the node rejects objects, the error names their files and lines.
func (a *app) applyObjects(
	ctx context.Context, set *objectfile.Set, req *adminv1.ApplyObjectsRequest,
) (*adminv1.ApplyObjectsResponse, error) {
	res, err := call(ctx, a, objectService.withTimeout(bulkTimeout), objectClient.ApplyObjects, req)
	isExpired := func(p *adminv1.ObjectProblem) bool {
		return p.GetField() == "until" && int(p.GetIndex()) >= len(set.Objects)
	}
	if len(req.GetObjects()) > len(set.Objects) && slices.ContainsFunc(objectProblems(err).GetProblems(), isExpired) {
		verb.Warn(a.err, []string{"expired exemptions are ignored, and end no stored exemption until the nodes are upgraded"})
		req.Objects = set.Objects
		return a.applyObjects(ctx, set, req)
	}
	if details := objectProblems(err); len(details.GetProblems()) > 0 {
		return nil, problemsError(exitCode(err), "nothing was changed", set.Locate(details.GetProblems()), int(details.GetOmitted()))
	}
	if err == nil || req.GetDryRun() || isDialError(err) {
		return res, err
	}
	const repeat = "Some changes may have been made: run the command again to complete them"
	switch {
	case ctx.Err() != nil:
		return nil, errors.New("interrupted. " + repeat)
	case exitCode(err) == exitUnavailable:
		return nil, &exitError{exitUnavailable, fmt.Errorf("%s. %s", strings.TrimSuffix(errorMessage(err), "."), repeat)}
	}
	return nil, err
}

// reportInvalidInput returns the problems of the input, together with those that the node finds in its valid entries.
func (a *app) reportInvalidInput(ctx context.Context, set *objectfile.Set, req *adminv1.ApplyObjectsRequest) error {
	var details *adminv1.ObjectProblems
	if len(set.Objects) > 0 {
		req.DryRun, req.Prune = true, false
		_, err := call(ctx, a, objectService, objectClient.ApplyObjects, req)
		details = objectProblems(err) // any other error appears once the input is corrected
	}
	return problemsError(exitUsage, "nothing was changed", slices.Concat(set.Problems, set.Locate(details.GetProblems())), 0)
}

// objectProblems returns the detail of an error of ApplyObjects, or nil.
func objectProblems(err error) *adminv1.ObjectProblems {
	apiErr, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return nil
	}
	for _, detail := range apiErr.Details() {
		value, _ := detail.Value() // nil for an unknown type
		if problems, ok := value.(*adminv1.ObjectProblems); ok {
			return problems
		}
	}
	return nil
}

// problemsError lists problems on a line each. omitted is the number of further problems.
func problemsError(code int, outcome string, problems []config.Problem, omitted int) error {
	total := len(problems) + omitted
	text := verb.Count(total, "problem") + ", " + outcome + ":"
	shown := problems[:min(len(problems), maxShownProblems)]
	for _, p := range shown {
		text += "\n  " + units.Escape(p.String())
	}
	if total > len(shown) {
		text += fmt.Sprintf("\n  and %d more", total-len(shown))
	}
	return &exitError{code, errors.New(text)}
}

// showApplied prints a response. withChanges is false if the confirmation prompt has shown the changes.
func (a *app) showApplied(res *adminv1.ApplyObjectsResponse, withChanges bool, outcome string) error {
	return a.show(res, func(w io.Writer) {
		if withChanges {
			writeObjectChanges(w, res)
		}
		verb.Say(w, "%s: %s", outcome, summarizeChanges(res, outcome != "applied"))
	})
}

func writeObjectChanges(w io.Writer, res *adminv1.ApplyObjectsResponse) {
	for _, c := range res.GetChanges() {
		objectfile.WriteChange(w, c)
	}
	for _, kept := range res.GetKept() {
		verb.Say(w, "not pruned: %s: %s", objectfile.Label(kept.GetObject().GetKind(), kept.GetObject().GetName()), kept.GetReason())
	}
	for _, p := range res.GetSkipped().GetProblems() {
		label := objectfile.Label(p.GetObject().GetKind(), p.GetObject().GetName())
		verb.Say(w, "skipped: %s", strings.TrimSuffix(label+": "+p.GetField(), ": "))
	}
	verb.Warn(w, res.GetWarnings())
}

func countChanges(res *adminv1.ApplyObjectsResponse) map[adminv1.ObjectAction]int {
	n := map[adminv1.ObjectAction]int{}
	for _, c := range res.GetChanges() {
		n[c.GetAction()]++
	}
	return n
}

// summarizeChanges counts the changes that were made or, if planned is set, that would be made.
func summarizeChanges(res *adminv1.ApplyObjectsResponse, planned bool) string {
	var parts []string
	n := countChanges(res)
	for _, action := range []struct {
		id            adminv1.ObjectAction
		planned, done string
	}{
		{adminv1.ObjectAction_OBJECT_ACTION_CREATE, "to create", "created"},
		{adminv1.ObjectAction_OBJECT_ACTION_UPDATE, "to change", "changed"},
		{adminv1.ObjectAction_OBJECT_ACTION_TAKE_OVER, "to take over", "taken over"},
		{adminv1.ObjectAction_OBJECT_ACTION_RELEASE, "to release", "released"},
		{adminv1.ObjectAction_OBJECT_ACTION_DELETE, "to delete", "deleted"},
	} {
		if planned {
			action.done = action.planned
		}
		if n[action.id] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n[action.id], action.done))
		}
	}
	return strings.Join(append(parts, fmt.Sprintf("%d unchanged", res.GetUnchanged())), ", ")
}
