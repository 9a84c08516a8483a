package admin

import (
	"cmp"
	"context"
	"fmt"
	"regexp/syntax"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSubjectPattern limits the subject pattern of a project's signer in bytes, and maxSubjectProgram its compiled form in
// instructions. A short regular expression with repetitions can take megabytes on the leader.
const maxSubjectPattern, maxSubjectProgram = 1000, 2000

// projectPolicyService implements ProjectPolicyService.
type projectPolicyService struct{ verdictService }

func newProjectPolicyService(c Config, history historyService) adminv1connect.ProjectPolicyServiceHandler {
	if c.Signatures == nil {
		return adminv1connect.UnimplementedProjectPolicyServiceHandler{}
	}
	return projectPolicyService{verdictService{history, c.Signatures}}
}

func (s projectPolicyService) GetProjectPolicy(
	ctx context.Context, req *adminv1.GetProjectPolicyRequest,
) (*adminv1.GetProjectPolicyResponse, error) {
	project, out := req.GetProject(), &adminv1.GetProjectPolicyResponse{}
	if err := meta.CheckProjectPolicy(project, nil); err != nil {
		return nil, err
	}
	return out, viewAsCaller(ctx, s.ledger, policyScope(project), func(v callerView) (err error) {
		out.Registry = registryRulesFor(project, v.VerdictPolicy())
		out.Policy, err = v.ProjectPolicy(project)
		return err
	})
}

// registryRulesFor returns the registry-wide rules that apply to a project, and their signers, without the patterns of
// other projects.
func registryRulesFor(project string, registry *metav1.VerdictPolicy) *metav1.VerdictPolicy {
	p := proto.CloneOf(&metav1.VerdictPolicy{
		Signers:      registry.GetSigners(),
		Requirements: registry.GetRequirements(),
		Gates:        registry.GetGates(),
	})
	// narrow removes the patterns of other projects, and reports whether none is left.
	narrow := func(patterns *[]string) bool {
		*patterns = slices.DeleteFunc(*patterns, func(pattern string) bool {
			return pattern != policy.Everything && !policy.Covers([]string{policyScope(project)}, pattern)
		})
		return len(*patterns) == 0
	}
	p.Requirements = slices.DeleteFunc(p.Requirements, func(r *metav1.Requirement) bool { return narrow(&r.Repositories) })
	p.Gates = slices.DeleteFunc(p.Gates, func(g *metav1.Gate) bool { return narrow(&g.Repositories) })
	p.Signers = slices.DeleteFunc(p.Signers, func(s *metav1.Signer) bool {
		narrow(&s.Except)
		untrusted := len(s.GetRepositories()) > 0 && narrow(&s.Repositories)
		return untrusted || !slices.ContainsFunc(p.GetRequirements(), func(r *metav1.Requirement) bool {
			return slices.Contains(r.GetSigners(), s.GetName())
		})
	})
	return p
}

func (s projectPolicyService) SetProjectPolicy(
	ctx context.Context, req *adminv1.SetProjectPolicyRequest,
) (*adminv1.SetProjectPolicyResponse, error) {
	if err := meta.CheckProjectPolicy(req.GetProject(), nil); err != nil {
		return nil, err
	}
	set := &metav1.SetProjectPolicy{Project: req.GetProject(), Revision: req.GetRevision(), Policy: req.GetPolicy()}
	result, err := s.setPolicy(ctx, req.GetProject(), req, &metav1.Command{Kind: &metav1.Command_SetProjectPolicy{SetProjectPolicy: set}})
	return &adminv1.SetProjectPolicyResponse{Result: result}, err
}

func (s projectPolicyService) ListProjectPolicies(
	ctx context.Context, req *adminv1.ListProjectPoliciesRequest,
) (*adminv1.ListProjectPoliciesResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err != nil {
		return nil, err
	}
	out := &adminv1.ListProjectPoliciesResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		projects, more, err := v.ProjectsWithPolicy(req.GetPageToken(), n, func(project string) bool {
			return v.rights.Allows(policy.Review, policyScope(project))
		})
		out.Projects = projects
		if more {
			out.NextPageToken = projects[len(projects)-1]
		}
		return err
	})
}

// checkSigner validates a signer of a project, or of the registry if project is empty.
func (s verdictService) checkSigner(project string, signer *metav1.Signer) error {
	pattern := cmp.Or(signer.GetKeyless().GetSubjectPattern(), signer.GetCertificate().GetSubjectPattern())
	if project != "" && isTooComplex(pattern) {
		return fmt.Errorf(
			"subject pattern: is too long or has too many repetitions: use at most %d bytes, and * or + instead of large counts",
			maxSubjectPattern)
	}
	return s.signatures.Check(signer)
}

// isTooComplex reports whether a regular expression exceeds the limits. It leaves syntax errors to Signatures.Check.
func isTooComplex(pattern string) bool {
	if len(pattern) > maxSubjectPattern {
		return true
	}
	parsed, err := syntax.Parse(strings.TrimSpace(pattern), syntax.Perl)
	if err != nil {
		return false
	}
	program, err := syntax.Compile(parsed.Simplify())
	return err != nil || len(program.Inst) > maxSubjectProgram
}
