package config

import "github.com/pontoon-registry/pontoon/api/oci"

// pullsMarker is a file that exists in the data directory while the node has served pulls that are not yet in the Raft
// log.
const pullsMarker = "pulls-pending"

// PullsConfig holds the pulls section, which selects the pulls that count for retention.
type PullsConfig struct {
	// Ignore lists the clients whose pulls do not count; see oci.Config.PullsIgnore.
	Ignore []string
}

func pullsKeys(c *Config) []key {
	return []key{
		{
			path: "pulls.ignore",
			into: list{&c.Pulls.Ignore, func(s string) string {
				if oci.CheckIgnored(s) != nil {
					return "scanners, user:NAME, robot:NAME, or a user agent pattern such as agent:trivy*"
				}
				return ""
			}},
			def: oci.Scanners,
			doc: "Clients whose pulls do not count as use in retention rules, such as robot:mirror, user:ann or `agent:trivy*`. " +
				"The entry scanners matches well-known scanners and regsync.",
		},
	}
}
