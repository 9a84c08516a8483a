package harness

import (
	"fmt"
	"regexp"
	"time"
)

// ShortTrashConfig configures a GC grace period of 2s, and a trash period of 3s for the project "brief" only.
const ShortTrashConfig = "gc:\n  unsafeshort: true\n  grace: 2s\n  delay: 1s\n  schedule: never\ntrash:\n  patterns: [\"brief/**=3s\"]\n"

// NoBackupsConfig configures fast garbage collection without trash or backups.
const NoBackupsConfig = "gc:\n  unsafeshort: true\n  grace: 5s\n  delay: 3s\n  orphans: 5s\ntrash:\n  keep: 0\nbackup:\n  enabled: false\n"

// ShortTokensConfig sets the token lifetime to one minute.
const ShortTokensConfig = "access:\n  tokenlifetime: 1m\n"

// LoopbackEgressConfig allows remotes and webhooks on 127.0.0.1.
const LoopbackEgressConfig = "egress: {allow: [127.0.0.1/32]}\n"

// LoopbackProxyConfig allows remotes on 127.0.0.1, and lets the cache use test volumes, which have less free space than it
// leaves by default.
const LoopbackProxyConfig = "egress: {allow: [127.0.0.1]}\ncache: {minfree: 0}\n"

// DeleteDevTagsRules are retention rules that delete the dev-* tags of the project "team".
const DeleteDevTagsRules = "rules:\n  - {name: builds, repositories: team/**, tags: dev-*, delete: now}\n"

// GCConfig holds the settings of a test of garbage collection.
type GCConfig struct {
	Duration, Grace, Delay time.Duration
	TrashKeep              time.Duration // trash.keep
	BackupYAML             []string      // lines of the section "backup:"
}

// YAML returns the gc, trash and backup sections of a node's configuration.
func (g GCConfig) YAML() string {
	yaml := fmt.Sprintf("gc:\n  unsafeshort: true\n  grace: %v\n  delay: %v\n  uploads: 10s\n  orphans: 5s\n  schedule: never\ntrash:\n  keep: %v\nbackup:\n",
		g.Grace, g.Delay, g.TrashKeep)
	for _, line := range g.BackupYAML {
		yaml += line + "\n"
	}
	return yaml
}

// DeletedKeysPattern matches the numbers of deleted keys in the JSON report of a GC cycle, where 64-bit numbers are
// strings.
var DeletedKeysPattern = regexp.MustCompile(`"(?:deletedKeys|orphanKeys)":\s*"?(\d+)`)

// Repositories for tests of access control.
const (
	OtherRepo  = "other/app"  // not accessible to the team
	PublicRepo = "public/app" // everybody may list and pull
	TeamRepo   = "team/app"   // belongs to the team
)

// TeamRules are access rules that let everybody pull from public/**, and let ann, ben and two robots push to team/** and
// public/**.
const TeamRules = `
robots:
  - {name: ci}
  - {name: fenced, from: [` + ListedIP + `/32, 127.0.0.1/32]}
rules:
  - {name: public, who: [anonymous], role: viewer, repositories: [public/**]}
  - {name: team, who: ["user:ann", "user:ben", "robot:ci", "robot:fenced"], role: developer, repositories: [team/**, public/**]}
`
