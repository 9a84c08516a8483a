package oci

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Scanners is the entry of Config.PullsIgnore that stands for well-known programs which read every image and run none.
const Scanners = "scanners"

// scanners has no pull-through cache, and no library or tool that deployments use too: somebody runs what those pull.
func scanners() []string {
	return []string{"trivy*", "grype*", "syft*", "clair/*", "claircore/*", "regclient/regsync*", "regclient/regbot*", "pontoon-import"}
}

// ignored are those whose pulls do not count.
type ignored struct {
	subjects []string
	// agents are patterns in lower case, and beginnings what each has before its first *.
	agents, beginnings []string
}

// CheckIgnored refuses what cannot be an entry of Config.PullsIgnore.
func CheckIgnored(entry string) error { return new(ignored).add(entry) }

func (i *ignored) add(entry string) error {
	switch pattern, isAgent := strings.CutPrefix(entry, "agent:"); {
	case entry == Scanners:
		i.addAgents(scanners()...)
	case isAgent && strings.Trim(pattern, "*") != "" && pattern == strings.TrimSpace(pattern): // with agent:* all would look unused
		i.addAgents(strings.ToLower(pattern))
	case policy.CheckSubject(entry) == nil && !strings.Contains(entry, "*"):
		i.subjects = append(i.subjects, entry)
	default:
		return fmt.Errorf("got %q, expected %s, user:NAME, robot:NAME or agent:PATTERN", clip(entry), Scanners)
	}
	return nil
}

func (i *ignored) addAgents(patterns ...string) {
	for _, pattern := range patterns {
		beginning, _, _ := strings.Cut(pattern, "*")
		i.agents, i.beginnings = append(i.agents, pattern), append(i.beginnings, beginning)
	}
}

// has is asked at every pull: most agents are told apart by their beginning, without a copy in lower case.
func (i *ignored) has(subject, agent string) bool {
	begins := func(s string) bool { return len(agent) >= len(s) && strings.EqualFold(agent[:len(s)], s) }
	return slices.Contains(i.subjects, subject) ||
		slices.ContainsFunc(i.beginnings, begins) && policy.MatchesTag(i.agents, strings.ToLower(agent))
}
