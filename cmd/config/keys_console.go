package config

import "net/netip"

// ConsoleConfig is section console.
type ConsoleConfig struct {
	Enabled bool
	Allow   []string
}

// Ranges are those from which the console is served; none: from everywhere.
func (c ConsoleConfig) Ranges() ([]netip.Prefix, error) { return prefixes("console.allow", c.Allow) }

// console tells who has narrowed the operators' API that admins have a wider way in.
func (e *examination) console() {
	if e.Console.Enabled && len(e.Console.Allow) == 0 && len(e.Admin.Allow) > 0 {
		e.tell("console.enabled", "admin.allow does not apply to the console, so an admin can create robot accounts and delete repositories from any address: "+
			"set console.allow to restrict it")
	}
}
