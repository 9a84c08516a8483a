package policy

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/field"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The names of a policy's sections, as used in policy files and in ApplyPolicy.
const (
	SectionGroups  = "groups"
	SectionRules   = "rules"
	SectionProtect = "protect"
	SectionRobots  = "robots"
)

const (
	// MaxPolicy is the maximum size of an encoded policy in bytes. It allows about 8,000 rules with one robot each.
	MaxPolicy = 1 << 20
	// maxPatterns limits each list of patterns or address ranges, because requests scan these lists.
	maxPatterns = 1000
	// Applying a change blocks all writes in the cluster, and any project admin can submit one, so its cost is limited.
	// These are the limits on the number of patterns: in one project's rules, in one project's protections, in one
	// admin's grants for a project or one secret's limit, and for all robots together.
	maxRulePatterns       = 10_000
	maxProtectionPatterns = 1000
	maxAdministered       = 200
	maxReach              = 500_000
)

var (
	// robotName allows only characters that are safe in shells, URLs and Basic authentication.
	robotName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,127}$`)
	// printableText rejects control characters. It uses explicit ranges so that it does not depend on the Unicode
	// version.
	printableText = regexp.MustCompile(`^[^\x00-\x1f\x7f-\x{9f}\x{fffd}]*$`)
)

// InvalidError describes an invalid entry of a policy.
type InvalidError struct {
	// Section and Name identify the entry. Index is its position in the list that was passed to Check, or -1.
	Section, Name string
	Index         int
	Err           error
}

func (e *InvalidError) Error() string { return fmt.Sprintf("%s: %.80q: %v", e.Section, e.Name, e.Err) }

// Unwrap returns Err with the entry's name as a detail (see package field).
func (e *InvalidError) Unwrap() error { return field.InObject(e.Name, e.Err) }

// Check validates each entry on its own and returns the first error of every invalid entry. Rights.Apply validates
// references between entries.
func Check(p *metav1.Policy) []*InvalidError {
	return slices.Concat(
		checkSection(SectionGroups, p.GetGroups(), func(g *metav1.Group) error {
			return checkEach("members", g.GetMembers(), checkPolicySubject)
		}),
		checkSection(SectionRules, p.GetRules(), checkRule),
		checkSection(SectionProtect, p.GetProtections(), checkProtection),
		checkSection(SectionRobots, p.GetRobots(), checkRobot))
}

func checkSection[T entry](section string, entries []T, check func(T) error) (errs []*InvalidError) {
	seen := map[string]bool{}
	for i, e := range entries {
		err := cmp.Or(checkName(e.GetName()), check(e))
		if err == nil && seen[e.GetName()] {
			err = errors.New("the name is used twice")
		}
		seen[e.GetName()] = true
		if err != nil {
			errs = append(errs, &InvalidError{section, e.GetName(), i, err})
		}
	}
	return errs
}

func checkRule(r *metav1.Rule) error {
	if r.GetName() == InitialName && !proto.Equal(r, Initial().GetRules()[0]) {
		return errors.New("the name is reserved for the rule that a new cluster starts with: choose another")
	}
	if len(r.GetWho()) == 0 || slices.Contains(r.GetWho(), Nobody) {
		return field.Errorf("who", "the rule matches nobody; name somebody, or remove the rule")
	}
	err := cmp.Or(checkEach("who", r.GetWho(), checkPrincipal), checkGrant(r.GetRole(), r.GetRepositories()))
	switch {
	case err != nil:
		return err
	case slices.Contains(r.GetWho(), Anonymous) && RoleHas(r.GetRole(), Review):
		return field.Errorf("who", "the role %s needs a login, so anonymous cannot have it", r.GetRole())
	case len(r.GetTags()) == 0:
		return nil
	case !RoleHas(r.GetRole(), Push) || RoleHas(r.GetRole(), Administer):
		return field.Errorf("tags", "applies only to pushes and deletions by a developer or maintainer, not to the role %s", r.GetRole())
	}
	return checkPatternList("tags", r.GetTags(), CheckTagPattern)
}

// CheckLimit validates the limit of a secret. It rejects an unknown role, an empty or overlong pattern list, and invalid
// patterns.
func CheckLimit(l *metav1.Limit) error {
	if n := len(l.GetRepositories()); n > maxAdministered {
		return field.Errorf("repositories", "got %d, expected 1 to %d", n, maxAdministered)
	}
	return checkGrant(l.GetRole(), l.GetRepositories())
}

func checkGrant(role string, repositories []string) error {
	var names []string
	for _, r := range roles {
		names = append(names, r.Name)
	}
	if !slices.Contains(names, role) {
		return field.Errorf("role", "got %.80q, expected one of %s", role, joinFirst(names))
	}
	return checkPatternList("repositories", repositories, CheckPattern)
}

func checkProtection(p *metav1.Protection) error { return checkProtectionWith(p, checkPrincipal) }

func checkProtectionWith(p *metav1.Protection, checkPrincipal func(string) error) error {
	if len(p.GetMove())+len(p.GetDelete()) == 0 {
		return errors.New("it protects nothing: expected move, delete or both")
	}
	checkExempt := func(key string, principals []string) error {
		if slices.Equal(principals, []string{Nobody}) {
			return nil
		}
		return checkEach(key, principals, checkPrincipal)
	}
	var exceptionsErr error
	if len(p.GetExceptTags()) > 0 {
		exceptionsErr = checkPatternList("except_tags", p.GetExceptTags(), CheckTagPattern)
	}
	return cmp.Or(
		checkPatternList("repositories", p.GetRepositories(), CheckPattern),
		checkPatternList("tags", p.GetTags(), CheckTagPattern),
		exceptionsErr,
		checkExempt("move", p.GetMove()),
		checkExempt("delete", p.GetDelete()),
	)
}

func checkRobot(r *metav1.Robot) error {
	err := cmp.Or(checkPolicySubject(KindRobot+r.GetName()), CheckDescription(r.GetDescription()), checkTrusts(r.GetTrust()))
	if err != nil || len(r.GetFrom()) == 0 {
		return err
	}
	return checkPatternList("from", r.GetFrom(), func(s string) error {
		if p, err := parseRange(s); err != nil || p.Addr().Is4In6() {
			return fmt.Errorf("got %.80q, expected an address or a range such as 192.0.2.0/24", s)
		}
		return nil
	})
}

// CheckDescription returns an error unless s is a single short line of text.
func CheckDescription(s string) error {
	if len(s) > maxName || !printableText.MatchString(s) {
		return field.Errorf("description", "expected one line of at most %d bytes", maxName)
	}
	return nil
}

// CheckSubject returns an error unless subject has the form user:NAME, robot:NAME or robot:PROJECT/NAME.
func CheckSubject(subject string) error {
	if name, ok := strings.CutPrefix(subject, KindUser); ok && !strings.Contains(name, ":") {
		return checkName(name)
	}
	name, ok := strings.CutPrefix(subject, KindRobot)
	if !ok {
		return fmt.Errorf("got %.80q, expected user:NAME or robot:NAME", subject)
	}
	if project, own, ok := ProjectRobot(subject); ok && CheckProjectName(project) == nil && len(subject) <= maxName {
		name = own
	}
	if !robotName.MatchString(name) || strings.Contains(name, "..") {
		return fmt.Errorf("robot %.80q: expected a name of up to 128 lowercase letters and digits, with . _ or - between them", name)
	}
	return nil
}

// checkPolicySubject is like CheckSubject, but rejects the robots of projects, which the policy cannot refer to.
func checkPolicySubject(subject string) error {
	err := CheckSubject(subject)
	if _, _, ok := ProjectRobot(subject); ok && err == nil {
		return fmt.Errorf("%s is the robot of a project: give it a role with `pontoon project member add`", subject)
	}
	return err
}

func checkPrincipal(principal string) error {
	switch name, isGroup := strings.CutPrefix(principal, KindGroup); {
	case principal == Everybody, principal == Anonymous:
		return nil
	case strings.HasPrefix(principal, KindLogin):
		return CheckSource(principal[len(KindLogin):])
	case isGroup:
		return checkName(name)
	case strings.HasPrefix(principal, KindUser), strings.HasPrefix(principal, KindRobot):
		return checkPolicySubject(principal)
	case principal == Nobody:
		return errors.New("nobody cannot be combined with other subjects")
	}
	return fmt.Errorf("got %.80q, expected user:NAME, robot:NAME, group:NAME, everybody or anonymous", principal)
}

func checkName(name string) error {
	if name == "" || len(name) > maxName || !printableText.MatchString(name) || strings.Trim(name, " \u00a0") != name {
		return field.Errorf("name", "got %.80q, expected 1 to %d bytes without control characters or spaces around them", name, maxName)
	}
	return nil
}

func checkPatternList(key string, list []string, check func(string) error) error {
	if len(list) == 0 || len(list) > maxPatterns {
		return field.Errorf(key, "got %d, expected 1 to %d", len(list), maxPatterns)
	}
	return checkEach(key, list, check)
}

func checkEach(key string, list []string, check func(string) error) error {
	for _, s := range list {
		if err := check(s); err != nil {
			return field.Errorf(key, "%w", err)
		}
	}
	return nil
}
