package jobs

// kind describes the job of one name.
type kind struct {
	description string
	// advice applies to the problems that have none of their own.
	advice string
	flags  flags
	// restored and outdated say what the job does while the cluster is paused: after a restore or recovery, and as an outdated cluster.
	restored, outdated pauseRule
}

type flags uint8

const (
	// storage marks the jobs that `pontoon storage status` shows.
	storage flags = 1 << iota
	// warns marks the jobs whose problems are warnings in `pontoon doctor`.
	warns
)

// collection is the name under which a node reports that it cannot list the jobs of another node.
const collection = "job-health"

const (
	readLog      = "fix any other reported problem first; if this one remains, read the node's log and restart the node"
	checkDisk    = "check the permissions and free space of the data directory"
	checkStore   = "check that the store is mounted or reachable, and has free space; `pontoon doctor` tests it"
	checkReplica = "check that the replica is mounted or reachable, and has free space; see `pontoon storage status`"
	checkHooks   = "check the receiver; see `pontoon webhook list`"
	checkCaches  = "check the upstream registry; see `pontoon cache list`"
	checkImports = "check that the imported store is mounted or reachable; see `pontoon import status`"
	checkLDAP    = "check the LDAP server and the settings under auth.ldap"
	checkMembers = "check that all nodes run and can reach each other; see `pontoon cluster members`"

	checkSettings     = "correct the files, and restart the nodes one at a time; `pontoon config check` validates a file"
	checkRegionStores = "check that this node can reach every region's store; see `pontoon region list`"
)

// table has a row for every job. A test compares it with the jobs that the server starts.
var table = map[string]kind{
	// The cluster.
	collection:     {"Collects the health of jobs from other nodes", checkMembers, storage, runs, runs},
	"address-book": {"Removes former members from the address book", readLog, 0, runs, runs},
	"clock":        {"Advances the cluster time while there are no writes", readLog, 0, runs, runs},
	"pause": {"Records the log position, and reports an outdated cluster",
		"see `pontoon cluster resume --help`", storage, partly, partly},
	"reload": {"Reloads changed secrets and credentials",
		"restore or correct the file; `pontoon config check` validates it", warns, runs, runs},
	"settings": {"Compares the settings in use with the node's files, and a standby's with the primary site",
		checkSettings, warns, runs, runs},
	"shared-settings":  {"Compares the settings of the nodes", checkSettings, warns, runs, waits},
	"expiry":           {"Deletes expired locks, uploads and events", readLog, 0, runs, runs},
	"upgrade":          {"Finalizes upgrades", checkMembers, 0, runs, runs},
	"upgrade-check":    {"Checks what finalizing an upgrade would revoke, deny or reassign", readLog, warns, runs, runs},
	"voters":           {"Promotes and removes voters", checkMembers, 0, runs, runs},
	"log-compaction":   {"Keeps the Raft log within its size limit", checkDisk, 0, runs, runs},
	"disk-space":       {"Measures free disk space, and keeps a reserve", checkDisk, warns, runs, runs},
	"state-comparison": {"Compares the metadata with that of the voters, and repairs it", checkMembers, 0, runs, runs},

	// Stored data.
	"imported-layers": {"Verifies and migrates layers that were imported in place", checkImports, storage, runs, waits},
	"backup": {"Backs up the metadata",
		"check the backup location and the backup key, then run `pontoon backup save`", storage, runs, waitsToBackUp},
	"region-backups": {"Copies missing backups and audit records between regions", checkStore, storage, runs, waitsToCopyBackups},
	"backup-directory": {
		"Checks that the nodes share the backup location", "use the same backup settings and volume on every node", storage, runs, runs,
	},
	"backup-key": {"Checks that the node's key decrypts the backups", "check backup.encryption.identityfile", storage, runs, runs},
	"gc": {"Deletes unreferenced layers",
		"see `pontoon gc status`, fix the cause, and run `pontoon gc run`", warns, runs, waitsToClean},
	"gc-seal":         {"Records ended writes, so that their orphans can be deleted", "see `pontoon status`", warns, runs, runs},
	"imported-stores": {"Checks the imported stores", checkImports, storage, runs, runs},
	"layer-cache": {"Maintains the node's layer cache",
		"check the permissions and free space of the cache directory", warns, runs, runs},
	"region-fill":    {"Fills, refills and removes regional stores", checkRegionStores, storage, runs, waits},
	"region-stores":  {"Checks the regional stores, and copies layers to the node's region", checkRegionStores, storage, runs, runs},
	"region-copies":  {"Checks that layers reach every region", "see `pontoon region list`", storage, runs, waits},
	"rename":         {"Renames and moves repositories", readLog, warns, runs, waits},
	"replica":        {"Copies layers and backups to the replica", checkReplica, storage, partly, waitsToReplicate},
	"replica-watch":  {"Checks the replica, and detects a failover", checkReplica, storage, runs, runs},
	"retention":      {"Applies retention rules", "see `pontoon retention show` and `pontoon retention history`", warns, partly, waits},
	"rollback-check": {"Checks that the stores are not ahead of the cluster", checkStore, storage, runs, runs},
	"scrub":          {"Verifies and repairs all layers", "see `pontoon storage status`", storage | warns, partly, waitsToClean},
	"second-store":   {"Checks that the store in the replica section responds", checkStore, storage, runs, runs},
	"store":          {"Checks that the store in the storage section responds", checkStore, storage, runs, runs},
	"store-identity": {"Checks that the primary store has the cluster's layers", checkStore, storage, runs, runs},
	"store-owner":    {"Checks the store's ownership marker", "see `pontoon gc status`", storage | warns, runs, runs},
	"store-roles":    {"Follows swaps of the primary store and the replica", "see `pontoon storage status`", storage, runs, runs},
	"trash":          {"Expires trash entries, pins and freezes", readLog, warns, runs, waits},
	"verification": {"Tests that the backups can be restored",
		"fix the cause, then run `pontoon storage verify`", storage, partly, partly},

	// A standby.
	"standby": {"Follows the primary site",
		"check that the store is mounted or reachable; see `pontoon standby status`", storage, runs, runs},
	"standby-join":   {"Joins the node's own cluster if that is running", readLog, 0, runs, runs},
	"standby-layers": {"Checks that the replica has the layers", "see `pontoon standby status`", storage, runs, runs},

	// Security.
	"acme": {"Renews the ACME certificate",
		"check that the CA can reach the registry, then run `pontoon certificate renew`", 0, runs, runs},
	"anomaly": {"Raises alerts on unusual pulls", "check the audit log with `pontoon audit verify`", warns, runs, runs},
	"audit": {"Writes and archives the audit log",
		"check the node's disk and the store; `pontoon doctor` tests both", 0, partly, partly},
	"certificates":   {"Loads and checks certificates", "renew or replace the certificate", 0, runs, runs},
	"credential-use": {"Records when credentials were last used", readLog, warns, runs, runs},
	"signatures":     {"Verifies signatures", checkStore + "; failed images are retried within 5 minutes", warns, runs, runs},
	"issuers":        {"Fetches the keys of token issuers", "correct the named file, or check the connection to the issuer", 0, runs, runs},
	"ldap":           {"Checks the LDAP servers", checkLDAP, warns, runs, runs},
	"ldap-recheck":   {"Updates the groups of LDAP users", checkLDAP, warns, runs, runs},
	"sso-logins":     {"Warns before the replication rules and webhooks of inactive SSO users stop", readLog, warns, runs, runs},
	"packages":       {"Indexes the packages in SBOMs", checkDisk, warns, runs, runs},
	"local-users":    {"Re-encrypts the credentials of local users", checkMembers, warns, runs, waits},
	"scans":          {"Scans images for vulnerabilities", "check the scanner; see `pontoon policy status`", warns, waits, waits},

	// Other systems.
	"agent-tracker":  {"Receives the reports of agents", "see `pontoon agent list`", warns, runs, runs},
	"agents":         {"Maintains the list of agents", "see `pontoon agent list`", warns, runs, runs},
	"proxy-fetch":    {"Fills pull-through caches", checkCaches, warns, runs, runs},
	"jira":           {"Updates Jira issues", "check Jira and the settings under jira", warns, waits, waits},
	"mirrors":        {"Replicates images to and from other registries", "see `pontoon replication list`", warns, partly, waits},
	"preheat":        {"Applies preheat rules", "see `pontoon agent list`", warns, waits, waits},
	"proxy-eviction": {"Evicts images from pull-through caches", checkCaches, warns, partly, waits},
	"pull-events":    {"Delivers pull events to webhooks", checkHooks, warns, partly, partly},
	"remotes":        {"Maintains the credentials of other registries", "see `pontoon remote list`", warns, runs, waits},
	"traces":         {"Exports OpenTelemetry spans", "check the collector and OTEL_EXPORTER_OTLP_ENDPOINT", warns, runs, runs},
	"webhooks":       {"Delivers events to webhooks", checkHooks, warns, partly, waits},

	// Statistics.
	"compliance":        {"Computes compliance statistics", readLog, warns, runs, runs},
	"local-pull-counts": {"Records pulls through the admin socket", readLog, warns, runs, runs},
	"pull-counts":       {"Records pull counts", readLog, warns, runs, runs},
	"security-overview": {"Summarizes scan results for the security overview", readLog, warns, runs, runs},
	"usage":             {"Records each project's daily storage usage", readLog, warns, runs, runs},
}
