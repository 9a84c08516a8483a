package oci

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// Scanners is the Config.PullsIgnore entry for well-known programs that read every image but run none.
const Scanners = "scanners"

// scannerAgents returns the User-Agent patterns for Scanners. It excludes pull-through caches, and libraries and tools
// that deployments also use, because images pulled by those are run.
func scannerAgents() []string {
	return []string{"trivy*", "grype*", "syft*", "clair/*", "claircore/*", "regclient/regsync*", "regclient/regbot*", "pontoon-import"}
}

// ignoreList matches the clients whose pulls are not recorded.
type ignoreList struct {
	subjects []string
	// agents holds lowercase patterns. prefixes holds the part of each before its first "*".
	agents, prefixes []string
}

// CheckIgnored returns an error if entry is not valid in Config.PullsIgnore.
func CheckIgnored(entry string) error { return new(ignoreList).add(entry) }

func (i *ignoreList) add(entry string) error {
	switch pattern, isAgent := strings.CutPrefix(entry, "agent:"); {
	case entry == Scanners:
		i.addAgents(scannerAgents()...)
	case isAgent && strings.Trim(pattern, "*") != "" && pattern == strings.TrimSpace(pattern): // agent:* would make every image look unused
		i.addAgents(strings.ToLower(pattern))
	case policy.CheckSubject(entry) == nil && !strings.Contains(entry, "*"):
		i.subjects = append(i.subjects, entry)
	default:
		return fmt.Errorf("got %q, expected %s, user:NAME, robot:NAME or agent:PATTERN", clip(entry), Scanners)
	}
	return nil
}

func (i *ignoreList) addAgents(patterns ...string) {
	for _, pattern := range patterns {
		prefix, _, _ := strings.Cut(pattern, "*")
		i.agents, i.prefixes = append(i.agents, pattern), append(i.prefixes, prefix)
	}
}

// has reports whether the client is ignored. It runs on every pull, so it compares prefixes first to avoid a lowercase
// copy.
func (i *ignoreList) has(subject, agent string) bool {
	hasPrefix := func(s string) bool { return len(agent) >= len(s) && strings.EqualFold(agent[:len(s)], s) }
	return slices.Contains(i.subjects, subject) ||
		(slices.ContainsFunc(i.prefixes, hasPrefix) && policy.MatchesTag(i.agents, strings.ToLower(agent)))
}
