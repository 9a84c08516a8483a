package policy

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The sections of a policy, as files and ApplyPolicy call them.
const (
	SectionGroups  = "groups"
	SectionRules   = "rules"
	SectionProtect = "protect"
	SectionRobots  = "robots"
)

const (
	// MaxPolicy bounds an encoded policy, in bytes: some 8,000 rules with a robot each.
	MaxPolicy = 1 << 20
	// maxPatterns bounds each list of patterns or ranges: requests walk them.
	maxPatterns = 1000
	// Writes of the whole cluster wait while a change is applied, and an admin of one project can send one. So the factors of
	// its cost are bounded: the patterns by which somebody administers one project or a secret is limited, those of all
	// robots together, and those of the rules and of the protections of one project.
	maxGranting     = 10_000
	maxProtecting   = 1000
	maxAdministered = 200
	maxReach        = 500_000
)

var (
	// robotName has only what survives shells, URLs and Basic authentication.
	robotName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,127}$`)
	// text has no control character, by a list that no release of Unicode changes.
	text = regexp.MustCompile(`^[^\x00-\x1f\x7f-\x{9f}\x{fffd}]*$`)
)

// InvalidError is an entry of a policy that cannot stand.
type InvalidError struct {
	// Section and Name say which entry; Index is its place in the list that Check was given, else -1.
	Section, Name string
	Index         int
	Err           error
}

func (e *InvalidError) Error() string { return fmt.Sprintf("%s: %.80q: %v", e.Section, e.Name, e.Err) }

// Check answers the first fault of each entry that has one. What entries say of each other is judged by Rights.Apply.
func Check(p *metav1.Policy) []*InvalidError {
	return slices.Concat(
		checkSection(SectionGroups, p.GetGroups(), func(g *metav1.Group) error { return each("members", g.GetMembers(), CheckSubject) }),
		checkSection(SectionRules, p.GetRules(), checkRule),
		checkSection(SectionProtect, p.GetProtections(), checkProtection),
		checkSection(SectionRobots, p.GetRobots(), checkRobot))
}

func checkSection[T entry](section string, entries []T, check func(T) error) (faults []*InvalidError) {
	seen := map[string]bool{}
	for i, e := range entries {
		err := cmp.Or(checkName(e.GetName()), check(e))
		if err == nil && seen[e.GetName()] {
			err = errors.New("the name is used twice")
		}
		seen[e.GetName()] = true
		if err != nil {
			faults = append(faults, &InvalidError{section, e.GetName(), i, err})
		}
	}
	return faults
}

func checkRule(r *metav1.Rule) error {
	if r.GetName() == InitialName && !proto.Equal(r, Initial().GetRules()[0]) {
		return errors.New("the name is reserved for the rule that a new cluster starts with: choose another")
	}
	if len(r.GetWho()) == 0 || slices.Contains(r.GetWho(), Nobody) {
		return errors.New("who: the rule matches nobody; name somebody, or remove the rule")
	}
	err := cmp.Or(each("who", r.GetWho(), checkWho), checkGrant(r.GetRole(), r.GetRepositories()))
	switch {
	case err != nil:
		return err
	case slices.Contains(r.GetWho(), Anonymous) && RoleHas(r.GetRole(), Review):
		return fmt.Errorf("who: the role %s needs a login, so anonymous cannot have it", r.GetRole())
	case len(r.GetTags()) == 0:
		return nil
	case !RoleHas(r.GetRole(), Push) || RoleHas(r.GetRole(), Administer):
		return fmt.Errorf("tags: applies only to pushes and deletions by a developer or maintainer, not to the role %s", r.GetRole())
	}
	return patterns("tags", r.GetTags(), CheckTagPattern)
}

// CheckLimit refuses a role that does not exist, and patterns that are missing, too many or match nothing.
func CheckLimit(l *metav1.Limit) error {
	if n := len(l.GetRepositories()); n > maxAdministered {
		return fmt.Errorf("repositories: got %d, expected 1 to %d", n, maxAdministered)
	}
	return checkGrant(l.GetRole(), l.GetRepositories())
}

func checkGrant(role string, repositories []string) error {
	var names []string
	for _, r := range roles {
		names = append(names, r.Name)
	}
	if !slices.Contains(names, role) {
		return fmt.Errorf("role: got %.80q, expected one of %s", role, some(names))
	}
	return patterns("repositories", repositories, CheckPattern)
}

func checkProtection(p *metav1.Protection) error {
	if len(p.GetMove())+len(p.GetDelete()) == 0 {
		return errors.New("it protects nothing: expected move, delete or both")
	}
	exempt := func(field string, who []string) error {
		if slices.Equal(who, []string{Nobody}) {
			return nil
		}
		return each(field, who, checkWho)
	}
	var exceptions error
	if len(p.GetExceptTags()) > 0 {
		exceptions = patterns("except_tags", p.GetExceptTags(), CheckTagPattern)
	}
	return cmp.Or(patterns("repositories", p.GetRepositories(), CheckPattern), patterns("tags", p.GetTags(), CheckTagPattern), exceptions,
		exempt("move", p.GetMove()), exempt("delete", p.GetDelete()))
}

func checkRobot(r *metav1.Robot) error {
	if err := cmp.Or(CheckSubject(KindRobot+r.GetName()), CheckDescription(r.GetDescription()), checkTrusts(r.GetTrust())); err != nil || len(r.GetFrom()) == 0 {
		return err
	}
	return patterns("from", r.GetFrom(), func(s string) error {
		if p, err := parseRange(s); err != nil || p.Addr().Is4In6() {
			return fmt.Errorf("got %.80q, expected an address or a range such as 192.0.2.0/24", s)
		}
		return nil
	})
}

// CheckDescription refuses what is not one short line of text.
func CheckDescription(s string) error {
	if len(s) > maxName || !text.MatchString(s) {
		return fmt.Errorf("description: expected one line of at most %d bytes", maxName)
	}
	return nil
}

// CheckSubject refuses what is neither user:NAME nor robot:NAME.
func CheckSubject(subject string) error {
	if name, ok := strings.CutPrefix(subject, KindUser); ok && !strings.Contains(name, ":") {
		return checkName(name)
	}
	name, ok := strings.CutPrefix(subject, KindRobot)
	if !ok {
		return fmt.Errorf("got %.80q, expected user:NAME or robot:NAME", subject)
	}
	if !robotName.MatchString(name) || strings.Contains(name, "..") {
		return fmt.Errorf("robot %.80q: expected a name of up to 128 lowercase letters and digits, with . _ or - between them", name)
	}
	return nil
}

func checkWho(who string) error {
	switch name, isGroup := strings.CutPrefix(who, KindGroup); {
	case who == Everybody, who == Anonymous:
		return nil
	case strings.HasPrefix(who, KindLogin):
		return CheckSource(who[len(KindLogin):])
	case isGroup:
		return checkName(name)
	case strings.HasPrefix(who, KindUser), strings.HasPrefix(who, KindRobot):
		return CheckSubject(who)
	case who == Nobody:
		return errors.New("nobody cannot be combined with other subjects")
	}
	return fmt.Errorf("got %.80q, expected user:NAME, robot:NAME, group:NAME, everybody or anonymous", who)
}

func checkName(name string) error {
	if name == "" || len(name) > maxName || !text.MatchString(name) || strings.Trim(name, " \u00a0") != name {
		return fmt.Errorf("name: got %.80q, expected 1 to %d bytes without control characters or spaces around them", name, maxName)
	}
	return nil
}

func patterns(field string, list []string, check func(string) error) error {
	if len(list) == 0 || len(list) > maxPatterns {
		return fmt.Errorf("%s: got %d, expected 1 to %d", field, len(list), maxPatterns)
	}
	return each(field, list, check)
}

func each(field string, list []string, check func(string) error) error {
	for _, s := range list {
		if err := check(s); err != nil {
			return fmt.Errorf("%s: %w", field, err)
		}
	}
	return nil
}
