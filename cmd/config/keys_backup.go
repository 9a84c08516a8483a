package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
)

// BackupConfig holds the backup section. Directory and S3 determine where backups are stored.
type BackupConfig struct {
	Enabled, Log bool
	Schedule     string
	Keep         int64
	KeepFor      time.Duration
	Directory    string
	S3           S3Config
	// ownBucket is true if any key of backup.s3 has a value of its own instead of the one from storage.s3.
	ownBucket bool
}

// OwnBucket reports whether backup.s3 overrides any setting of storage.s3, such as the bucket or the credentials.
func (b BackupConfig) OwnBucket() bool { return b.ownBucket }

func backupKeys(c *Config) []key {
	b := &c.Backup
	s3 := &b.S3
	inherited := " Default: the value in storage.s3."
	keys := []key{
		{path: "backup.enabled", into: flag{&b.Enabled},
			doc: "Takes automatic backups of the metadata. Default: true if storage.s3, backup.s3, backup.directory or a replica is set."},
		{path: "backup.schedule", into: text{&b.Schedule, backupSchedule}, def: backup.DefaultSchedule, blank: true,
			doc: "When full snapshots are taken: a cron expression with five fields, @daily, or @every and a duration."},
		{path: "backup.log", into: flag{&b.Log}, def: "true",
			doc: "Archives the Raft log every 2s. If false, losing the cluster loses all changes since the last full snapshot."},
		{path: "backup.keep", into: number{&b.Keep, 1, 1000}, def: "7",
			doc: "Number of full snapshots that are kept regardless of age. Layers that were deleted after the oldest snapshot stay in storage."},
		{path: "backup.keepfor", into: duration{&b.KeepFor, 0, 3650 * day}, def: "168h",
			doc: "How long every full snapshot is kept, regardless of their number. The layers of a snapshot that was saved to a file are kept equally long."},
		{path: "backup.directory", into: text{&b.Directory, nil},
			doc: "Directory for backups. Every node must mount it. Default: backups are stored with the layers."},

		{path: "backup.s3.bucket", into: text{&s3.Bucket, nil}, doc: "Separate bucket for backups." + inherited},
		{path: "backup.s3.region", into: text{&s3.Region, nil}, doc: "Region of the backup bucket." + inherited},
		{path: "backup.s3.regionendpoint", into: text{&s3.RegionEndpoint, nil},
			doc: "URL or host:port of the S3-compatible service for backups." + inherited},
		{path: "backup.s3.accesskey", into: text{&s3.AccessKey, nil}, secret: true, doc: "Access key ID for the backup bucket." + inherited},
		{path: "backup.s3.secretkey", into: text{&s3.SecretKey, nil}, secret: true, doc: "Secret access key for the backup bucket." + inherited},
		{path: "backup.s3.sessiontoken", into: text{&s3.SessionToken, nil}, secret: true, doc: "Session token for the backup bucket." + inherited},
		{path: "backup.s3.forcepathstyle", into: flag{&s3.ForcePathStyle}, doc: "Always puts the name of the backup bucket in the URL path." + inherited},
		{path: "backup.s3.rootdirectory", into: text{&s3.RootDirectory, nil}, doc: "Prefix of all object keys in the backup bucket." + inherited},
		{path: "backup.s3.secure", into: flag{&s3.Secure}, doc: "Uses TLS if the backup endpoint has no scheme." + inherited},
		{path: "backup.s3.skipverify", into: flag{&s3.SkipVerify},
			doc: "Skips verification of the backup endpoint's TLS certificate. Warning: this is insecure." + inherited},
		{path: "backup.s3.cafile", into: text{&s3.CAFile, nil}, file: fileCA, doc: "PEM file with the CA certificate of the backup endpoint." + inherited},
		{path: "backup.s3.proxy", into: text{&s3.Proxy, nil}, secret: true, doc: "URL of an HTTP proxy for requests to the backup bucket." + inherited},
		{path: "backup.s3.encrypt", into: flag{&s3.Encrypt}, doc: "Requests server-side encryption of backups." + inherited},
		{path: "backup.s3.keyid", into: text{&s3.KeyID, nil}, doc: "ID of the KMS key that encrypts backups." + inherited},
		{path: "backup.s3.storageclass", into: text{&s3.StorageClass, nil}, doc: "S3 storage class of backups." + inherited},
		{path: "backup.s3.checksums", into: text{&s3.Checksums, oneOf("supported", "required")},
			doc: "When to send checksum headers to the backup bucket: supported or required." + inherited},
	}
	for i, key := range keys { // "" overrides a value inherited from storage.s3
		keys[i].blank = key.blank || strings.HasPrefix(key.path, "backup.s3.") && key.path != "backup.s3.bucket"
	}
	return append(keys, backupEncryptionKeys(&c.BackupEncryption)...)
}

// backupSchedule validates backup.schedule.
func backupSchedule(s string) string {
	return checkSchedule(s, "five cron fields such as 30 3 * * *, @daily, or @every and a duration such as @every 12h")
}

// resolveBackup fills the unset keys of backup.s3 from storage.s3, and determines whether backups are enabled.
func (c *Config) resolveBackup(p *parser) {
	const section = "backup.s3."
	c.Backup.ownBucket = p.hasValues("backup.s3")
	for _, key := range p.keys {
		name, inSection := strings.CutPrefix(key.path, section)
		if !inSection || c.Backup.ownBucket && p.named(key.path) {
			continue
		}
		if err := key.into.set(scalar(fmt.Sprint(p.byPath["storage.s3."+name].into.plain()))); err != nil && p.byPath["storage.s3."+name].into.plain() != "" {
			p.problem(key.path, "%s", err)
		}
	}
	from, to := c.Storage.S3, &c.Backup.S3
	to.Memory, to.MaxCalls, to.MaxAttempts = 8<<20, from.MaxCalls, from.MaxAttempts // backups need no upload buffers
	to.CallTimeout, to.ReadTimeout = from.CallTimeout, from.ReadTimeout
	if !p.named("backup.enabled") {
		c.Backup.Enabled = c.Storage.Driver == "s3" || c.Backup.Directory != "" || c.Backup.ownBucket || c.Replica.Configured()
	}
	if c.Storage.Driver != "s3" && !c.Backup.ownBucket {
		c.Backup.S3 = S3Config{}
	}
}

func (c *Config) checkBackup(p *parser) {
	c.BackupEncryption.check(p)
	b := c.Backup
	if b.Directory != "" && b.ownBucket {
		p.problem("backup", "both directory and s3 are set, expected one")
		return
	}
	if !b.Enabled || b.S3 == (S3Config{}) || b.Directory != "" {
		return
	}
	if b.S3.Bucket == "" {
		p.problem("backup.s3.bucket", "is missing: set it to the bucket for backups")
		return
	}
	if b.ownBucket {
		for _, err := range flatten(b.S3.ForDriver().Validate()) {
			p.problem("backup.s3", "%s", strings.TrimPrefix(err.Error(), "s3: ")) // the driver defines the rules
		}
	}
}
