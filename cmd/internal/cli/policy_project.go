package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/verdictfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type projectPolicyClient = adminv1connect.ProjectPolicyServiceClient

var projectPolicyService = newService(adminv1connect.NewProjectPolicyServiceClient)

func addPolicyProjectFlag(cmd *cobra.Command, project *string) {
	cmd.Flags().StringVar(project, "project", "", "use the policy of this `PROJECT` instead of the registry-wide policy")
	cmd.PreRunE = nonEmptyFlags("project")
}

func (a *app) registryPolicy(ctx context.Context) (*adminv1.GetVerdictPolicyResponse, error) {
	res, err := call(ctx, a, verdictService, verdictClient.GetVerdictPolicy, &adminv1.GetVerdictPolicyRequest{})
	if denial, ok := errors.AsType[*connect.Error](err); ok && denial.Code() == connect.CodePermissionDenied {
		err := fmt.Errorf("%s. For the policy of one project, add --project PROJECT", denial.Message())
		return nil, connect.NewError(denial.Code(), err)
	}
	return res, err
}

func (a *app) projectPolicy(ctx context.Context, project string) (*adminv1.GetProjectPolicyResponse, error) {
	res, err := call(ctx, a, projectPolicyService, projectPolicyClient.GetProjectPolicy, &adminv1.GetProjectPolicyRequest{Project: project})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return nil, connect.NewError(connect.CodeFailedPrecondition,
			errors.New("the node's release has no policies for projects: upgrade all nodes and finalize the upgrade first"))
	}
	return res, err
}

// currentPolicy returns the policy of a project, or the registry-wide policy if project is empty.
func (a *app) currentPolicy(ctx context.Context, project string) (*metav1.VerdictPolicy, error) {
	if project == "" {
		res, err := a.registryPolicy(ctx)
		return res.GetPolicy(), err
	}
	res, err := a.projectPolicy(ctx, project)
	return res.GetPolicy(), err
}

// setPolicy sets or previews the policy of a project, or the registry-wide policy if project is empty.
func (a *app) setPolicy(
	ctx context.Context, project string, req *adminv1.SetVerdictPolicyRequest,
) (*adminv1.SetVerdictPolicyResponse, error) {
	if project == "" {
		return call(ctx, a, verdictService.withTimeout(policyPreviewTimeout), verdictClient.SetVerdictPolicy, req)
	}
	res, err := call(ctx, a, projectPolicyService.withTimeout(policyPreviewTimeout), projectPolicyClient.SetProjectPolicy,
		&adminv1.SetProjectPolicyRequest{Project: project, Policy: req.GetPolicy(), Revision: req.GetRevision(), Preview: req.GetPreview()})
	return res.GetResult(), err
}

// showProjectPolicy prints a project's policy as a file. The registry-wide rules follow as a comment, so that the output
// can be applied.
func (a *app) showProjectPolicy(ctx context.Context, project string) error {
	res, err := a.projectPolicy(ctx, project)
	if err != nil {
		return err
	}
	text, err := policyText(res.GetPolicy())
	if err != nil {
		return err
	}
	text = shownRegistryRules.ReplaceAllString(text, "")
	rules, _ := verdictfile.Difference(nil, res.GetRegistry())
	return a.show(res, func(w io.Writer) {
		fmt.Fprint(w, text)
		if rules == "" {
			return
		}
		fmt.Fprint(w, "\n"+registryRulesHeading)
		for line := range strings.Lines(rules) {
			verb.Say(w, "#   %s", strings.TrimSuffix(strings.Replace(line, "+ ", "", 1), "\n"))
		}
	})
}

const registryRulesHeading = "# These registry-wide rules also apply. Only a registry-wide admin can change them.\n"

// shownRegistryRules matches that comment in a file that was printed and then applied.
var shownRegistryRules = regexp.MustCompile("\n" + regexp.QuoteMeta(registryRulesHeading) + "(#   .*\n)*")

// policyText returns the file that was applied, or an equivalent file if the policy was set in another way.
func policyText(p *metav1.VerdictPolicy) (string, error) {
	if p.GetSource() != "" {
		return strings.Map(controlToNewline, strings.ReplaceAll(p.GetSource(), "\r\n", "\n")), nil
	}
	if len(p.GetSigners())+len(p.GetRequirements())+len(p.GetGates()) == 0 {
		return "signers: []\nrequire: []\ngates: []\n", nil
	}
	text, err := verdictfile.Format(p)
	return string(text), err
}
