package config

import (
	"strings"
	"time"
)

// ReplicaConfig holds the replica section: a second store that holds a copy of the layers and backups.
type ReplicaConfig struct {
	// Storage holds the driver and the driver's section. Its Driver is empty if no replica is configured.
	Storage StorageConfig
	// Bandwidth limits copying, in bytes per second.
	Bandwidth        int64
	KeepFor          time.Duration
	MaxDeletePercent int64
}

// Configured reports whether the configuration has a replica.
func (c ReplicaConfig) Configured() bool { return c.Storage.Driver != "" }

// replicaKeys returns the keys of the replica section. The driver keys are those of the storage section.
func replicaKeys(c *ReplicaConfig) []key {
	keys := []key{
		{
			path: "replica",
			into: text{&c.Storage.Driver, driverName},
			doc: "Storage driver of the replica, a second store for layers and backups: filesystem, s3, azure or gcs. " +
				"Default: the driver whose section is configured, otherwise no replica.",
		},
		{path: "replica.bandwidth", into: rate{byteSize{&c.Bandwidth, 1 << 10, 1 << 40}}, def: "128MiB",
			doc: "Maximum rate at which layers are read to copy and verify them. Each layer is read twice."},
		{path: "replica.keepfor", into: duration{&c.KeepFor, time.Second, 3650 * day}, def: "720h",
			doc: "How long the replica keeps backups, and the deleted layers that they need."},
		{
			path: "replica.maxdelete",
			into: number{&c.MaxDeletePercent, 0, 100},
			def:  "25",
			doc: "Percentage of the layers, by number or size, " +
				"above which a deletion from the replica waits for `pontoon storage approve-deletions`.",
		},
	}
	for _, k := range driverKeys("replica", &c.Storage) {
		name := strings.TrimPrefix(k.path, "replica.")
		k.doc = "The same as storage." + name + ", for the replica."
		if name == "filesystem.rootdirectory" {
			k.doc = "Directory of the replica. Required for a filesystem replica."
		}
		if lastOf(name) == "memory" {
			k.def, k.doc = "32MiB", "Memory for the buffers of copies to the replica."
		}
		keys = append(keys, k)
	}
	return keys
}

func (c *Config) checkReplica(p *parser) {
	r := c.Replica.Storage
	switch {
	case !c.Replica.Configured():
		if p.named("replica") {
			p.problem("replica", "names no bucket or directory, so nothing would be copied: "+
				"set replica.s3, replica.azure, replica.gcs or replica.filesystem, or remove the section")
		}
		return
	case r.IsBucket():
		r.checkBucket(p, "replica", "copies")
	case r.Filesystem.RootDirectory == "":
		p.problem("replica.filesystem.rootdirectory", "is missing: set it to a directory on another disk or server than the storage")
		return
	case !c.Cluster.Alone() && !r.Filesystem.Shared:
		p.problem("replica", "a local directory (%s) cannot be the replica of a cluster: use replica.s3, replica.azure or replica.gcs, "+
			"or set replica.filesystem.shared: true if every node mounts the same directory", r.Filesystem.RootDirectory)
	}
	if !c.Backup.Enabled || !c.Backup.Log {
		p.problem("replica", "needs backups, because the layers cannot be used without the metadata: "+
			"remove `enabled: false` and `log: false` from the backup section")
	}
	if r.overlaps(c.Storage) {
		p.problem("replica", "is %s, which overlaps the storage, %s: choose another bucket or directory", r.Place(), c.Storage.Place())
	} else if c.Backup.OwnLocation() && r.overlaps(c.BackupLocation()) {
		p.problem("replica",
			"is %s, which overlaps the backup location, where backups are deleted sooner: choose another bucket or directory", r.Place())
	}
}
