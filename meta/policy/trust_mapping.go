package policy

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// These are the limits on trust mappings per robot, claims per mapping and patterns per claim.
	maxTrusts = 100
	maxClaims = 20
	maxValues = 100
	// maxValue is the maximum length of a claim pattern, in bytes.
	maxValue = 1024
)

// MatchesClaims reports whether, for every wanted claim, the token has a value that matches one of the claim's patterns.
// In a pattern, * matches any characters. It returns false if wanted is empty.
func MatchesClaims(wanted, claims map[string][]string) bool {
	for name, patterns := range wanted {
		if !slices.ContainsFunc(claims[name], func(value string) bool { return MatchesTag(patterns, value) }) {
			return false
		}
	}
	return len(wanted) > 0
}

// Trusted is a trust mapping, which maps ID tokens with certain claims to a robot. It must not be modified.
type Trusted struct {
	// Subject is the robot. ID is derived from the mapping's content and from Since, the policy revision that added it.
	// Changing a mapping therefore permanently invalidates the logins that used it.
	Subject, ID string
	Since       uint64
	Claims      map[string][]string
}

// ClaimsOf returns a mapping's patterns, by claim name.
func ClaimsOf(t *metav1.Trust) map[string][]string {
	claims := make(map[string][]string, len(t.GetClaims()))
	for _, c := range t.GetClaims() {
		claims[c.GetName()] = c.GetValues()
	}
	return claims
}

// canonicalTrust returns a string that is equal for mappings that differ only in order.
func canonicalTrust(t *metav1.Trust) string {
	claims, fields := ClaimsOf(t), []string{t.GetIssuer()}
	for _, name := range slices.Sorted(maps.Keys(claims)) {
		fields = append(fields, name, strings.Join(slices.Sorted(slices.Values(claims[name])), "\x01"))
	}
	return strings.Join(fields, "\x00")
}

func newTrusted(robot string, t *metav1.Trust) Trusted {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", robot, t.GetSince(), canonicalTrust(t)))
	return Trusted{KindRobot + robot, hex.EncodeToString(sum[:8]), t.GetSince(), ClaimsOf(t)}
}

// trustsWithRevision copies a robot's new mappings and sets Since. Unchanged mappings keep their revision.
func (e editor) trustsWithRevision(robot string, given []*metav1.Trust) (out []*metav1.Trust) {
	since := map[string]uint64{}
	for _, t := range e.rules.robots[robot].GetTrust() {
		since[canonicalTrust(t)] = t.GetSince()
	}
	for _, t := range given {
		out = append(out, &metav1.Trust{
			Issuer: t.GetIssuer(),
			Claims: t.GetClaims(),
			Since:  cmp.Or(since[canonicalTrust(t)], e.next.GetRevision()+1),
		})
	}
	return out
}

// Mappings returns all mappings for an issuer, ordered by robot. The caller must not modify them.
func (r *Rules) Mappings(issuer string) []Trusted { return r.byIssuer[issuer] }

// Mapped returns the mappings that match an ID token, ordered by robot.
func (r *Rules) Mapped(issuer string, claims map[string][]string) (out []Trusted) {
	for _, t := range r.byIssuer[issuer] {
		if MatchesClaims(t.Claims, claims) {
			out = append(out, t)
		}
	}
	return out
}

// Trust returns the mapping of an active robot with the given ID, or nil if there is none.
func (r *Rules) Trust(subject, id string) *metav1.Trust { return r.trusts[[2]string{subject, id}] }

func (r *Rules) compileTrusts() {
	r.byIssuer, r.trusts = map[string][]Trusted{}, map[[2]string]*metav1.Trust{}
	for _, robot := range r.policy.GetRobots() {
		for _, t := range robot.GetTrust() {
			if mapping := newTrusted(robot.GetName(), t); !robot.GetRetired() {
				r.byIssuer[t.GetIssuer()] = append(r.byIssuer[t.GetIssuer()], mapping)
				r.trusts[[2]string{mapping.Subject, mapping.ID}] = t
			}
		}
	}
}

// CheckSource returns an error if name is not a valid name for an issuer or another identity provider.
func CheckSource(name string) error {
	if !robotName.MatchString(name) {
		return fmt.Errorf("got %.80q, expected the name of an entry of auth.oidc: lowercase letters and digits, with . _ or - between them",
			name)
	}
	return nil
}

func checkTrusts(trusts []*metav1.Trust) error {
	if len(trusts) > maxTrusts {
		return field.Errorf("trust", "got %d entries, at most %d are accepted", len(trusts), maxTrusts)
	}
	for _, t := range trusts {
		if err := CheckSource(t.GetIssuer()); err != nil {
			return field.Errorf("trust", "issuer: %w", err)
		}
		if n := len(t.GetClaims()); n == 0 || n > maxClaims || len(ClaimsOf(t)) < n {
			return field.Errorf("trust", "claims: got %d, expected 1 to %d that differ", n, maxClaims)
		}
		for _, c := range t.GetClaims() {
			if err := cmp.Or(checkName(c.GetName()), checkValues(c.GetValues())); err != nil {
				return field.Errorf("trust", "claim %.80q: %w", c.GetName(), err)
			}
		}
	}
	return nil
}

func checkValues(values []string) error {
	invalid := func(v string) bool { return v == "" || len(v) > maxValue || !printableText.MatchString(v) }
	if len(values) == 0 || len(values) > maxValues || slices.ContainsFunc(values, invalid) {
		return fmt.Errorf("expected 1 to %d values, each a line of 1 to %d bytes", maxValues, maxValue)
	}
	return nil
}

// NamesElsewhere reports whether a policy uses an external identity provider: it has a trust mapping, or refers to a
// login source other than the htpasswd file.
func NamesElsewhere(p *metav1.Policy) bool {
	hasExternal := func(principals []string) bool {
		return slices.ContainsFunc(principals, func(principal string) bool {
			return principal != Htpasswd && strings.HasPrefix(principal, KindLogin)
		})
	}
	return slices.ContainsFunc(p.GetRobots(), func(r *metav1.Robot) bool { return len(r.GetTrust()) > 0 }) ||
		slices.ContainsFunc(p.GetRules(), func(r *metav1.Rule) bool { return hasExternal(r.GetWho()) }) ||
		slices.ContainsFunc(p.GetProtections(), func(p *metav1.Protection) bool {
			return hasExternal(p.GetMove()) || hasExternal(p.GetDelete())
		})
}
