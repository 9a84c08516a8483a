package config

import "time"

// StandbyConfig holds the standby section.
type StandbyConfig struct {
	Enabled bool
	MaxAge  time.Duration
}

func standbyKeys(c *StandbyConfig) []key {
	return []key{
		{path: "standby.enabled", into: flag{&c.Enabled}, def: "false",
			doc: "Runs a node with an empty data directory as a read-only standby. The section storage must name the replica of the primary site."},
		// The minimum is twice the interval of the replica's heartbeat.
		{path: "standby.maxage", into: duration{&c.MaxAge, time.Minute, 365 * day}, def: "1h",
			doc: "How far a standby may be behind the primary site and still serve pulls. It limits how long a revoked login can work there. " +
				"Set a value below six minutes at the primary site too."},
	}
}

func (c *Config) checkStandby(p *parser) {
	if c.Standby.Enabled && c.Storage.Driver == "filesystem" && !p.named("storage.filesystem.rootdirectory") {
		p.problem("standby.enabled", "needs the replica of the primary site as its storage: set storage.s3, storage.azure, storage.gcs or storage.filesystem.rootdirectory")
	}
}
