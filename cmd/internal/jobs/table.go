package jobs

// kind describes the job of one name.
type kind struct {
	description string
	// advice applies to the problems that have none of their own.
	advice string
	flags  flags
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
	collection:     {"Collects the health of jobs from other nodes", checkMembers, storage},
	"address-book": {"Removes former members from the address book", readLog, 0},
	"clock":        {"Advances the cluster time while there are no writes", readLog, 0},
	"pause":        {"Records the log position, and reports an outdated cluster", "see `pontoon cluster resume --help`", storage},
	"reload": {"Reloads changed secrets and credentials",
		"restore or correct the file; `pontoon config check` validates it", warns},
	"settings":         {"Compares the settings in use with the node's files, and a standby's with the primary site", checkSettings, warns},
	"shared-settings":  {"Compares the settings of the nodes", checkSettings, warns},
	"expiry":           {"Deletes expired locks, uploads and events", readLog, 0},
	"upgrade":          {"Finalizes upgrades", checkMembers, 0},
	"upgrade-check":    {"Checks what finalizing an upgrade would revoke, deny or reassign", readLog, warns},
	"voters":           {"Promotes and removes voters", checkMembers, 0},
	"log-compaction":   {"Keeps the Raft log within its size limit", checkDisk, 0},
	"disk-space":       {"Measures free disk space, and keeps a reserve", checkDisk, warns},
	"state-comparison": {"Compares the metadata with that of the voters, and repairs it", checkMembers, 0},

	// Stored data.
	"imported-layers":  {"Verifies and migrates layers that were imported in place", checkImports, storage},
	"backup":           {"Backs up the metadata", "check the backup location and the backup key, then run `pontoon backup save`", storage},
	"region-backups":   {"Copies missing backups and audit records between regions", checkStore, storage},
	"backup-directory": {"Checks that the nodes share the backup directory", "mount the same volume on every node", storage},
	"backup-key":       {"Checks that the node's key decrypts the backups", "check backup.encryption.identityfile", storage},
	"gc":               {"Deletes unreferenced layers", "see `pontoon gc status`, fix the cause, and run `pontoon gc run`", warns},
	"gc-seal":          {"Records ended writes, so that their orphans can be deleted", "see `pontoon status`", warns},
	"imported-stores":  {"Checks the imported stores", checkImports, storage},
	"layer-cache":      {"Maintains the node's layer cache", "check the permissions and free space of the cache directory", warns},
	"region-fill":      {"Fills, refills and removes regional stores", checkRegionStores, storage},
	"region-stores":    {"Checks the regional stores, and copies layers to the node's region", checkRegionStores, storage},
	"region-copies":    {"Checks that layers reach every region", "see `pontoon region list`", storage},
	"rename":           {"Renames and moves repositories", readLog, warns},
	"replica":          {"Copies layers and backups to the replica", checkReplica, storage},
	"replica-watch":    {"Checks the replica, and detects a failover", checkReplica, storage},
	"retention":        {"Applies retention rules", "see `pontoon retention show` and `pontoon retention history`", warns},
	"rollback-check":   {"Checks that the stores are not ahead of the cluster", checkStore, storage},
	"scrub":            {"Verifies and repairs all layers", "see `pontoon storage status`", storage | warns},
	"second-store":     {"Checks that the store in the replica section responds", checkStore, storage},
	"store":            {"Checks that the store in the storage section responds", checkStore, storage},
	"store-identity":   {"Checks that the primary store has the cluster's layers", checkStore, storage},
	"store-owner":      {"Checks the store's ownership marker", "see `pontoon gc status`", storage | warns},
	"store-roles":      {"Follows swaps of the primary store and the replica", "see `pontoon storage status`", storage},
	"trash":            {"Expires trash entries, pins and freezes", readLog, warns},
	"verification":     {"Tests that the backups can be restored", "fix the cause, then run `pontoon storage verify`", storage},

	// A standby.
	"standby":        {"Follows the primary site", "check that the store is mounted or reachable; see `pontoon standby status`", storage},
	"standby-join":   {"Joins the node's own cluster if that is running", readLog, 0},
	"standby-layers": {"Checks that the replica has the layers", "see `pontoon standby status`", storage},

	// Security.
	"acme":           {"Renews the ACME certificate", "check that the CA can reach the registry, then run `pontoon certificate renew`", 0},
	"anomaly":        {"Raises alerts on unusual pulls", "check the audit log with `pontoon audit verify`", warns},
	"audit":          {"Writes and archives the audit log", "check the node's disk and the store; `pontoon doctor` tests both", 0},
	"certificates":   {"Loads and checks certificates", "renew or replace the certificate", 0},
	"credential-use": {"Records when credentials were last used", readLog, warns},
	"signatures":     {"Verifies signatures", checkStore + "; failed images are retried within 5 minutes", warns},
	"issuers":        {"Fetches the keys of token issuers", "check that the node can reach the issuer", 0},
	"ldap":           {"Checks the LDAP servers", checkLDAP, warns},
	"ldap-recheck":   {"Updates the groups of LDAP users", checkLDAP, warns},
	"packages":       {"Indexes the packages in SBOMs", checkDisk, warns},
	"local-users":    {"Re-encrypts the credentials of local users", checkMembers, warns},
	"scans":          {"Scans images for vulnerabilities", "check the scanner; see `pontoon policy status`", warns},

	// Other systems.
	"agent-tracker":  {"Receives the reports of agents", "see `pontoon agent list`", warns},
	"agents":         {"Maintains the list of agents", "see `pontoon agent list`", warns},
	"proxy-fetch":    {"Fills pull-through caches", checkCaches, warns},
	"jira":           {"Updates Jira issues", "check Jira and the settings under jira", warns},
	"mirrors":        {"Replicates images to and from other registries", "see `pontoon replication list`", warns},
	"preheat":        {"Applies preheat rules", "see `pontoon agent list`", warns},
	"proxy-eviction": {"Evicts images from pull-through caches", checkCaches, warns},
	"pull-events":    {"Delivers pull events to webhooks", checkHooks, warns},
	"remotes":        {"Maintains the credentials of other registries", "see `pontoon remote list`", warns},
	"traces":         {"Exports OpenTelemetry spans", "check the collector and OTEL_EXPORTER_OTLP_ENDPOINT", warns},
	"webhooks":       {"Delivers events to webhooks", checkHooks, warns},

	// Statistics.
	"compliance":        {"Computes compliance statistics", readLog, warns},
	"local-pull-counts": {"Records pulls through the admin socket", readLog, warns},
	"pull-counts":       {"Records pull counts", readLog, warns},
	"security-overview": {"Summarizes scan results for the security overview", readLog, warns},
	"usage":             {"Records each project's daily storage usage", readLog, warns},
}
