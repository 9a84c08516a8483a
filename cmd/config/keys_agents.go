package config

import "github.com/pontoon-registry/pontoon/meta/policy"

// AgentsConfig holds the agents section, which configures peer-to-peer distribution.
type AgentsConfig struct {
	Enabled bool
	// Enroll lists the subjects whose logins may enroll agents.
	Enroll []string
	// MinSize is the size in bytes from which layers are redirected to agents.
	MinSize int64
}

func agentsKeys(c *AgentsConfig) []key {
	return []key{
		{path: "agents.enabled", into: flag{&c.Enabled}, def: "false",
			doc: "Accepts agents, and redirects the pulls of hosts that have one."},
		{path: "agents.enroll", into: list{&c.Enroll, checkSubject},
			doc: "Accounts that agents may log in with, as robot:NAME. They need no role. Not needed if the registry has no logins."},
		{path: "agents.minsize", into: byteSize{&c.MinSize, 1, 1 << 50}, def: "4MiB",
			doc: "Size from which a layer is pulled through the host's agent. Nodes serve smaller layers themselves."},
	}
}

func checkSubject(s string) string {
	if policy.CheckSubject(s) != nil {
		return "robot:NAME or user:NAME"
	}
	return ""
}

func (c *Config) checkAgents(p *parser) {
	if c.Agents.Enabled && c.Auth.Login() && len(c.Agents.Enroll) == 0 {
		p.problem("agents.enroll", "is empty, so no agent could log in: list the agents' robot, as in [\"robot:agent\"]")
	}
}
