package anomaly

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// The names of the rules, as they appear in alerts and metrics.
const (
	ruleBreadth, ruleHours, ruleDecoy = "breadth", "hours", "decoy"
	ruleNetwork, ruleDormant          = "network", "dormant"
	ruleGap                           = "gap"
)

// RuleNames returns the names of all rules.
func RuleNames() []string {
	return []string{ruleBreadth, ruleDecoy, ruleDormant, ruleGap, ruleHours, ruleNetwork}
}

// Rules holds the thresholds of the detector. Package config defines their defaults. Lists of identities contain patterns
// that CheckIdentity accepts.
type Rules struct {
	// History is how much of the audit log is learned from before alerts begin.
	History time.Duration
	// Cooldown is the minimum time between two breadth, hours or decoy alerts of one identity.
	Cooldown time.Duration
	// Exempt lists the identities to which the rules breadth, hours and decoy do not apply.
	Exempt []string
	// Decoys lists the patterns of repositories that nothing should pull.
	Decoys []string
	// An identity may pull Minimum distinct repositories within an hour, or Factor times its peak if that is more.
	Minimum, Factor int64
	// HoursIdentities may pull fewer than HoursMinimum distinct repositories within an hour outside Hours, in the time zone Zone.
	// The rule is off if Hours is empty.
	Hours           []Hours
	Zone            *time.Location
	HoursMinimum    int64
	HoursIdentities []string
	// NetworkIdentities lists the identities whose secrets are checked for new networks, other than TrustedNetworks.
	NetworkIdentities []string
	TrustedNetworks   []netip.Prefix
	// Dormant is the time without pulls after which the use of a secret is reported. 0 turns the rule off.
	Dormant time.Duration
}

var identityKinds = []string{policy.KindUser, policy.KindRobot, policy.KindForeign, policy.KindScanner, "system:mirror:"}

func hasKind(name string) bool {
	return slices.ContainsFunc(identityKinds, func(kind string) bool { return strings.HasPrefix(name, kind) })
}

// CheckIdentity validates a pattern of identities. It requires the kind, so that a user cannot obtain the exemption of a robot
// with the same name.
func CheckIdentity(pattern string) error {
	if pattern == "*" || pattern == policy.Anonymous || (hasKind(pattern) && !strings.HasSuffix(pattern, ":")) {
		return nil
	}
	return errors.New("an identity with its kind, such as robot:trivy, robot:mirror-*, user:ann or anonymous")
}

// identityOf returns the identity for the user of an audit record. Users have no prefix until there are access rules.
func identityOf(user string) string {
	user = strings.ReplaceAll(user, "\x00", "*") // a key of the metadata store cannot contain NUL
	if user == policy.Anonymous || hasKind(user) {
		return user
	}
	return policy.KindUser + user
}

func matchesIdentity(patterns []string, identity string) bool {
	return policy.MatchesTag(patterns, identity)
}

// Hours is a daily time range on some days of the week.
type Hours struct {
	days [7]bool
	// from and to are minutes after midnight. If to is not after from, the range ends on the next day.
	from, to int
}

var errHours = errors.New("days and a time range, such as Mon-Fri 07:00-20:00 or Sat 22:00-02:00")

// ParseHours parses a range such as "Mon-Fri 07:00-20:00". Without days, it applies to every day. The error describes the
// expected value.
func ParseHours(text string) (h Hours, err error) {
	fields := strings.Fields(strings.NewReplacer(" - ", "-", " – ", "-", "–", "-").Replace(strings.ToLower(text)))
	if len(fields) == 1 {
		fields = []string{"sun-sat", fields[0]}
	}
	if len(fields) != 2 {
		return h, errHours
	}
	firstName, lastName, isRange := strings.Cut(fields[0], "-")
	if !isRange {
		lastName = firstName
	}
	from, to, _ := strings.Cut(fields[1], "-")
	first, last := weekday(firstName), weekday(lastName)
	h.from, h.to = minuteOfDay(from), minuteOfDay(to)
	if min(first, last, h.from, h.to) < 0 || h.from == h.to {
		return h, errHours
	}
	for d := first; !h.days[last]; d = (d + 1) % 7 {
		h.days[d] = true
	}
	return h, nil
}

// weekday returns the number of a day's name or abbreviation, or -1.
func weekday(name string) int {
	for d := range 7 {
		if len(name) >= 3 && strings.HasPrefix(strings.ToLower(time.Weekday(d).String()), name) {
			return d
		}
	}
	return -1
}

// minuteOfDay returns the minutes after midnight of a time such as 7:30, or -1.
func minuteOfDay(text string) int {
	if text == "24:00" {
		return 24 * 60
	}
	t, err := time.Parse("15:04", text)
	if err != nil {
		return -1
	}
	return t.Hour()*60 + t.Minute()
}

func (h Hours) contains(t time.Time) bool {
	today, minute := t.Weekday(), t.Hour()*60+t.Minute()
	if h.from < h.to {
		return h.days[today] && h.from <= minute && minute < h.to
	}
	return (h.days[today] && minute >= h.from) || (h.days[(today+6)%7] && minute < h.to)
}

// ParseAllHours parses a list of ranges with ParseHours.
func ParseAllHours(texts []string) (all []Hours, err error) {
	for _, text := range texts {
		h, err := ParseHours(text)
		if err != nil {
			return nil, fmt.Errorf("got %.80q, expected %w", text, err)
		}
		all = append(all, h)
	}
	return all, nil
}

func (r *Rules) outsideHours(identity string, at time.Time) bool {
	return len(r.Hours) > 0 && matchesIdentity(r.HoursIdentities, identity) &&
		!slices.ContainsFunc(r.Hours, func(h Hours) bool { return h.contains(at.In(r.Zone)) })
}
