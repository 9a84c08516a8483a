package config

import (
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
)

// StandbyConfig holds the standby section.
type StandbyConfig struct {
	Enabled           bool
	MaxAge            time.Duration
	IgnoreRevocations bool
}

func standbyKeys(c *StandbyConfig) []key {
	return []key{
		{
			path: "standby.enabled",
			into: flag{&c.Enabled},
			def:  "false",
			doc: "Runs a node with an empty data directory as a read-only standby. " +
				"The section storage must name the replica of the primary site.",
		},
		// The minimum is twice the interval of the replica's heartbeat.
		{
			path: "standby.maxage",
			into: duration{&c.MaxAge, time.Minute, 365 * day},
			def:  "1h",
			doc: "How far a standby may be behind the primary site and still serve pulls. " +
				"It limits how long a revoked login can work there. " +
				"Set a value below six minutes at the primary site too. " +
				"It is also how long an outdated or replaced cluster keeps serving clients.",
		},
		{
			path: "standby.ignorerevocations",
			into: flag{&c.IgnoreRevocations},
			def:  "false",
			doc: "Lets a standby or an outdated cluster serve pulls although it is known to lack a revocation. " +
				"Revoked credentials then work there, so set it only during an outage.",
		},
	}
}

func (c *Config) checkStandby(p *parser) {
	if c.Standby.Enabled && c.Storage.Driver == "filesystem" && !p.named("storage.filesystem.rootdirectory") {
		p.problem("standby.enabled", "needs the replica of the primary site as its storage: "+
			"set storage.s3, storage.azure, storage.gcs or storage.filesystem.rootdirectory")
	}
}

// StartsAsStandby reports whether the node starts as a standby. After a failover, it has a state and is a cluster member.
func (c *Config) StartsAsStandby() bool {
	return c.Standby.Enabled && cluster.HasState(c.Cluster.DataDir) == nil
}

// unusedOnStandby lists the settings and sections that have no effect on a standby, with the consequence. A test in
// cmd/internal/server fails for a setting that is not listed and does not change a standby.
var unusedOnStandby = []struct {
	consequence string
	paths       []string
}{
	{"pulls from this node are not checked, and unusual pulls or decoys raise no alert", []string{"anomaly"}},
	{"pulls and logins on this node appear only in its access log", []string{"audit"}},
	{"pulls from this node are not counted and send no events", []string{"notifications", "pulls"}},
	{"this node has no console and no admin API", []string{"console", "admin", "access.sessionlifetime"}},
	{"this node serves every layer from the replica", []string{"cache", "agents", "stores", "regions"}},
	{"pull-through caches serve only their stored images, with the rules of the primary site", []string{"proxy", "egress"}},
	{"this node serves a certificate that the cluster's CA has issued", []string{acmePath}},
	{"this node is read-only", []string{
		"bootstrap", "projects", "validation", "trash", "storage.delete", "storage.maintenance.readonly",
	}},
	{"these jobs run at the primary site", []string{
		"gc", "scrub", "scan", "jira", "replica", "backup.enabled", "backup.schedule", "backup.log", "backup.keep", "backup.keepfor",
		"backup.directory", "backup.s3", "backup.azure", "backup.gcs", "backup.verify", backupRecipientsPath,
	}},
	{"standby nodes do not form a cluster", []string{
		"cluster.name", "cluster.id", "cluster.expect", "cluster.tls", "cluster.addr", "cluster.advertise", "cluster.gossip",
		"cluster.voters", "cluster.region", "cluster.dead", "cluster.upgrade", "cluster.log", "cluster.reads", "cluster.disk",
	}},
}

// StandbyNotices returns notices about the configured settings that have no effect while the node is a standby.
func (l *Loaded) StandbyNotices() (notices []string) {
	for _, group := range unusedOnStandby {
		set := slices.DeleteFunc(slices.Clone(group.paths), func(path string) bool { return !l.keys.named(path) })
		if len(set) > 0 {
			notices = append(notices, strings.Join(set, ", ")+": no effect on a standby until a failover: "+group.consequence)
		}
	}
	return notices
}
