package meta

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 10 on, each project can have an admission policy of its own, which applies to PROJECT/** in addition to
// the registry-wide policy. Evaluation names its signers and rules PROJECT/NAME. No registry-wide name contains a slash,
// and the ID of a project's signer includes the project, so a rule never sees a signer of another policy (META-18).

const (
	rangeProjectPolicy  byte = 0xdc // name project -> VerdictPolicy, as it was set
	rangeProjectRules   byte = 0xdd // name project -> VerdictPolicy with qualified names and without keys, unless it is empty
	rangeProjectSigners byte = 0xde // name project -> (empty), if the project has a signer
)

// maxChangesListed limits the signers and rules that the event of a policy change names.
const maxChangesListed = 10

// maxProjectPatterns limits the repository and tag patterns of all rules of a project. A pull by digest may compare each
// with tagsAtPull tags.
const maxProjectPatterns = 2000

func maySetProjectPolicy(t accounts, c *metav1.SetProjectPolicy) error {
	return t.may(policy.Administer, c.GetProject()+"/**")
}

// projectRules returns the row that tag moves and pulls read, or nil. It is small, because it has no keys.
func (r *rows) projectRules(project string) *metav1.VerdictPolicy {
	return lookup[metav1.VerdictPolicy](r, nameKey(r.key[:0], rangeProjectRules, project))
}

func (r *rows) projectPolicy(project string) *metav1.VerdictPolicy {
	return lookup[metav1.VerdictPolicy](r, nameKey(r.key[:0], rangeProjectPolicy, project))
}

// policyProject returns the project whose policy applies to a repository. It is "" for a name without a slash, which
// PROJECT/** does not match.
func policyProject(repository string) string {
	if project, _, ok := strings.Cut(repository, "/"); ok {
		return project
	}
	return ""
}

// effectivePolicy combines the registry-wide policy with that of a repository's project. It checks the cluster version for
// the same reason as admissionRules.
func (r *rows) effectivePolicy(registry *metav1.VerdictPolicy, system *metav1.System, repository string) *metav1.VerdictPolicy {
	project := policyProject(repository)
	if project == "" || system.GetVersion() < version10 {
		return registry
	}
	registry = r.registryPolicyOf(registry, system, repository)
	own := r.projectRules(project)
	if own == nil || registry == nil {
		return cmp.Or(own, registry)
	}
	return &metav1.VerdictPolicy{
		Signers: slices.Concat(registry.GetSigners(), own.GetSigners()), Gates: slices.Concat(registry.GetGates(), own.GetGates()),
		Requirements: slices.Concat(registry.GetRequirements(), own.GetRequirements()),
	}
}

func (v *View) policyOf(repository string) *metav1.VerdictPolicy {
	return v.effectivePolicy(v.verdicts, v.system, repository)
}

// policyOf reads the project's row once for each command, which may move many tags.
func (t *change) policyOf(repository string) *metav1.VerdictPolicy {
	if t.policyRepository != repository {
		t.policyRepository, t.policy = repository, t.effectivePolicy(t.verdicts, t.system, repository)
	}
	return t.policy
}

// PolicyOf returns the registry-wide signers and rules together with those of a repository's project, or nil if there are
// none. The project's are named PROJECT/NAME, and its signers lack their keys.
func (v *View) PolicyOf(repository string) (*metav1.VerdictPolicy, error) {
	return v.policyOf(repository), v.err
}

// ProjectPolicy returns a project's own policy as it was set, or nil if none was.
func (v *View) ProjectPolicy(project string) (*metav1.VerdictPolicy, error) {
	return v.projectPolicy(project), v.err
}

// ProjectSigners returns a project's signers with their keys, named PROJECT/NAME.
func (v *View) ProjectSigners(project string) ([]*metav1.Signer, error) {
	if v.system.GetVersion() < version10 {
		return nil, v.err
	}
	return qualifiedSigners(project, v.projectPolicy(project)), v.err
}

// SignersOf returns the signers against which the signatures in a repository are verified: the registry-wide signers, and
// those of its project.
func (v *View) SignersOf(repository string) ([]*metav1.Signer, error) {
	own, err := v.ProjectSigners(policyProject(repository))
	return slices.Concat(v.verdicts.GetSigners(), own), err
}

// HasSigners reports whether the registry or any project has a signer. It costs at most one seek.
func (v *View) HasSigners() (bool, error) {
	return len(v.verdicts.GetSigners()) > 0 || v.hasPrefix(prefixKey(nil, rangeProjectSigners)), v.err
}

// HasPolicies reports whether the registry or any project has a signer or a rule. It costs at most one seek.
func (v *View) HasPolicies() (bool, error) {
	return !isEmptyPolicy(v.verdicts) || v.hasPrefix(prefixKey(nil, rangeProjectRules)), v.err
}

// ProjectsWithPolicy lists at most n projects that have a signer or a rule, sort after the given name, and satisfy include.
func (v *View) ProjectsWithPolicy(after string, n int, include func(project string) bool) (projects []string, more bool, err error) {
	prefix := prefixKey(nil, rangeProjectRules)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, _ []byte) (string, bool) {
		project, _ := cutName(rest)
		return project, include(project)
	})
}

// UnwatchedGates returns the vulnerability rules of the registry and of all projects that have a pattern which no scanner
// covers.
func (v *View) UnwatchedGates() ([]*metav1.Gate, error) {
	scanned := v.scannedPatterns()
	if slices.Contains(scanned, policy.Everything) {
		return nil, v.err
	}
	gates := unwatched(v.verdicts, scanned)
	v.scan(prefixKey(nil, rangeProjectRules), nil, func(k, value []byte) bool {
		row := &metav1.VerdictPolicy{}
		v.decode(k, value, row)
		gates = append(gates, unwatched(row, scanned)...)
		return true
	})
	return gates, v.err
}

func isEmptyPolicy(p *metav1.VerdictPolicy) bool {
	return len(p.GetSigners())+len(p.GetRequirements())+len(p.GetGates()) == 0
}

func qualifiedSigners(project string, p *metav1.VerdictPolicy) (all []*metav1.Signer) {
	for _, s := range p.GetSigners() {
		all = append(all, &metav1.Signer{
			Name:         project + "/" + s.GetName(),
			Id:           s.GetId(),
			Repositories: s.GetRepositories(),
			Except:       s.GetExcept(),
			Kind:         s.GetKind(),
		})
	}
	return all
}

// rulesRow returns the row of rangeProjectRules for a project's policy.
func rulesRow(project string, p *metav1.VerdictPolicy) *metav1.VerdictPolicy {
	row := proto.CloneOf(&metav1.VerdictPolicy{
		Signers:      qualifiedSigners(project, p),
		Requirements: p.GetRequirements(),
		Gates:        p.GetGates(),
	})
	for _, s := range row.GetSigners() {
		s.Kind = nil
	}
	for _, r := range row.GetRequirements() {
		r.Name = project + "/" + r.GetName()
		for i, signer := range r.GetSigners() {
			r.Signers[i] = project + "/" + signer
		}
	}
	for _, g := range row.GetGates() {
		g.Name = project + "/" + g.GetName()
	}
	return row
}

// CheckProjectPolicy is like CheckVerdictPolicy, for the policy of a project.
func CheckProjectPolicy(project string, p *metav1.VerdictPolicy) error {
	if err := checkEntryName(project); err != nil {
		return invalid(metav1.Noun_NOUN_NAME, "project: got %.80q, %v", project, err)
	}
	if n := countPatterns(p.GetRequirements()) + countPatterns(p.GetGates()); n > maxProjectPatterns {
		return tooLarge(metav1.Noun_NOUN_VERDICT,
			"policy: the rules have %d repository and tag patterns, and at most %d are accepted in a project: combine them with *",
			n, maxProjectPatterns)
	}
	inProject := func(patterns []string) error {
		if i := slices.IndexFunc(patterns, func(pattern string) bool { return policyProject(pattern) != project }); i >= 0 {
			return field.Errorf("repositories", "%.80q is not within the project: expected a pattern such as %s/**", patterns[i], project)
		}
		return nil
	}
	return cmp.Or(CheckVerdictPolicy(p),
		checkSection("signers", p.GetSigners(), func(s *metav1.Signer) error {
			if s.GetNotation() != nil { // one trustpolicy.json may serve several projects; its other scopes have no effect
				return nil
			}
			return inProject(s.GetRepositories())
		}),
		checkSection("require", p.GetRequirements(), func(r *metav1.Requirement) error { return inProject(r.GetRepositories()) }),
		checkSection("gates", p.GetGates(), func(g *metav1.Gate) error {
			if g.GetDenyProjectExemptions() {
				return field.Prefixf("deny_project_exemptions", "project_exemptions: ",
					"only a registry-wide rule can deny the exemptions of project admins")
			}
			return inProject(g.GetRepositories())
		}))
}

func countPatterns[T admissionRule](rules []T) (n int) {
	for _, r := range rules {
		n += len(r.GetRepositories()) + len(r.GetTags())
	}
	return n
}

func (t *change) setProjectPolicy(c *metav1.SetProjectPolicy) (*metav1.Result, error) {
	project := c.GetProject()
	if err := CheckProjectPolicy(project, c.GetPolicy()); err != nil {
		return nil, err
	}
	old := t.projectPolicy(project)
	next, err := t.nextPolicy(old, c.GetPolicy(), c.GetRevision(), project+"/")
	if next == nil {
		return countResult(0, false), err
	}
	t.deleteProjectRules(project)
	t.put(nameKey(nil, rangeProjectPolicy, project), next) // an empty policy keeps its row, so that no revision is used twice
	if !isEmptyPolicy(next) {
		t.put(nameKey(nil, rangeProjectRules, project), rulesRow(project, next))
	}
	if len(next.GetSigners()) > 0 {
		t.putEmpty(nameKey(nil, rangeProjectSigners, project))
	}
	t.event(&metav1.Event{
		Action:     metav1.Action_ACTION_SET_VERDICT_POLICY,
		Repository: project + "/**",
		Subject:    describeChanges(old, next),
	})
	return countResult(1, false), nil
}

func (t *change) deleteProjectRules(project string) {
	t.delIfExists(nameKey(nil, rangeProjectRules, project))
	t.delIfExists(nameKey(nil, rangeProjectSigners, project))
}

// describeChanges returns the new revision and the entries that it changed. Earlier revisions are not stored, so the audit
// log is the only record.
func describeChanges(old, next *metav1.VerdictPolicy) string {
	changes := slices.Concat(
		changedEntries("signer", old.GetSigners(), next.GetSigners()),
		changedEntries("signature rule", old.GetRequirements(), next.GetRequirements()),
		changedEntries("vulnerability rule", old.GetGates(), next.GetGates()))
	if more := len(changes) - maxChangesListed; more > 0 {
		changes = append(changes[:maxChangesListed], fmt.Sprintf("and %d more", more))
	}
	return strings.TrimSuffix(fmt.Sprintf("%d: %s", next.GetRevision(), strings.Join(changes, ", ")), ": ")
}

// changedEntries compares two lists that are sorted by name.
func changedEntries[T interface {
	hasName
	proto.Message
}](kind string, old, next []T) (changes []string) {
	for _, entry := range old {
		if _, kept := slices.BinarySearchFunc(next, entry, compareNames); !kept {
			changes = append(changes, "deleted "+kind+" "+entry.GetName())
		}
	}
	for _, entry := range next {
		if i, existed := slices.BinarySearchFunc(old, entry, compareNames); !existed {
			changes = append(changes, "added "+kind+" "+entry.GetName())
		} else if !proto.Equal(old[i], entry) {
			changes = append(changes, "changed "+kind+" "+entry.GetName())
		}
	}
	return changes
}

// dropProjectPolicy deletes the policy and the exemptions of a project that is being deleted, and the revocations that its
// admins made.
func (t *txn) dropProjectPolicy(project string) {
	t.deleteProjectRules(project)
	t.delIfExists(nameKey(nil, rangeProjectPolicy, project))
	t.delIfExists(exemptionKey(nil, project))
	own := func(r *metav1.Revocation) bool { return policyProject(r.GetAuthority()) == project }
	for _, r := range t.allRevocations(math.MaxInt) {
		if own(r) {
			t.putRevocations(r.GetWhat(), r.GetId(), slices.DeleteFunc(t.revocations(r.GetWhat(), r.GetId()), own))
		}
	}
}

// hasProjectPolicy reports whether a project has signers, rules, exemptions or revocations, or a registry-wide signer or
// rule names it.
func (r *rows) hasProjectPolicy(project string) bool {
	var patterns []string
	for _, revocation := range r.allRevocations(math.MaxInt) {
		patterns = append(patterns, revocation.GetRepositories())
	}
	registry := lookup[metav1.VerdictPolicy](r, prefixKey(nil, rangeVerdictPolicy))
	for _, s := range registry.GetSigners() {
		patterns = append(patterns, s.GetRepositories()...)
	}
	for _, rule := range registry.GetRequirements() {
		patterns = append(patterns, rule.GetRepositories()...)
	}
	for _, rule := range registry.GetGates() {
		patterns = append(patterns, rule.GetRepositories()...)
	}
	return r.has(nameKey(nil, rangeProjectRules, project)) || r.has(exemptionKey(nil, project)) ||
		slices.ContainsFunc(patterns, func(pattern string) bool { return ProjectOf(pattern) == project })
}
