package config

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/anomaly"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// AnomalyConfig holds the anomaly section, which configures alerts on unusual pulls.
type AnomalyConfig struct {
	Enabled  bool
	Interval time.Duration
	// rules lacks the fields that ForAnomaly parses from hours, zone and trusted.
	rules          anomaly.Rules
	hours, trusted []string
	zone           string
}

func anomalyKeys(c *AnomalyConfig) []key {
	r := &c.rules
	return []key{
		{path: "anomaly.enabled", into: flag{&c.Enabled}, def: "false",
			doc: "Raises alerts on unusual pulls, computed from the audit log. Use the same anomaly settings on all nodes."},
		{
			path: "anomaly.interval",
			into: duration{&c.Interval, time.Second, time.Hour},
			def:  "1m",
			doc:  "How often new pulls are evaluated.",
		},
		{
			path: "anomaly.history",
			into: duration{&r.History, time.Hour, 400 * day},
			def:  "90d",
			doc: "How much of the audit log is read to learn the usual pulls, " +
				"when alerts are first enabled and by `pontoon anomaly test`.",
		},
		{path: "anomaly.cooldown", into: duration{&r.Cooldown, time.Hour, 30 * day}, def: "12h",
			doc: "Time for which a breadth, hours or decoy alert is not repeated for the same identity."},
		{path: "anomaly.exempt", into: list{&r.Exempt, identityPattern},
			doc: "Identities that read everything, such as robot:trivy or robot:mirror-*. The rules breadth, hours and decoy ignore them."},
		{
			path: "anomaly.decoys",
			into: list{&r.Decoys, decoyPattern},
			doc:  "Repositories or patterns that nothing should pull. A pull raises an alert.",
		},
		{path: "anomaly.breadth.minimum", into: number{&r.Minimum, 1, 10_000}, def: "30",
			doc: "Number of distinct repositories that any identity, including a new one, may pull within an hour without an alert."},
		{path: "anomaly.breadth.factor", into: number{&r.Factor, 1, 1000}, def: "3",
			doc: "An identity may also pull this many times its hourly peak of the previous 28 days."},
		{path: "anomaly.hours.allowed", into: list{&c.hours, hoursRange},
			doc: "Times at which pulls are expected, such as Mon-Fri 07:00-20:00. Default: all times."},
		{
			path: "anomaly.hours.timezone",
			into: text{&c.zone, zoneName},
			def:  "UTC",
			doc:  "Time zone of anomaly.hours.allowed, such as Europe/Berlin.",
		},
		{path: "anomaly.hours.minimum", into: number{&r.HoursMinimum, 1, 10_000}, def: "5",
			doc: "Number of distinct repositories, pulled within an hour outside the allowed hours, that raises an alert."},
		{
			path: "anomaly.hours.identities",
			into: list{&r.HoursIdentities, identityPattern},
			def:  "user:*",
			doc:  "Identities to which anomaly.hours.allowed applies.",
		},
		{path: "anomaly.network.identities", into: list{&r.NetworkIdentities, identityPattern}, def: "robot:*",
			doc: "Identities whose secrets raise an alert when they pull from a new network. [] turns the rule off."},
		{path: "anomaly.network.trusted", into: list{&c.trusted, prefix}, doc: "IP ranges that never count as a new network."},
		{path: "anomaly.dormant", into: duration{&r.Dormant, 0, 365 * day}, def: "60d",
			doc: "Time without pulls after which a pull with a secret raises an alert. 0 turns the rule off."},
	}
}

func identityPattern(s string) string {
	if err := anomaly.CheckIdentity(s); err != nil {
		return err.Error()
	}
	return ""
}

func decoyPattern(s string) string {
	if policy.CheckPattern(s) != nil {
		return "a repository without a tag, such as prod/signing-keys, or a pattern such as decoys/**"
	}
	return ""
}

func hoursRange(s string) string {
	if _, err := anomaly.ParseHours(s); err != nil {
		return err.Error()
	}
	return ""
}

// zoneName rejects Local, which can differ between nodes.
func zoneName(s string) string {
	if _, err := time.LoadLocation(s); err != nil || s == "Local" {
		return "a time zone such as UTC or Europe/Berlin"
	}
	return ""
}

func (c *Config) checkAnomaly(p *parser) {
	if c.Anomaly.Enabled && c.Audit.Pulls == "none" {
		p.problem("anomaly.enabled", "alerts are computed from the recorded pulls: set audit.pulls to manifests")
	}
	// The saved time of a secret's last pull can be up to a day old.
	if d := c.Anomaly.rules.Dormant; d != 0 && d < 2*day {
		p.problem("anomaly.dormant", "got %s, expected at least 2d, or 0 to turn the rule off", shortDuration(d))
	}
}

// ForAnomaly returns the configuration of package anomaly. The caller adds the metadata store, the audit log and the logger.
func (c *Config) ForAnomaly() (cfg anomaly.Config, err error) {
	a := c.Anomaly
	cfg = anomaly.Config{Enabled: a.Enabled, Interval: a.Interval, Rules: a.rules}
	if cfg.Rules.Zone, err = time.LoadLocation(a.zone); err != nil {
		return cfg, fmt.Errorf("anomaly.hours.timezone: %w", err)
	}
	if cfg.Rules.Hours, err = anomaly.ParseAllHours(a.hours); err != nil {
		return cfg, fmt.Errorf("anomaly.hours.allowed: %w", err)
	}
	for _, text := range a.trusted {
		network, _ := netip.ParsePrefix(text) // validated: a range or an address
		if address, err := netip.ParseAddr(text); err == nil {
			network = netip.PrefixFrom(address.Unmap(), address.Unmap().BitLen())
		}
		cfg.Rules.TrustedNetworks = append(cfg.Rules.TrustedNetworks, network)
	}
	return cfg, nil
}
