package config

import "net/netip"

// ConsoleConfig is section console.
type ConsoleConfig struct {
	Enabled bool
	Allow   []string
}

// Ranges are those from which the console is served; none: from everywhere.
func (c ConsoleConfig) Ranges() ([]netip.Prefix, error) { return prefixes("console.allow", c.Allow) }
