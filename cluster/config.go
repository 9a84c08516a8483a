package cluster

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/hashicorp/memberlist"
	"go.opentelemetry.io/otel/trace"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// CommandVersion is the newest version of commands and rows that this release supports. OldestVersion is the oldest
// command version that a cluster may have for this release to join it (META-7).
const (
	CommandVersion = meta.NewestVersion
	OldestVersion  = 1
)

// Limits that Config.Validate enforces.
const (
	maxExpect = 9
	maxVoters = 9
	minHold   = 100 * time.Millisecond
	// minLogBytes holds only a few command batches. Useful values are much larger.
	minLogBytes = 64 << 10
)

// Mark accesses the object store's ownership marker (GC-9), which breaks the tie if two clusters bootstrap at once. On a
// store without conditional writes, only the nodes' pledges prevent a second cluster.
type Mark interface {
	// Claim creates the marker if none exists. It also succeeds if the same cluster already owns the store.
	Claim(ctx context.Context, clusterID, epoch string) error
	// Owner returns the cluster that owns the store. The cluster ID is empty if there is no owner.
	Owner(ctx context.Context) (clusterID, epoch string, err error)
}

// Metrics receives a node's measurements. Its methods are called on hot paths and must not block.
type Metrics interface {
	ledger.Metrics
	// Diverged records that the states of the voters differ (META-9). own is true if this node differs from the majority.
	Diverged(own bool)
}

// Config configures a Node. The zero value of a field selects its default.
type Config struct {
	// DataDir holds the node's state, Raft log and identity. Required. Never copy it to another node or restore an older
	// copy: the node would forget votes and entries that it has acknowledged.
	DataDir string
	// Name is the node's display name. Default: the node ID.
	Name string
	// HostName is true if Name was taken from the host name. If another node has the same name, the address is appended.
	HostName bool
	// Release is the version of the binary, for display only.
	Release string

	// Listen is the host:port of the node-to-node listener. Port 0 picks a free port. If Listen is empty, the node runs
	// standalone without a network, and Join must be empty.
	Listen string
	// Advertise is the host:port at which other nodes reach Listen. Default: the listener's address or, if it listens on
	// all interfaces, the local address that is listed in Join or routes to the other nodes (see Reach).
	Advertise string
	// GossipListen is the host:port for gossip (TCP and UDP). Required with Join. If it is empty, gossip is disabled and
	// other nodes cannot discover this node.
	GossipListen string
	// GossipAdvertise is the gossip host:port that other nodes use. Default: the host of Advertise and the port of
	// GossipListen.
	GossipAdvertise string
	// Join lists the gossip addresses of other nodes and may include this node's. If it is empty, the node bootstraps a
	// single-node cluster at its first start, which other nodes can join later.
	Join []string
	// Expect is the exact number of nodes that bootstrap the cluster, 1 to 9. Default: 1 without Join, otherwise the
	// number of Join addresses, at least 2. It must be equal on all nodes, and is required if a Join entry resolves to
	// several addresses.
	Expect int

	// Secrets are the cluster secrets. The first one signs, and all are trusted. Required with Listen, and equal on all
	// nodes.
	Secrets []string
	// OperatorCA, if not nil, replaces the CA that is derived from the secret. It must be the same on all nodes and set
	// from the first start.
	OperatorCA *trust.OperatorCA
	// ClusterName is the gossip label. Nodes with different labels ignore each other. Default "pontoon".
	ClusterName string
	// FirstPolicy holds the access rules of a cluster that this node creates. If it is nil, the only rule is "initial".
	FirstPolicy *metav1.Policy
	// FirstUser, if not nil, is the first local user of a cluster that this node creates.
	FirstUser *metav1.CreateUser
	// ClusterID restricts the node to joining and starting in this cluster. It is needed only if gossip finds two
	// clusters.
	ClusterID string
	// Settings configure the state machine. The leader's settings apply to all nodes. Required.
	Settings *metav1.Settings
	// Mark is the object store's ownership marker, or nil.
	Mark Mark
	// ReadSource returns the current RestoreSource of a cluster. If it is nil, a provisional restore is used without a comparison.
	ReadSource func(ctx context.Context, clusterID string) (*RestoreSource, error)
	// PrivateStore is true if blobs are stored in a directory that other nodes do not share. Such a node neither joins a
	// cluster nor accepts joins.
	PrivateStore bool
	// Voters is the maximum number of voters, an odd number from 1 to 9. Further members are non-voters. Default 5. The
	// leader's value applies.
	Voters int
	// Region names the node's region or zone. If every member has one, voters are placed so that no region has a majority, and the
	// members of an unreachable region are not removed. Default: none.
	Region string
	// DeadReplace is how long a voter must be unreachable before a non-voter replaces it, 1 s to 24 h. The replaced node
	// remains a member and may return. Default 1 min. The leader's value applies.
	DeadReplace time.Duration
	// DeadForget is how long a member must be unreachable before it is removed, at least DeadReplace. It can then join
	// only as a new node. The last three voters are not removed. Default 72 h. The leader's value applies.
	DeadForget time.Duration
	// ManualUpgrade keeps the cluster's command version unchanged until Finalize is called (META-7). Until then, the
	// previous release can be reinstalled. The leader's value applies.
	ManualUpgrade bool
	// CurrentUsers is used by the upgrade check. It is optional.
	CurrentUsers meta.CurrentUsers

	// LogBytes limits the size of the Raft log on disk. A larger log is compacted to half this size. A follower that
	// needs entries older than those receives a snapshot of the whole state. At least 64 KiB. Default 512 MiB.
	LogBytes int64

	// ReadsOffline is how long a node without a quorum serves content by digest from its local state, measured from when
	// that state was last confirmed fresh. Zero disables this fallback.
	ReadsOffline time.Duration
	// ReadsStale extends the same fallback to all reads, up to this age. Such reads may return outdated tags. Default 0:
	// disabled.
	ReadsStale time.Duration
	// Hold is how long a write waits for a leader before it fails with KIND_UNAVAILABLE. At least 100 ms. Default 3 s.
	Hold time.Duration
	// TimeScale multiplies Raft's heartbeat, election and lease timeouts of 800 ms (see package pulse), by 0.1 to 20.
	// Values below 1 are for tests, and values above 1 for slow links. It must be equal on all nodes. Default 1.
	TimeScale float64

	// MinFree is the required free space under DataDir, in bytes. Below it, the node avoids leadership and is not ready.
	// Below a quarter of it, the node also rejects heartbeats and votes. Zero disables the check.
	MinFree int64
	// Ballast is the size in bytes of a file that reserves space for starting on a full disk. Zero disables it. See
	// Space.
	Ballast int64

	// Share limits the node's use of memory and file descriptors.
	Share Share

	// Tokens describes the registry tokens that this process signs, for TrustReport. It is nil if the process signs none.
	Tokens *Tokens

	// Abort terminates the process when the disk has hung for 10 s or the state store has failed fatally. A clean
	// shutdown would block, and the other nodes must detect the failure. Default: exit with AbortCode.
	Abort func(error)
	// Log receives messages for operators. Default: slog.Default.
	Log *slog.Logger
	// Metrics receives measurements. It may be nil.
	Metrics Metrics
	// Tracer records the proposals of traced requests. It may be nil.
	Tracer trace.Tracer
	// Jobs records the health of the leader jobs. It is optional.
	Jobs *health.Registry

	// Seams are hooks for fault injection in tests.
	Seams
	// listen and packets open Listen and GossipListen. The simulation replaces them with its own network.
	listen  func(ctx context.Context, addr string) (net.Listener, error)
	packets func(addr string) (memberlist.Transport, error)
	// commitTimeout is Raft's CommitTimeout (default 1 s), and notifyDelay the commitNotifier's delay (default 25 ms).
	// Tests lengthen both.
	commitTimeout, notifyDelay time.Duration
	// compareInterval is how often state hashes are compared. Default 20 s; tests shorten it.
	compareInterval time.Duration
	// intervalScale multiplies the intervals of background work in tests, by at most 1. Default: TimeScale, if that is
	// below 1.
	intervalScale float64
	// stabilizationTime is how long a node must be healthy before it becomes a voter. Default 10 s; tests shorten it.
	stabilizationTime time.Duration
	// orphanTimeout is how long an address book row may exist without a member. Default 1 min; tests that write such rows
	// lengthen it.
	orphanTimeout time.Duration
	// upgradeAfter is how long all members must support a newer version before the cluster adopts it. Default 1 min;
	// tests shorten it.
	upgradeAfter time.Duration
	// minVersion and maxVersion are the supported command versions. Tests change them to simulate an older release.
	minVersion, maxVersion uint32
	// stateMemory, if not nil, holds the state in memory so that tests can simulate a hung disk.
	stateMemory *kv.Memory
}

// Validate fills in the defaults and checks the configuration. The error names the invalid field and its limits.
func (c *Config) Validate() error {
	c.setDefaults()
	return errors.Join(c.validateNetwork(), c.validateBounds())
}

func (c *Config) setDefaults() {
	if c.ClusterName == "" {
		c.ClusterName = "pontoon"
	}
	if c.Voters == 0 {
		c.Voters = 5
	}
	if c.Hold == 0 {
		c.Hold = 3 * time.Second
	}
	if c.listen == nil {
		c.listen = func(ctx context.Context, addr string) (net.Listener, error) {
			return new(net.ListenConfig).Listen(ctx, "tcp", addr)
		}
	}
	c.Seams.setDefaults()
	c.setMembershipDefaults()
	if c.commitTimeout == 0 {
		c.commitTimeout = commitTimeout
	}
	if c.notifyDelay == 0 {
		c.notifyDelay = notifyDelay
	}
	if c.LogBytes == 0 {
		c.LogBytes = 512 << 20
	}
	if c.compareInterval == 0 {
		c.compareInterval = 20 * time.Second
	}
	if c.TimeScale == 0 {
		c.TimeScale = 1
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	if c.Abort == nil {
		c.Abort = func(err error) { os.Exit(AbortCode(err)) }
	}
	if c.Metrics == nil {
		c.Metrics = noMetrics{}
	}
}

func (c *Config) setMembershipDefaults() {
	if c.DeadReplace == 0 {
		c.DeadReplace = time.Minute
	}
	if c.DeadForget == 0 {
		c.DeadForget = 72 * time.Hour
	}
	if c.stabilizationTime == 0 {
		c.stabilizationTime = stabilizationTime
	}
	if c.orphanTimeout == 0 {
		c.orphanTimeout = orphanTimeout
	}
	if c.upgradeAfter == 0 {
		c.upgradeAfter = upgradeAfter
	}
	if c.maxVersion == 0 {
		c.minVersion, c.maxVersion = OldestVersion, CommandVersion
	}
}

func (c *Config) validateBounds() error {
	switch {
	case c.DataDir == "":
		return field.Errorf("cluster", "DataDir is required")
	case c.Settings == nil:
		return field.Errorf("cluster", "Settings are required")
	case c.Settings.GetGrace() < 1 || c.Settings.GetUploadLifetime() < 1:
		// The state machine would reject the OpenTerm command that carries such settings, and the leader would retry it
		// forever.
		return field.Errorf("cluster", "Settings have a grace of %d ns and an upload lifetime of %d ns, both must be at least 1",
			c.Settings.GetGrace(), c.Settings.GetUploadLifetime())
	case min(c.Settings.GetDeleteDelay(), c.Settings.GetEventCount(), c.Settings.GetEventAge()) < 0:
		return field.Errorf("cluster", "Settings: delete delay, event count and event age must not be negative")
	case c.Expect < 0 || c.Expect > maxExpect:
		return field.Errorf("cluster", "Expect is %d, must be 1 to %d", c.Expect, maxExpect)
	case c.Expect == 1 && len(c.Join) > 0:
		return field.Errorf("cluster", "Expect is 1 but Join names other nodes: a joining node never forms a cluster by itself")
	case c.Expect > 1 && len(c.Join) == 0:
		return field.Errorf("cluster", "Expect is %d but Join is empty: the nodes could never find each other", c.Expect)
	case c.Voters < 1 || c.Voters > maxVoters || c.Voters%2 == 0:
		return field.Errorf("cluster", "Voters is %d, must be odd and 1 to %d", c.Voters, maxVoters)
	case c.LogBytes < minLogBytes:
		return field.Errorf("cluster", "LogBytes is %d, must be at least %d", c.LogBytes, int64(minLogBytes))
	case c.DeadReplace < time.Second || c.DeadReplace > 24*time.Hour:
		return field.Errorf("cluster", "DeadReplace is %v, must be 1 s to 24 h", c.DeadReplace)
	case c.DeadForget < c.DeadReplace:
		return field.Errorf("cluster", "DeadForget is %v, must be at least DeadReplace, %v", c.DeadForget, c.DeadReplace)
	case c.Hold < minHold:
		return field.Errorf("cluster", "Hold is %v, must be at least %v", c.Hold, minHold)
	case c.MinFree < 0 || c.Ballast < 0:
		return field.Errorf("cluster", "MinFree is %d and Ballast %d, must not be negative", c.MinFree, c.Ballast)
	case c.ReadsOffline < 0 || c.ReadsStale < 0:
		return field.Errorf("cluster", "ReadsOffline and ReadsStale must not be negative")
	case c.TimeScale < 0.1 || c.TimeScale > 20:
		return field.Errorf("cluster", "TimeScale is %v, must be 0.1 to 20", c.TimeScale)
	}
	return nil
}

func (c *Config) validateNetwork() error {
	if c.Listen == "" {
		if len(c.Join) > 0 || c.GossipListen != "" {
			return field.Errorf("cluster", "Join and GossipListen require Listen: a node without a listener runs standalone")
		}
		return nil
	}
	if len(c.Secrets) == 0 {
		return field.Errorf("cluster", "Secrets are required with Listen")
	}
	if c.OperatorCA != nil {
		if err := c.OperatorCA.Validate(); err != nil {
			return err
		}
	}
	if len(c.Join) > 0 && c.GossipListen == "" {
		return field.Errorf("cluster", "GossipListen is required with Join")
	}
	if c.PrivateStore && len(c.Join) > 0 {
		return field.Errorf("cluster", "Join with a directory store that is not shared: set storage.filesystem.shared "+
			"if every node mounts the same directory, or use storage.s3, storage.azure or storage.gcs")
	}
	return errors.Join(validateHostPort("Listen", c.Listen), validateHostPort("Advertise", c.Advertise),
		validateHostPort("GossipListen", c.GossipListen), validateHostPort("GossipAdvertise", c.GossipAdvertise))
}

func validateHostPort(name, value string) error {
	if value == "" {
		return nil
	}
	if _, _, err := net.SplitHostPort(value); err != nil {
		return field.Errorf("cluster", "%s is %q, must be host:port: %w", name, value, err)
	}
	return nil
}

// expectedNodes returns the number of nodes that bootstrap the cluster.
func (c *Config) expectedNodes(ctx context.Context) (int, error) {
	if c.Expect > 0 {
		return c.Expect, nil
	}
	if len(c.Join) == 0 {
		return 1, nil
	}
	for _, entry := range c.Join {
		if hosts := hostsAt(ctx, entry); hosts > 1 {
			return 0, field.Sentencef("cluster.join", "entry %q resolves to %d addresses: "+
				"set cluster.expect to the number of nodes that form the cluster", entry, hosts)
		}
	}
	return max(2, len(c.Join)), nil
}

// countHosts returns the number of hosts at the Join addresses, or Expect if that is higher.
func (c *Config) countHosts(ctx context.Context) (hosts int) {
	if len(c.Join) == 0 {
		return 1
	}
	for _, entry := range c.Join {
		hosts += hostsAt(ctx, entry)
	}
	return max(2, hosts, c.Expect)
}

// hostsAt returns the number of hosts to which an entry of Join resolves.
func hostsAt(ctx context.Context, entry string) int {
	host, _, err := net.SplitHostPort(entry)
	if err != nil {
		host = entry
	}
	addresses, _ := net.DefaultResolver.LookupHost(ctx, host) // A name that does not resolve yet is a node that has not started.
	return max(1, len(largerFamily(addresses)))
}

// largerFamily returns the IPv4 or the IPv6 addresses, whichever are more, so that a dual-stack host counts once.
func largerFamily(addresses []string) []string {
	var four, six []string
	for _, a := range addresses {
		if ip := net.ParseIP(a); ip != nil && ip.To4() != nil {
			four = append(four, a)
		} else {
			six = append(six, a)
		}
	}
	if len(four) >= len(six) {
		return four
	}
	return six
}

// scaleTimeout multiplies a Raft timeout by TimeScale.
func (c *Config) scaleTimeout(d time.Duration) time.Duration {
	return time.Duration(float64(d) * c.TimeScale)
}

// scaleInterval scales an interval of background work. The result is shorter in tests, and never longer than d.
func (c *Config) scaleInterval(d time.Duration) time.Duration {
	return time.Duration(float64(d) * cmp.Or(c.intervalScale, min(1, c.TimeScale)))
}

type noMetrics struct{}

func (noMetrics) Proposed(metav1.Kind, time.Duration) {}
func (noMetrics) Committed(int)                       {}
func (noMetrics) ReadRound(int, time.Duration, error) {}
func (noMetrics) Diverged(bool)                       {}

// Abbreviations for the most common error kind and noun.
const (
	preconditionKind = metav1.Kind_KIND_PRECONDITION
	clusterNoun      = metav1.Noun_NOUN_CLUSTER
)
