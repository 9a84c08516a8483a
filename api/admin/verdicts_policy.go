package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Signatures holds the functions that verify signatures. Package cluster/signature implements them. They do not authorize
// callers.
type Signatures struct {
	// Check returns an error if no signature could be verified with a signer.
	Check func(*metav1.Signer) error
	// Examine verifies an image's signatures with signers, and stores nothing. If nil, a preview uses the stored results.
	Examine func(ctx context.Context, repository string, d meta.Digest, signers []*metav1.Signer) (*metav1.Verdict, error)
}

func (s verdictService) GetVerdictPolicy(
	ctx context.Context, _ *adminv1.GetVerdictPolicyRequest,
) (*adminv1.GetVerdictPolicyResponse, error) {
	out := &adminv1.GetVerdictPolicyResponse{}
	return out, viewAsCaller(ctx, s.ledger, policy.Everything, func(v callerView) error {
		out.Policy = v.VerdictPolicy()
		return nil
	})
}

func (s verdictService) SetVerdictPolicy(
	ctx context.Context, req *adminv1.SetVerdictPolicyRequest,
) (*adminv1.SetVerdictPolicyResponse, error) {
	set := &metav1.SetVerdictPolicy{Revision: req.GetRevision(), Policy: req.GetPolicy()}
	return s.setPolicy(ctx, "", req, &metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: set}})
}

// policyChange is a request to replace the registry-wide policy, or that of a project.
type policyChange interface {
	GetPolicy() *metav1.VerdictPolicy
	GetRevision() uint64
	GetPreview() bool
}

// policyScope returns the pattern of the repositories to which a project's policy applies. The project "" means the
// registry-wide policy.
func policyScope(project string) string { return strings.TrimPrefix(project+"/**", "/") }

// setPolicy validates a policy, and then previews or proposes the command c that sets it.
func (s verdictService) setPolicy(
	ctx context.Context, project string, req policyChange, c *metav1.Command,
) (*adminv1.SetVerdictPolicyResponse, error) {
	p, out := req.GetPolicy(), &adminv1.SetVerdictPolicyResponse{}
	if p == nil {
		return nil, invalidField(metav1.Noun_NOUN_VERDICT, "policy", "is missing; an empty policy is {}")
	}
	var result *metav1.Result
	err := viewAsCaller(ctx, s.ledger, policyScope(project), func(v callerView) (err error) {
		if result, err = v.try(ctx, c); err != nil {
			return err
		}
		for _, signer := range p.GetSigners() {
			if err := s.checkSigner(project, signer); err != nil {
				return invalid(metav1.Noun_NOUN_VERDICT, "signer %s: %v", signer.GetName(), err)
			}
		}
		out.Warnings, out.RuleWarnings, err = policyWarnings(v.View, project, p)
		if err != nil || originOf(ctx).fromConsole {
			return err
		}
		stored, err := verdictPolicyOf(v.View, project)
		for _, g := range p.GetGates() {
			if was, found := findByName(stored.GetGates(), g.GetName()); found {
				out.Warnings = append(out.Warnings, lostOptions("vulnerability policy "+g.GetName(), was, g)...)
			}
		}
		return err
	})
	switch {
	case err != nil:
	case req.GetPreview():
		view := func(fn func(callerView) error) error { return viewAsCaller(ctx, s.ledger, policyScope(project), fn) }
		preview := s.newPullPreview(view, c)
		preview.violations[project] = out
		for _, rule := range verdictRules(p) { // an unchanged policy is evaluated too
			preview.patterns = append(preview.patterns, rule.GetRepositories()...)
		}
		out.Pulls, err = preview.run(ctx, pagedPreviewTimeout)
	default:
		result, err = propose(ctx, s.ledger, c)
	}
	out.Revision = req.GetRevision() + uint64(result.GetCount().GetRows())
	return out, err
}

// verdictRule is a signature policy (requirement) or a vulnerability policy (gate).
type verdictRule interface {
	GetName() string
	GetRepositories() []string
	GetTags() []string
}

func verdictRules(p *metav1.VerdictPolicy) (all []verdictRule) {
	for _, r := range p.GetRequirements() {
		all = append(all, r)
	}
	for _, g := range p.GetGates() {
		all = append(all, g)
	}
	return all
}

// policyWarnings returns warnings about rules that would let images pass unchecked. ineffective repeats the warnings about rules
// that may have no effect.
func policyWarnings(v *meta.View, project string, p *metav1.VerdictPolicy) (out []string, ineffective []*adminv1.RuleWarning, err error) {
	warn := func(r verdictRule, text string) {
		_, isGate := r.(*metav1.Gate)
		out = append(out, text)
		ineffective = append(ineffective, &adminv1.RuleWarning{Rule: r.GetName(), VulnerabilityRule: isGate, Message: text})
	}
	unwatched, err := v.Unwatched(p)
	for _, g := range p.GetGates() {
		if slices.Contains(unwatched, g.GetName()) {
			warn(g, noScannerWarning(g))
		}
	}
	caches, readErr := v.Proxies().All()
	ofOperator := slices.DeleteFunc(slices.Clone(caches), func(c *metav1.Proxy) bool {
		ofProject, _ := v.Proxies().OfProject(c) // the next read returns the error again
		return ofProject
	})
	warningCaches := func(r verdictRule) []*metav1.Proxy { // a registry-wide rule denies pulls in the others
		if project == "" && !strings.Contains(r.GetName(), "/") {
			return ofOperator
		}
		return caches
	}
	scanners, scannersErr := v.Scanners()
	if err := cmp.Or(err, readErr, scannersErr); err != nil {
		return nil, nil, err
	}
	for _, g := range p.GetGates() {
		if text := cmp.Or(failOpenWarning(g, warningCaches(g)), coverageWarning(g, scanners)); text != "" {
			out = append(out, text)
		}
	}
	for _, r := range p.GetRequirements() {
		caches := warningCaches(r)
		i := slices.IndexFunc(caches, func(c *metav1.Proxy) bool { return ruleOverlaps(r, c.GetRepositories()) })
		if i >= 0 && !r.GetRefusePulls() {
			out = append(out, fmt.Sprintf("signature policy %s only warns in the pull-through cache %s, where only pulls are checked. "+
				"Add 'pulls: deny' to enforce it", r.GetName(), caches[i].GetRepositories()))
		}
	}
	for _, r := range verdictRules(p) {
		for _, pattern := range r.GetRepositories() {
			switch exists, readErr := v.Matches(pattern); {
			case readErr != nil:
				return nil, nil, readErr
			case exists, pattern == policy.Everything, inCache(v, pattern):
			case repoPattern(pattern).name() != "" && meta.KindOf(repoPattern(pattern).checkNotProject(v)) == metav1.Kind_KIND_UNKNOWN:
				warn(r, fmt.Sprintf("rule %s: %v", r.GetName(), repoPattern(pattern).notFoundError()))
			case v.Access().ProjectExists(strings.SplitN(pattern, "/", 2)[0]):
				warn(r, fmt.Sprintf("rule %s: no repository matches %s yet", r.GetName(), pattern))
			default:
				warn(r, fmt.Sprintf("rule %s: no repository matches %s yet; names do not include the host", r.GetName(), pattern))
			}
		}
		for _, pattern := range r.GetTags() {
			// v1.* is a normal pattern.
			if before, _, dotted := strings.Cut(pattern, ".*"); dotted && strings.TrimRight(before, "0123456789*") == before {
				warn(r, fmt.Sprintf("rule %s: %s is not a regular expression: a dot is literal, and * matches any characters",
					r.GetName(), pattern))
			}
		}
	}
	return out, ineffective, err
}

// failOpenWarning returns a warning if a gate lets unscanned images pass, and otherwise "".
func failOpenWarning(g *metav1.Gate, caches []*metav1.Proxy) string {
	inCache := slices.ContainsFunc(caches, func(c *metav1.Proxy) bool { return ruleOverlaps(g, c.GetRepositories()) })
	switch {
	case !g.GetDenyUnscanned():
		return fmt.Sprintf("vulnerability policy %s fails open: an image passes if its scan failed or no scanner is available, "+
			"and can be pulled before it is scanned. Add 'unscanned: deny' to fail closed", g.GetName())
	case inCache && !g.GetRefusePulls():
		return fmt.Sprintf("vulnerability policy %s fails open in a pull-through cache, where only pulls are checked. "+
			"Add 'pulls: refuse' to fail closed", g.GetName())
	}
	return ""
}

func ruleOverlaps(r verdictRule, pattern string) bool {
	return policy.Covers(r.GetRepositories(), pattern) ||
		slices.ContainsFunc(r.GetRepositories(), func(own string) bool { return policy.Covers([]string{pattern}, own) })
}

// coverageWarning returns a warning if some of a gate's repositories have no scanner that reports unsupported images, and otherwise "".
func coverageWarning(g *metav1.Gate, scanners []*metav1.Scanner) string {
	assessesAll := func(s *metav1.Scanner) bool {
		omits := func(pattern string) bool {
			return len(s.GetRepositories()) > 0 && !policy.Covers(s.GetRepositories(), pattern)
		}
		return meta.AssessesSystems(s.GetProgram()) && !slices.ContainsFunc(g.GetRepositories(), omits)
	}
	if slices.ContainsFunc(scanners, assessesAll) {
		return ""
	}
	for _, s := range scanners {
		applies := len(s.GetRepositories()) == 0 ||
			slices.ContainsFunc(s.GetRepositories(), func(pattern string) bool { return ruleOverlaps(g, pattern) })
		if applies && s.GetProgram() != "" && !meta.AssessesSystems(s.GetProgram()) {
			return fmt.Sprintf("vulnerability policy %s counts images with an unsupported operating system as scanned, "+
				"because scanner %s does not report its coverage. Only the Trivy program does", g.GetName(), s.GetName())
		}
	}
	return ""
}

// noScannerWarning describes a gate that covers repositories without a scanner.
func noScannerWarning(g *metav1.Gate) string {
	effect := "lets all images there pass"
	if g.GetDenyUnscanned() {
		effect = "denies all images there"
	}
	return fmt.Sprintf("vulnerability policy %s applies to repositories that have no scanner, and %s: add a scanner to the settings",
		g.GetName(), effect)
}

// verdictAdvice returns the status warnings about gates without a scanner, unavailable scanners and outdated databases.
func verdictAdvice(v *meta.View) (out []*adminv1.Notice, err error) {
	gates, readErr := v.UnwatchedGates()
	for _, gate := range gates[:min(len(gates), maxNamesInMessage)] {
		out = append(out, newNotice(noScannerWarning(gate), ""))
	}
	scanners, err := v.Scanners()
	for _, s := range scanners {
		if problem := meta.ScannerProblem(s, time.Now().UnixNano()); problem != "" {
			out = append(out, newNotice(problem, "scanner/"+s.GetName(), "scanner"))
		}
	}
	return out, cmp.Or(readErr, err)
}

// promotionWarnings returns a warning if a vulnerability policy let a completed promotion pass without a scan.
func promotionWarnings(ctx context.Context, ledger meta.Ledger, p meta.Promotion) (out []string) {
	_ = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // the promotion has succeeded in any case
		text, err := v.FailOpenWarning(p.Repository, []string{p.Tag}, p.Digest, time.Now().UnixNano())
		if text != "" {
			out = append(out, text)
		}
		return err
	})
	return out
}
