package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
)

// BackupConfig holds the backup section. Config.BackupLocation returns where backups are stored.
type BackupConfig struct {
	Enabled, Log bool
	Schedule     string
	Keep         int64
	KeepFor      time.Duration
	Directory    string
	S3           S3Config
	Azure        AzureConfig
	GCS          GCSConfig
	Verify       BackupVerifyConfig
	// ownBucket is true if any key of a driver's section has a value of its own instead of the one from storage.
	ownBucket bool
}

// BackupVerifyConfig holds the section backup.verify. Layers and Bytes limit the sample of each store.
type BackupVerifyConfig struct {
	Enabled       bool
	Interval      time.Duration
	Layers, Bytes int64
	// The operator confirms these properties, because they cannot be detected.
	SeparateDisks, SeparateSites, LifecycleChecked bool
}

// OwnBucket reports whether backup.s3, backup.azure or backup.gcs overrides a setting of storage, such as the bucket or the credentials.
func (b BackupConfig) OwnBucket() bool { return b.ownBucket }

// OwnLocation reports whether the backup section names a directory or a bucket.
func (b BackupConfig) OwnLocation() bool { return b.ownBucket || b.Directory != "" }

// Bucket returns the backup section's settings for a bucket driver.
func (b BackupConfig) Bucket(driver string) StorageConfig {
	return StorageConfig{Driver: driver, S3: b.S3, Azure: b.Azure, GCS: b.GCS}
}

// SetBucket makes s the backup location. If s is not a bucket, backups are stored in the directory of the layers.
func (b *BackupConfig) SetBucket(s StorageConfig) {
	b.Directory = ""
	b.S3, b.Azure, b.GCS = s.S3, s.Azure, s.GCS
	b.keepOnly(s.Driver)
}

// keepOnly clears the sections of the other drivers.
func (b *BackupConfig) keepOnly(driver string) {
	if driver != "s3" {
		b.S3 = S3Config{}
	}
	if driver != "azure" {
		b.Azure = AzureConfig{}
	}
	if driver != "gcs" {
		b.GCS = GCSConfig{}
	}
}

// BackupLocation returns the bucket or directory for backups, even if they are disabled.
func (c *Config) BackupLocation() StorageConfig {
	for _, driver := range bucketDrivers {
		if s := c.Backup.Bucket(driver); c.Backup.Directory == "" && *s.fields().name != "" {
			return s
		}
	}
	return StorageConfig{
		Driver:     "filesystem",
		Filesystem: FilesystemConfig{RootDirectory: cmp.Or(c.Backup.Directory, c.Storage.Filesystem.RootDirectory)},
	}
}

func backupKeys(c *Config) []key {
	b := &c.Backup
	s3 := &b.S3
	inherited := " Default: the value in storage.s3."
	keys := []key{
		{
			path: "backup.enabled",
			into: flag{&b.Enabled},
			doc: "Takes automatic backups of the metadata. " +
				"Default: true if the storage is an object store, or a backup location, a replica, regions or standby.enabled are set.",
		},
		{path: "backup.schedule", into: text{&b.Schedule, backupSchedule}, def: backup.DefaultSchedule, blank: true,
			doc: "When full backups are taken: a cron expression with five fields, @daily, or @every and a duration."},
		{path: "backup.log", into: flag{&b.Log}, def: "true",
			doc: "Archives the Raft log every 2s. If false, losing the cluster loses all changes since the last full backup."},
		{
			path: "backup.keep",
			into: number{&b.Keep, 1, 1000},
			def:  "7",
			doc: "Number of full backups that are kept regardless of age. " +
				"Layers that were deleted after the oldest backup stay in storage.",
		},
		{
			path: "backup.keepfor",
			into: duration{&b.KeepFor, 0, 3650 * day},
			def:  "168h",
			doc: "How long every full backup is kept, regardless of their number. " +
				"The layers of a backup that was saved to a file are kept equally long.",
		},
		{path: "backup.directory", into: text{&b.Directory, nil},
			doc: "Directory for backups. Every node must mount it. Default: backups are stored with the layers."},

		{
			path: "backup.verify.enabled",
			into: flag{&b.Verify.Enabled},
			def:  "true",
			doc: "Regularly restores the latest backup of each location into a scratch state, " +
				"and reads a sample of the layers in each store.",
		},
		{path: "backup.verify.interval", into: duration{&b.Verify.Interval, time.Second, 365 * day}, def: "24h",
			doc: "Time between two verifications. After twice this time, `pontoon status` no longer relies on a result."},
		{path: "backup.verify.layers", into: number{&b.Verify.Layers, 2, 100_000}, def: "256",
			doc: "Number of layers that a verification checks in each store. Up to half of them are recent."},
		{
			path: "backup.verify.bytes",
			into: byteSize{&b.Verify.Bytes, 0, 1 << 40},
			def:  "256MiB",
			doc: "Maximum size of the layers that a verification reads from each store. " +
				"Of the other sampled layers, it checks only the size.",
		},
		{
			path: "backup.verify.separatedisks",
			into: flag{&b.Verify.SeparateDisks},
			def:  "false",
			doc: "Confirms that directories with filesystem.shared are on separate disks, although they appear as one file system. " +
				"Otherwise `pontoon status` reports the losses that depend on this as unchecked.",
		},
		{
			path: "backup.verify.separatesites",
			into: flag{&b.Verify.SeparateSites},
			def:  "false",
			doc: "Confirms that buckets with the same endpoint, AWS region or Azure account are at separate sites. " +
				"Otherwise `pontoon status` reports the loss of the site, or of a whole region, as unchecked.",
		},
		{
			path: "backup.verify.lifecyclechecked",
			into: flag{&b.Verify.LifecycleChecked},
			def:  "false",
			doc: "Confirms that no lifecycle rule of an Azure account deletes or archives current blobs. Pontoon cannot read these " +
				"rules, so check each new one. Otherwise `pontoon status` reports the losses that depend on Azure as unchecked.",
		},

		{path: "backup.s3.bucket", into: text{&s3.Bucket, nil}, doc: "Separate bucket for backups." + inherited},
		{path: "backup.s3.region", into: text{&s3.Region, nil}, doc: "Region of the backup bucket." + inherited},
		{path: "backup.s3.regionendpoint", into: text{&s3.RegionEndpoint, nil},
			doc: "URL or host:port of the S3-compatible service for backups." + inherited},
		{
			path:   "backup.s3.accesskey",
			into:   text{&s3.AccessKey, nil},
			secret: true,
			doc:    "Access key ID for the backup bucket." + inherited,
		},
		{
			path:   "backup.s3.secretkey",
			into:   text{&s3.SecretKey, nil},
			secret: true,
			doc:    "Secret access key for the backup bucket." + inherited,
		},
		{
			path:   "backup.s3.sessiontoken",
			into:   text{&s3.SessionToken, nil},
			secret: true,
			doc:    "Session token for the backup bucket." + inherited,
		},
		{
			path: "backup.s3.forcepathstyle",
			into: flag{&s3.ForcePathStyle},
			doc:  "Always puts the name of the backup bucket in the URL path." + inherited,
		},
		{
			path: "backup.s3.rootdirectory",
			into: text{&s3.RootDirectory, nil},
			doc:  "Prefix of all object keys in the backup bucket." + inherited,
		},
		{path: "backup.s3.secure", into: flag{&s3.Secure}, doc: "Uses TLS if the backup endpoint has no scheme." + inherited},
		{path: "backup.s3.skipverify", into: flag{&s3.SkipVerify},
			doc: "Skips verification of the backup endpoint's TLS certificate. Warning: this is insecure." + inherited},
		{
			path: "backup.s3.cafile",
			into: text{&s3.CAFile, nil},
			file: fileCA,
			doc:  "PEM file with the CA certificate of the backup endpoint." + inherited,
		},
		{
			path:   "backup.s3.proxy",
			into:   text{&s3.Proxy, nil},
			secret: true,
			doc:    "URL of an HTTP proxy for requests to the backup bucket." + inherited,
		},
		{path: "backup.s3.encrypt", into: flag{&s3.Encrypt}, doc: "Requests server-side encryption of backups." + inherited},
		{path: "backup.s3.keyid", into: text{&s3.KeyID, nil}, doc: "ID of the KMS key that encrypts backups." + inherited},
		{path: "backup.s3.storageclass", into: text{&s3.StorageClass, nil}, doc: "S3 storage class of backups." + inherited},
		{path: "backup.s3.checksums", into: text{&s3.Checksums, oneOf("supported", "required")},
			doc: "When to send checksum headers to the backup bucket: supported or required." + inherited},
	}
	limits := []string{"memory", "maxcalls", "maxconcurrency", "maxattempts", "calltimeout", "readtimeout"}
	for _, k := range slices.Concat(azureKeys(&b.Azure), gcsKeys(&b.GCS)) {
		if !slices.Contains(limits, lastOf(k.path)) {
			k.doc = "The same as " + k.path + ", for backups. Default: the value in storage." + driverOf("storage", k.path) + "."
			k.path, k.def = "backup"+strings.TrimPrefix(k.path, "storage"), ""
			keys = append(keys, k)
		}
	}
	for i, key := range keys { // "" overrides a value inherited from storage
		driver := driverOf("backup", key.path)
		keys[i].blank = key.blank || (driver != "" && key.path != b.Bucket(driver).nameKey("backup"))
	}
	return append(keys, backupEncryptionKeys(&c.BackupEncryption)...)
}

// backupSchedule validates backup.schedule.
func backupSchedule(s string) string {
	return checkSchedule(s, "five cron fields such as 30 3 * * *, @daily, or @every and a duration such as @every 12h")
}

// backupDrivers returns the drivers whose backup sections have values.
func (p *parser) backupDrivers() []string {
	return slices.DeleteFunc(slices.Clone(bucketDrivers), func(driver string) bool { return !p.hasValues("backup." + driver) })
}

// backupDriver returns the driver whose backup section is in effect. It is "filesystem" if there is none.
func (c *Config) backupDriver(p *parser) string {
	return append(p.backupDrivers(), c.Storage.Driver)[0]
}

// resolveBackup fills the unset keys of the backup bucket from storage, and determines whether backups are enabled.
func (c *Config) resolveBackup(p *parser) {
	b, driver := &c.Backup, c.backupDriver(p)
	named := p.backupDrivers()
	b.ownBucket = len(named) > 0
	if b.Directory != "" {
		named = append([]string{"directory"}, named...)
	}
	if len(named) > 1 {
		p.problem("backup", "both %s and %s are set, expected one", named[0], named[1])
	}
	for _, key := range p.keys {
		if driverOf("backup", key.path) != driver || (b.ownBucket && (p.named(key.path) || !c.backupInherits(p, key.path))) {
			continue
		}
		from := p.byPath["storage"+strings.TrimPrefix(key.path, "backup")].into.plain()
		if err := key.into.set(scalar(fmt.Sprint(from))); err != nil && from != "" {
			p.problem(key.path, "%s", err)
		}
	}
	const memory = minBucketMemory // backups need no upload buffers
	from, to := c.Storage.S3, &b.S3
	to.Memory, to.MaxCalls, to.MaxAttempts = memory, from.MaxCalls, from.MaxAttempts
	to.CallTimeout, to.ReadTimeout = from.CallTimeout, from.ReadTimeout
	clients := map[*ClientConfig]ClientConfig{
		&b.Azure.ClientConfig: c.Storage.Azure.ClientConfig,
		&b.GCS.ClientConfig:   c.Storage.GCS.ClientConfig,
	}
	for to, from := range clients {
		to.Memory, to.MaxCalls, to.MaxAttempts = memory, from.MaxCalls, from.MaxAttempts
		to.CallTimeout, to.ReadTimeout = from.CallTimeout, from.ReadTimeout
	}
	if !p.named("backup.enabled") {
		regional := len(cmp.Or(p.sectionsAt(regionsPath).node, scalar("")).Content) > 0
		b.Enabled = c.Storage.IsBucket() || b.Directory != "" || b.ownBucket || c.Replica.Configured() || regional || c.Standby.Enabled
	}
	b.keepOnly(driver)
}

// backupInherits reports whether an unset key of the backup section takes its value from storage. Two kinds of credentials are
// not mixed, and the key and URL of an Azure account do not apply to another account.
func (c *Config) backupInherits(p *parser, path string) bool {
	ownAzureLogin := p.named("backup.azure.accountkey") || (p.hasValues("backup.azure.credentials") && c.Storage.Azure.AccountKey != "")
	otherAccount := p.named("backup.azure.accountname") && c.Backup.Azure.AccountName != c.Storage.Azure.AccountName
	switch {
	case path == "backup.azure.accountkey":
		return !ownAzureLogin && !otherAccount
	case path == "backup.azure.serviceurl":
		return !otherAccount
	case parentOf(path) == "backup.azure.credentials":
		return !ownAzureLogin && !p.named("backup.azure.credentials.type")
	case path == "backup.gcs.keyfile", path == "backup.gcs.credentials":
		return !p.named("backup.gcs.keyfile") && !p.named("backup.gcs.credentials")
	}
	return true
}

func (c *Config) checkBackup(p *parser) {
	c.BackupEncryption.check(p)
	if b := c.Backup; b.Enabled && b.ownBucket && b.Directory == "" {
		b.Bucket(c.backupDriver(p)).checkBucket(p, "backup", "backups")
	}
}
