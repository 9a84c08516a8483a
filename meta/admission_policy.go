package meta

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Limits of the registry-wide admission policy, and of each project's. Each tag move and pull goes through the rules of both.
const (
	maxSigners, maxAdmissionRules, maxRulePatterns = 64, 200, 50
	maxVerdictPolicy                               = 1 << 20
	maxGraceDays                                   = 366
)

// VerdictPolicy returns the registry-wide admission policy, or nil if none was set. It reads no row.
func (v *View) VerdictPolicy() *metav1.VerdictPolicy { return v.verdicts }

// SignerID returns the ID of a signer in verification results: a hash of everything that determines whether a signature
// is theirs. For a signer named PROJECT/NAME it includes the project, so no other policy shares its results.
func SignerID(s *metav1.Signer) []byte {
	// Marshal fails only for invalid UTF-8, which no command can carry.
	content, _ := encoding.Marshal(&metav1.Signer{Name: policyProject(s.GetName()), Kind: s.GetKind()})
	sum := sha256.Sum256(content)
	return sum[:]
}

// PolicyError identifies an invalid entry of an admission policy.
type PolicyError struct {
	// Section is "signers", "require" or "gates".
	Section, Name string
	Err           error
}

func (e *PolicyError) Error() string { return fmt.Sprintf("%s: %.80q: %v", e.Section, e.Name, e.Err) }

// Unwrap returns the error as an *Error of KIND_INVALID.
func (e *PolicyError) Unwrap() error {
	return invalid(metav1.Noun_NOUN_VERDICT, "%s: %.80q: %w", e.Section, e.Name, field.InObject(e.Name, e.Err))
}

// CheckVerdictPolicy validates the syntax and limits of an admission policy, but not its keys or certificates. The error
// is a *PolicyError, or KIND_TOO_LARGE.
func CheckVerdictPolicy(p *metav1.VerdictPolicy) error {
	if len(p.GetSigners()) > maxSigners ||
		max(len(p.GetRequirements()), len(p.GetGates())) > maxAdmissionRules || proto.Size(p) > maxVerdictPolicy {
		return tooLarge(metav1.Noun_NOUN_VERDICT,
			"policy: got %d signers, %d signature policies, %d vulnerability policies and %d bytes; at most %d, %d, %d and %d are accepted",
			len(p.GetSigners()), len(p.GetRequirements()), len(p.GetGates()), proto.Size(p),
			maxSigners, maxAdmissionRules, maxAdmissionRules, maxVerdictPolicy)
	}
	return cmp.Or(
		checkSection("signers", p.GetSigners(), checkSigner),
		checkSection("require", p.GetRequirements(), func(r *metav1.Requirement) error { return checkRequirement(p, r) }),
		checkSection("gates", p.GetGates(), checkGate))
}

type hasName interface{ GetName() string }

func compareNames[T hasName](a, b T) int { return strings.Compare(a.GetName(), b.GetName()) }

func checkSection[T hasName](section string, entries []T, check func(T) error) error {
	seen := map[string]bool{}
	for _, entry := range entries {
		name, err := entry.GetName(), check(entry)
		if seen[name] {
			err = errors.New("the name is used twice")
		}
		if err := cmp.Or(checkEntryName(name), err); err != nil {
			return &PolicyError{section, name, err}
		}
		seen[name] = true
	}
	return nil
}

func checkEntryName(name string) error {
	if len(name) > maxName || !isComponent(name) {
		return field.Prefixf("name", "", "expected a name of lower-case letters and digits, with . _ or - between them")
	}
	return nil
}

func checkPatterns(key string, patterns []string, least int, check func(string) error) error {
	if n := len(patterns); n < least || n > maxRulePatterns {
		return field.Errorf(key, "got %d patterns, expected %d to %d", n, least, maxRulePatterns)
	}
	for _, pattern := range patterns {
		if err := check(pattern); err != nil {
			return field.Errorf(key, "%w", err)
		}
	}
	return nil
}

func checkSigner(s *metav1.Signer) error {
	if s.GetKind() == nil {
		return errors.New("expected a key, a certificate, a keyless identity or a trust policy of notation")
	}
	return cmp.Or(
		checkPatterns("repositories", s.GetRepositories(), 0, policy.CheckPattern),
		checkPatterns("except", s.GetExcept(), 0, policy.CheckPattern),
	)
}

// admissionRule is a signature policy (*metav1.Requirement) or a vulnerability policy (*metav1.Gate).
type admissionRule interface {
	GetName() string
	GetRepositories() []string
	GetTags() []string
	GetRefusePulls() bool
}

func checkAdmissionRule(r admissionRule) error {
	return cmp.Or(
		checkPatterns("repositories", r.GetRepositories(), 1, policy.CheckPattern),
		checkPatterns("tags", r.GetTags(), 0, policy.CheckTagPattern),
	)
}

func checkRequirement(p *metav1.VerdictPolicy, r *metav1.Requirement) error {
	if n := len(r.GetSigners()); n == 0 || n > maxSigners {
		return field.Errorf("signers", "got %d, expected 1 to %d", n, maxSigners)
	}
	for _, name := range r.GetSigners() {
		if signerNamed(p, name) == nil {
			return field.Errorf("signers", "the policy has no signer named %.80q", name)
		}
	}
	return checkAdmissionRule(r)
}

func signerNamed(p *metav1.VerdictPolicy, name string) *metav1.Signer {
	if i := slices.IndexFunc(p.GetSigners(), func(s *metav1.Signer) bool { return s.GetName() == name }); i >= 0 {
		return p.GetSigners()[i]
	}
	return nil
}

func signerWithID(p *metav1.VerdictPolicy, id []byte) *metav1.Signer {
	if i := slices.IndexFunc(p.GetSigners(), func(s *metav1.Signer) bool { return bytes.Equal(s.GetId(), id) }); i >= 0 {
		return p.GetSigners()[i]
	}
	return nil
}

func checkGate(g *metav1.Gate) error {
	switch {
	case g.GetSeverity() <= metav1.Severity_SEVERITY_UNSPECIFIED || g.GetSeverity() > metav1.Severity_SEVERITY_CRITICAL:
		return field.Errorf("severity", "expected the lowest severity that the rule blocks: negligible, low, medium, high or critical")
	case g.GetGraceDays() > maxGraceDays:
		return field.Prefixf("grace_days", "grace: ", "got %d days, at most %d are accepted", g.GetGraceDays(), maxGraceDays)
	}
	return checkAdmissionRule(g)
}

func (t *change) setVerdictPolicy(c *metav1.SetVerdictPolicy) (*metav1.Result, error) {
	if err := CheckVerdictPolicy(c.GetPolicy()); err != nil {
		return nil, err
	}
	next, err := t.nextPolicy(t.verdicts, c.GetPolicy(), c.GetRevision(), "")
	if next == nil {
		return countResult(0, false), err
	}
	t.put(prefixKey(nil, rangeVerdictPolicy), next)
	t.verdicts = next
	t.event(&metav1.Event{Action: metav1.Action_ACTION_SET_VERDICT_POLICY, Subject: fmt.Sprint(next.GetRevision())})
	return countResult(1, false), nil
}

// nextPolicy returns the row that replaces old, or nil if nothing changes or revision is not that of old. qualifier is
// "PROJECT/" for the policy of a project.
func (t *change) nextPolicy(old, given *metav1.VerdictPolicy, revision uint64, qualifier string) (*metav1.VerdictPolicy, error) {
	if revision != old.GetRevision() {
		return nil, conflict(metav1.Noun_NOUN_VERDICT,
			"policy: has changed from revision %d to %d: preview the changes again", revision, old.GetRevision())
	}
	next := &metav1.VerdictPolicy{}
	proto.Merge(next, given)
	slices.SortFunc(next.GetSigners(), compareNames)
	slices.SortFunc(next.GetRequirements(), compareNames)
	slices.SortFunc(next.GetGates(), compareNames)
	for _, s := range next.GetSigners() {
		s.Id = SignerID(&metav1.Signer{Name: qualifier + s.GetName(), Kind: s.GetKind()})
	}
	next.Revision, next.Applied = old.GetRevision(), old.GetApplied()
	if proto.Equal(next, cmp.Or(old, &metav1.VerdictPolicy{})) {
		return nil, nil
	}
	next.Revision, next.Applied = old.GetRevision()+1, t.stamp()
	t.noteRevocation(narrowsPulls(old, next))
	return next, nil
}
