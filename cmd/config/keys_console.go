package config

import "net/netip"

// ConsoleConfig holds the console section.
type ConsoleConfig struct {
	Enabled bool
	Allow   []string
}

// Ranges returns the IP ranges that can reach the console. If there are none, every address can.
func (c ConsoleConfig) Ranges() ([]netip.Prefix, error) { return prefixes("console.allow", c.Allow) }

// checkConsole adds a notice if admin.allow restricts the admin API but the console is open to every address.
func (v *validator) checkConsole() {
	if v.Console.Enabled && len(v.Console.Allow) == 0 && len(v.Admin.Allow) > 0 {
		v.notice("console.enabled",
			"admin.allow does not apply to the console, so an admin can create robot accounts and delete repositories from any address: "+
				"set console.allow to restrict it")
	}
}
