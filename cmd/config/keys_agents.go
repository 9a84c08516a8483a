package config

import (
	"cmp"
	"regexp"
	"strconv"

	"github.com/pontoon-registry/pontoon/cmd/internal/selector"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const preheatRulesPath = "agents.rules"

// AgentsConfig holds the agents section, which configures peer-to-peer distribution.
type AgentsConfig struct {
	Enabled bool
	// Enroll lists the subjects whose logins may enroll agents.
	Enroll []string
	// MinSize is the size in bytes from which layers are redirected to agents.
	MinSize int64
	// Preheat lists the subjects that may preheat hosts, in addition to registry admins.
	Preheat []string
	Rules   []PreheatRule
}

// PreheatRule is an entry of agents.rules.
type PreheatRule struct {
	Repositories, Tags []string
	// Hosts is a host selector.
	Hosts string
}

func agentsKeys(c *AgentsConfig) []key {
	return []key{
		{path: "agents.enabled", into: flag{&c.Enabled}, def: "false",
			doc: "Accepts agents, and redirects the pulls of hosts that have one."},
		{
			path: "agents.enroll",
			into: list{&c.Enroll, checkEnrollingSubject},
			doc: "Accounts that agents may log in with, as robot:NAME, or as system:serviceaccount:NAMESPACE:NAME if the nodes run " +
				"in the same Kubernetes cluster. They need no role. Not needed if the registry has no logins.",
		},
		{path: "agents.minsize", into: byteSize{&c.MinSize, 1, 1 << 50}, def: "4MiB",
			doc: "Size from which a layer is pulled through the host's agent. Nodes serve smaller layers themselves."},
		{path: "agents.preheat", into: list{&c.Preheat, checkSubject},
			doc: "Accounts that may preheat the images that they can pull, as robot:NAME or user:NAME. Registry admins always may."},
		{path: preheatRulesPath, into: &sections{noun: "rules", blank: func(s string) []key { return new(PreheatRule).keys(s) }},
			doc: "Rules that preheat hosts whenever a matching tag is pushed, promoted or replicated. The leader's rules apply."},
	}
}

func (r *PreheatRule) keys(section string) []key {
	expect := func(check func(string) error, want string) func(string) string {
		return func(s string) string {
			if check(s) != nil {
				return want
			}
			return ""
		}
	}
	checkSelector := func(s string) error {
		_, err := selector.Parse(s)
		return err
	}
	return keysBelow(section, []key{
		{
			path: "repositories",
			into: list{&r.Repositories, expect(policy.CheckPattern, "a repository or a pattern, such as shop/app or shop/**")},
			doc:  "Repositories or patterns, such as shop/**. Required.",
		},
		{
			path: "tags",
			into: list{&r.Tags, expect(policy.CheckTagPattern, "a tag or a pattern, such as v*")},
			doc:  "Tags or patterns, such as v*. Required.",
		},
		{path: "hosts", into: text{&r.Hosts, expect(checkSelector, "a host selector, such as name=gpu-*,zone=a|b")},
			doc: "Selector of the hosts to preheat, as in `pontoon preheat --hosts`. The default is all hosts."},
	})
}

func (c *AgentsConfig) readRules(p *parser) {
	all := p.sectionsAt(preheatRulesPath)
	for i, n := range cmp.Or(all.node, scalar("")).Content {
		rule, section := PreheatRule{}, join(preheatRulesPath, strconv.Itoa(i))
		item := p.entry(section, rule.keys(section), Resolve(n))
		if len(rule.Repositories) == 0 || len(rule.Tags) == 0 {
			item.problem(section, "needs repositories and tags, as in `repositories: [shop/app]` and `tags: [\"v*\"]`")
		}
		all.merge(p, section, item)
		c.Rules = append(c.Rules, rule)
	}
}

var serviceAccountSubject = regexp.MustCompile(`^system:serviceaccount:[a-z0-9-]+:[a-z0-9.-]+$`)

// IsServiceAccount reports whether an entry of agents.enroll names a Kubernetes service account.
func IsServiceAccount(subject string) bool { return serviceAccountSubject.MatchString(subject) }

func checkEnrollingSubject(s string) string {
	if policy.CheckSubject(s) != nil && !IsServiceAccount(s) {
		return "robot:NAME, user:NAME or system:serviceaccount:NAMESPACE:NAME"
	}
	return ""
}

func checkSubject(s string) string {
	if policy.CheckSubject(s) != nil {
		return "robot:NAME or user:NAME"
	}
	return ""
}

func (c *Config) checkAgents(p *parser) {
	c.Agents.readRules(p)
	if c.Agents.Enabled && c.Auth.Login() && len(c.Agents.Enroll) == 0 {
		p.problem("agents.enroll", "is empty, so no agent could log in: list the agents' robot, as in [\"robot:agent\"]")
	}
}
