// Package config reads the configuration of a node: a YAML file in distribution's shape, with the environment over it.
//
// One table (keys.go) has every key with its default, its bounds and what it does. Each line is bound to a field of Config, so
// reading, checking, printing and listing the keys cannot say different things. An error names everything that is wrong, with
// its place and what to do, not only the first. Secrets are in no message and in nothing that is printed.
//
//	Load            reads file and environment, and checks what must hold between keys
//	Loaded.Examine  holds that against this host, by the code that a start runs; `pontoon config check` and `serve` both do
//	Config.Fit      lowers what is asked for to what the system gives to the process
//	Config.For…     is what each package is told
//
// It starts nothing, and changes nothing on the host.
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

// Config is the whole configuration, each field bound to one key of the table
// in keys.go, which has its default, bounds and meaning.
type Config struct {
	Log        LogConfig
	Storage    StorageConfig
	Stores     []OldStoreConfig
	Cache      CacheConfig
	Proxy      ProxyConfig
	HTTP       HTTPConfig
	Auth       AuthConfig
	Access     AccessConfig
	Admin      AdminConfig
	Console    ConsoleConfig
	Validation ValidationConfig
	Catalog    int64 // catalog.maxentries
	Tags       int64 // tags.maxtags
	Cluster    ClusterConfig
	GC         GCConfig
	Trash      TrashConfig
	Pulls      PullsConfig
	Backup     BackupConfig
	Audit      AuditConfig

	Notifications NotificationsConfig
	Egress        EgressConfig
	Scan          ScanConfig

	// Limits is no key: how the rest was fitted into what the process is given.
	Limits Limits
	// from is keyring.from.
	from map[string]string
}

// LogConfig is section log.
type LogConfig struct {
	Level, Formatter  string
	Fields            map[string][]string
	AccessLogDisabled bool
	SlowRequest       time.Duration
	old               string // loglevel, until Level is settled
}

// StorageConfig is section storage. Driver is filesystem or s3.
type StorageConfig struct {
	Driver          string
	Filesystem      FilesystemConfig
	S3              S3Config
	Delete          bool
	ReadOnly        bool
	RedirectDisable bool
}

// FilesystemConfig is section storage.filesystem.
type FilesystemConfig struct {
	RootDirectory string
	Shared        bool
}

// S3Config is section storage.s3.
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

// HTTPConfig is section http.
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

// TLSConfig is section http.tls. Mode is none, files or issued (by the cluster's public CA).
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

// AccessConfig is section access. The rules themselves are in the ledger.
type AccessConfig struct {
	TokenLifetime, SessionLifetime  time.Duration
	RequestsPerMinute, RequestBurst int64
}

// ValidationConfig is section validation.
type ValidationConfig struct {
	Disabled, Enabled           bool
	Platforms                   string
	PlatformList                []oci.Platform
	SparseImages, SparseIndexes bool
}

// ClusterConfig is section cluster.
type ClusterConfig struct {
	Name, ID, DataDir, NodeName string
	Join                        []string
	Expect, Voters, LogBytes    int64
	SecretFile                  string
	TLS                         NodeTLSConfig
	Addr, Advertise             string
	GossipAddr, GossipAdvertise string
	ReadsOffline, ReadsStale    time.Duration
	DeadReplace, DeadForget     time.Duration
	Upgrade                     string
	MinFree, Ballast            int64 // cluster.disk
	// chosen: somebody said NodeName. It then stays as it is, even if it is the name of the host, as in a pod.
	chosen bool
}

// NodeTLSConfig is section cluster.tls: the operator's own CA between nodes.
type NodeTLSConfig struct {
	Certificate, Key, CA string
	Names                []string
}

// mostFounders is the highest cluster.expect.
const mostFounders = 9

// Alone is true for a node that is meant to be the only one.
func (c ClusterConfig) Alone() bool { return len(c.Join) == 0 && c.Expect <= 1 }

// GCConfig is section gc.
type GCConfig struct {
	Enabled, Untagged, UnsafeShort bool
	Schedule                       string
	Grace, Delay, Orphans, Uploads time.Duration
	DeletesPerSecond               int64
}

// Host is what the defaults depend on; tests fill it.
type Host struct {
	Env  []string
	EUID int
	Name string
	// Passing answers whether a directory goes with the container that this process is in; nil: never.
	Passing func(dir string) bool
}

// ThisHost is the one that this process runs on.
func ThisHost() Host {
	name, err := os.Hostname()
	if err != nil {
		name = "localhost"
	}
	return Host{Env: os.Environ(), EUID: os.Geteuid(), Name: name, Passing: inContainer}
}

// Getenv answers a variable of its environment; empty without one.
func (h Host) Getenv(name string) string {
	for _, kv := range h.Env {
		if k, v, _ := strings.Cut(kv, "="); k == name {
			return v
		}
	}
	return ""
}

// SocketName is the operators' socket in the data directory.
const SocketName = "pontoon.sock"

// dataDir is where a node keeps its state unless told otherwise.
func (h Host) dataDir() string {
	if h.EUID == 0 {
		return "/var/lib/pontoon"
	}
	base := cmp.Or(h.Getenv("XDG_DATA_HOME"), filepath.Join(cmp.Or(h.Getenv("HOME"), "."), ".local", "share"))
	return filepath.Join(base, "pontoon")
}

const (
	// SystemConfig is read when no file is named and it exists.
	SystemConfig = "/etc/pontoon/config.yml"
	// PathVariable names the file, as distribution spells it.
	PathVariable = "REGISTRY_CONFIGURATION_PATH"
	// configBound is the longest config file, in bytes.
	configBound = 1 << 20
)

// Loaded is a checked configuration and what is to be said about it.
type Loaded struct {
	*Config
	// File is empty when there was none.
	File    string
	Notices []string
	// Reach is where other nodes would be told that this one is, once `config check` has asked.
	Reach cluster.Reach
	// Warnings are those of the notices that nobody means: a line by which no user logs in, a file that the node's user may not open.
	Warnings []string
	// Expiring tells of the certificates that Examine has found to end soon; nil: none.
	Expiring error
	keys     *keyring
}

// Named says whether the file or the environment speaks of a key, or of anything in a section.
func (l *Loaded) Named(path string) bool { return l.keys.named(path) }

// Load finds, reads and checks the configuration: the file first, then the
// environment over it, then what must hold between keys. Its error is a
// Error that lists every problem, not only the first.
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
	if path = cmp.Or(path, h.Getenv(PathVariable)); path != "" {
		return path, nil
	}
	_, err := os.Stat(SystemConfig)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return SystemConfig, err
}

// Parse reads and checks a configuration as Load does, from the bytes of the file at path; without a path there is no file.
func Parse(path string, body []byte, h Host) (*Loaded, error) {
	c := &Config{}
	k := newKeyring(keysOf(c, h))
	k.credentials, c.from = h.Getenv(credentialsVariable), k.from
	if path != "" {
		k.readFile(path, body)
	}
	k.readEnv(h.Env)
	c.settle(k)
	k.refuse()
	c.check(k)
	k.warnOfUnits(k.keys)
	if len(k.problems) > 0 {
		return nil, &Error{Problems: k.problems}
	}
	return &Loaded{Config: c, File: path, Notices: k.notices, Warnings: k.warnings, keys: k}, nil
}

func readBounded(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	body, err := io.ReadAll(io.LimitReader(f, configBound+1))
	if err != nil {
		return nil, err
	}
	if len(body) > configBound {
		return nil, fmt.Errorf("the file is larger than %d bytes", configBound)
	}
	return body, nil
}

// Problem is one thing that is wrong: where (file:line or $VARIABLE), which key, and what to do.
type Problem struct {
	Where string `json:"where,omitempty"`
	Key   string `json:"key,omitempty"`
	Text  string `json:"problem"`
	// cause is the error that Text tells of, if there was one.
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

// Error is everything that is wrong with a configuration.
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
