// Package config loads and validates a node's configuration: a YAML file in distribution's format, overridden by
// environment variables.
//
//	Load            reads the file and the environment, and validates the settings against each other
//	Loaded.Examine  validates the settings against this host; `pontoon config check` and `pontoon serve` both call it
//	Config.Fit      lowers settings to the resource limits of the process
//	Config.For…     returns the configuration of another package
//
// # Guarantees
//
//   - One table (keys.go) defines every key with its default, range and description. Each row is bound to a field of
//     Config, so parsing, validation, printing and the key reference always agree.
//   - An error lists all problems, each with its location and a remedy.
//   - Secrets do not appear in messages or in the printed configuration.
//   - Loading and validation start nothing and do not modify the host.
//
// # Non-guarantees
//
//   - A valid configuration can still fail at startup, for example because a port is in use.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cluster"
)

// Config is the complete configuration of a node. Each field is bound to a row of the key table, which defines its
// default, range and meaning; see Keys.
type Config struct {
	Log LogConfig
	// Storage is this node's store. With Regions, it is that of cluster.region.
	Storage StorageConfig
	Replica ReplicaConfig
	// markers holds the sections storage.marker and replica.marker.
	markers    [2]StorageConfig
	Scrub      ScrubConfig
	Anomaly    AnomalyConfig
	Standby    StandbyConfig
	Stores     []OldStoreConfig
	Regions    []RegionConfig
	Cache      CacheConfig
	Proxy      ProxyConfig
	Agents     AgentsConfig
	HTTP       HTTPConfig
	Auth       AuthConfig
	Access     AccessConfig
	Admin      AdminConfig
	Bootstrap  BootstrapConfig
	Console    ConsoleConfig
	HarborAPI  bool // harborapi.enabled
	Validation ValidationConfig
	Catalog    int64 // catalog.maxentries
	Tags       int64 // tags.maxtags
	Cluster    ClusterConfig
	GC         GCConfig
	Trash      TrashConfig
	Pulls      PullsConfig
	Projects   ProjectsConfig
	Backup     BackupConfig
	// BackupEncryption holds the section backup.encryption.
	BackupEncryption BackupEncryptionConfig
	Audit            AuditConfig

	Notifications NotificationsConfig
	Egress        EgressConfig
	Scan          ScanConfig
	Jira          JiraConfig

	// Limits is not a setting. Fit records in it how the settings were adjusted to the resource limits of the process.
	Limits Limits
	// valueFiles is the parser's map from key to the file that a NAME_FILE variable names.
	valueFiles map[string]string
}

// LogConfig holds the log section.
type LogConfig struct {
	Level, Formatter  string
	Fields            map[string][]string
	AccessLogDisabled bool
	SlowRequest       time.Duration
	legacyLevel       string // the loglevel key, until it is merged into Level
}

// StorageConfig holds the storage section. Driver is "filesystem", "s3", "azure" or "gcs". It also describes the
// other stores: the replica, the backup location and the stores of previous registries.
type StorageConfig struct {
	Driver          string
	Filesystem      FilesystemConfig
	S3              S3Config
	Azure           AzureConfig
	GCS             GCSConfig
	Delete          bool
	ReadOnly        bool
	RedirectDisable bool
	// Marker is the location that keeps the store's ownership marker, or nil if the store keeps it.
	Marker *StorageConfig
}

// FilesystemConfig holds the storage.filesystem section.
type FilesystemConfig struct {
	RootDirectory string
	Shared        bool
}

// S3Config holds the storage.s3 section.
type S3Config struct {
	AccessKey, SecretKey, SessionToken string
	Region, RegionEndpoint, Bucket     string
	ForcePathStyle, Secure, SkipVerify bool
	Encrypt, EqualParts                bool
	KeyID, RootDirectory, StorageClass string
	CAFile, Proxy                      string
	Checksums                          string
	Memory, MaxCalls, MaxAttempts      int64
	CallTimeout, ReadTimeout           time.Duration
}

// HTTPConfig holds the http section.
type HTTPConfig struct {
	Addr, Host     string
	Net            string
	RelativeURLs   bool
	DrainTimeout   time.Duration
	DrainDelay     time.Duration
	TLS            TLSConfig
	IdleBody       time.Duration
	MaxConnections int64
	DebugAddr      string
	Metrics        bool
	MetricsPath    string
	HTTP1Only, H2C bool
	Headers        map[string][]string
	ProxyProtocol  []string
	Forwarded      []string
}

// TLSConfig holds the http.tls section. Mode is "none", "files", "acme" or "issued" (by the cluster's public CA).
type TLSConfig struct {
	Mode             string
	Certificate, Key string
	ClientCAs        []string
	ClientAuth       string
	MinimumTLS       string
	CipherSuites     []string
	Names            []string
	ACME             ACMEConfig
}

// AccessConfig holds the access section. The access rules themselves are in the metadata store.
type AccessConfig struct {
	TokenLifetime, SessionLifetime  time.Duration
	RequestsPerMinute, RequestBurst int64
}

// ValidationConfig holds the validation section.
type ValidationConfig struct {
	Disabled, Enabled           bool
	Platforms                   string
	PlatformList                []oci.Platform
	SparseImages, SparseIndexes bool
}

// ClusterConfig holds the cluster section.
type ClusterConfig struct {
	Name, ID, DataDir, NodeName string
	Region                      string
	Join                        []string
	Expect, Voters, LogBytes    int64
	SecretFile                  string
	TLS                         NodeTLSConfig
	Addr, Advertise             string
	GossipAddr, GossipAdvertise string
	ReadsOffline, ReadsStale    time.Duration
	ReadsRecent                 bool
	DeadReplace, DeadForget     time.Duration
	Upgrade                     string
	MinFree, Ballast            int64 // cluster.disk
	// nameConfigured is true if NodeName was set explicitly. The name is then kept even if it equals the host name, as in
	// a pod.
	nameConfigured bool
}

// NodeTLSConfig holds the cluster.tls section, which configures the operator's own CA for connections between nodes.
type NodeTLSConfig struct {
	Certificate, Key, CA string
	Names                []string
}

// maxBootstrapNodes is the maximum of cluster.expect.
const maxBootstrapNodes = 9

// Alone reports whether the node is configured as a single-node cluster.
func (c ClusterConfig) Alone() bool { return len(c.Join) == 0 && c.Expect <= 1 }

// GCConfig holds the gc section.
type GCConfig struct {
	Enabled, Untagged, UnsafeShort bool
	Schedule                       string
	Grace, Delay, Orphans, Uploads time.Duration
	DeletesPerSecond               int64
}

// Host holds the properties of the machine on which defaults depend. Tests construct their own.
type Host struct {
	Env  []string
	EUID int
	Name string
	// Passing reports whether a directory is ephemeral, that is, deleted with this process's container. Nil means that
	// none is.
	Passing func(dir string) bool
}

// ThisHost returns the Host on which this process runs.
func ThisHost() Host {
	name, err := os.Hostname()
	if err != nil {
		name = "localhost"
	}
	return Host{Env: os.Environ(), EUID: os.Geteuid(), Name: name, Passing: inContainer}
}

// Getenv returns the value of a variable in h.Env, or "" if it is not set.
func (h Host) Getenv(name string) string {
	for _, kv := range h.Env {
		if k, v, _ := strings.Cut(kv, "="); k == name {
			return v
		}
	}
	return ""
}

// SocketName is the file name of the admin socket in the data directory.
const SocketName = "pontoon.sock"

// dataDir returns the default of cluster.datadir.
func (h Host) dataDir() string {
	if h.EUID == 0 {
		return "/var/lib/pontoon"
	}
	base := cmp.Or(h.Getenv("XDG_DATA_HOME"), filepath.Join(cmp.Or(h.Getenv("HOME"), "."), ".local", "share"))
	return filepath.Join(base, "pontoon")
}

const (
	// SystemConfig is the default configuration file. It is optional.
	SystemConfig = "/etc/pontoon/config.yml"
	// PathVariable is the environment variable that names the configuration file, as in distribution.
	PathVariable = "REGISTRY_CONFIGURATION_PATH"
	// maxConfigSize is the size limit of a configuration file, in bytes.
	maxConfigSize = 1 << 20
)

// Loaded is a validated configuration with its notices and warnings.
type Loaded struct {
	*Config
	// File is the path of the configuration file, or empty if there is none.
	File    string
	Notices []string
	// Reach holds the addresses that this node would advertise. Examine sets it only for `pontoon config check`.
	Reach cluster.Reach
	// Warnings are the notices about probable mistakes, such as an unusable htpasswd line or a file that the node's user
	// cannot open.
	Warnings []string
	// Expiring describes the certificates that Examine found to expire soon. It is nil if there are none.
	Expiring error
	// FirstNode makes Examine reject a store that has an owner, because the node will create a cluster. The caller sets it.
	FirstNode bool
	keys      *parser
}

// Named reports whether the file or the environment mentions the key, or any key in the section.
func (l *Loaded) Named(path string) bool { return l.keys.named(path) }

// Load finds and reads the configuration file, applies the environment, and validates the settings against each other. If
// the configuration is invalid, it returns an *Error that lists every problem.
func Load(path string, h Host) (*Loaded, error) {
	path, err := findConfig(path, h)
	if err != nil {
		return nil, err
	}
	var body []byte
	if path != "" {
		if body, err = readBounded(path); err != nil {
			return nil, &Error{Problems: []Problem{{Where: path, Text: err.Error()}}}
		}
	}
	return Parse(path, body, h)
}

func findConfig(path string, h Host) (string, error) {
	path = cmp.Or(path, h.Getenv(PathVariable))
	if path != "" {
		return path, nil
	}
	_, err := os.Stat(SystemConfig)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return SystemConfig, err
}

// Parse is like Load, but takes the content of the file at path. An empty path means that there is no file.
func Parse(path string, body []byte, h Host) (*Loaded, error) {
	c := &Config{}
	p := newParser(keysOf(c, h))
	p.credentials, c.valueFiles = h.Getenv(credentialsVariable), p.valueFiles
	if path != "" {
		p.readFile(path, body)
	}
	p.readEnv(h.Env)
	c.resolve(p)
	p.rejectUnsupported()
	c.check(p)
	p.warnOfUnits(p.keys)
	if len(p.problems) > 0 {
		return nil, &Error{Problems: p.problems}
	}
	return &Loaded{Config: c.inOwnRegion(), File: path, Notices: p.notices, Warnings: p.warnings, keys: p}, nil
}

func readBounded(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	body, err := io.ReadAll(io.LimitReader(f, maxConfigSize+1))
	if err != nil {
		return nil, err
	}
	if len(body) > maxConfigSize {
		return nil, fmt.Errorf("the file is larger than %d bytes", maxConfigSize)
	}
	return body, nil
}

// Problem is one configuration error: its location (file:line or $VARIABLE), its key, and a message with a remedy.
type Problem struct {
	Where string `json:"where,omitempty"`
	Key   string `json:"key,omitempty"`
	Text  string `json:"problem"`
	// cause is the underlying error, if any.
	cause error
}

func (p Problem) String() string {
	var parts []string
	for _, s := range []string{p.Where, p.Key, p.Text} {
		if s != "" {
			parts = append(parts, s)
		}
	}
	return strings.Join(parts, ": ")
}

// Error lists all problems of a configuration.
type Error struct{ Problems []Problem }

func (e *Error) Unwrap() []error {
	var causes []error
	for _, p := range e.Problems {
		if p.cause != nil {
			causes = append(causes, p.cause)
		}
	}
	return causes
}

func (e *Error) Error() string {
	lines := make([]string, len(e.Problems))
	for i, p := range e.Problems {
		lines[i] = p.String()
	}
	return "configuration: " + strings.Join(lines, "\nconfiguration: ")
}
