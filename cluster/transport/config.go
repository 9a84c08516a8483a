package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// Credentials provides a node's certificate and verifies those of its peers. trust.Trust implements it. All methods must
// be safe for concurrent use, and the returned configurations must remain valid when certificates are renewed.
type Credentials interface {
	// ServerTLS returns a configuration that accepts any node of the cluster.
	ServerTLS() *tls.Config
	// ClientTLS returns a configuration that accepts only the given node, or any node of the cluster if nodeID is empty.
	ClientTLS(nodeID string) *tls.Config
	// Claims reports whether certificates lack node IDs. If so, each end sends its ID right after the handshake, and
	// Judge verifies it.
	Claims() bool
	// Judge verifies the peer of a connection against the current trust configuration and returns its identity. It is
	// called after each handshake and periodically while the connection is open.
	Judge(tls.ConnectionState, End) (Judgement, error)
	// Shown returns a value that identifies the certificate that this node currently presents.
	Shown() string
}

// End describes the remote end of a connection.
type End struct {
	// Accepted is true if the peer dialed this node, and so presented a client certificate.
	Accepted bool
	// Dialled is the ID of the node that was dialed, or empty if any node is acceptable.
	Dialled string
	// Claimed is the node ID that the peer sent. It is empty unless Credentials.Claims returns true.
	Claimed string
}

func (e End) describe() string { return cmp.Or(e.Claimed, e.Dialled, "unknown") }

// Judgement is the verified identity of a peer.
type Judgement struct {
	NodeID string
	// Name is the name in the peer's certificate. It is recorded when the node joins.
	Name string
	// By identifies the CA that signed the certificate.
	By string
	// Outgoing is true if the peer's certificate may have been superseded, because it expires soon or its CA is not the
	// one that this node prefers.
	Outgoing bool
}

// Config configures a Host. Zero durations and sizes select the defaults.
type Config struct {
	// NodeID is this node's ID, which is also its Raft server ID and address. Required.
	NodeID string
	// Listener accepts connections from other nodes. Run closes it. Required.
	Listener net.Listener
	// Credentials authenticate this node and its peers. Required: there is no insecure mode.
	Credentials Credentials
	// Resolve returns the current "host:port" of a node. It is called on every dial and must not wait for calls through
	// this host. Required.
	Resolve func(nodeID string) (addr string, ok bool)
	// Identity returns the cluster that this node belongs to, which is sent and checked with every call. The ID is empty
	// until the node belongs to a cluster. Required.
	Identity func() (clusterID string, incarnation uint64)
	// Open lists the full method names ("/package.Service/Method") that are exempt from the cluster check, for joining
	// and discovery. Their callers still need a trusted certificate.
	Open []string
	// Gate returns an error while this node must not take part in elections, such as when its disk is stuck
	// (TRANSPORT-6). It is called for outgoing Raft RPCs and for incoming heartbeats, votes, TimeoutNow requests and
	// snapshots, and must not block. If it is nil, the node always takes part.
	Gate func() error
	// Accept returns an error while this node must reject all incoming Raft RPCs. It must not block, and may be nil.
	Accept func() error
	// Dial opens connections. The default is a net.Dialer. Chaos tests use it to inject faults.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Install handles each snapshot that a leader sends to this node, and responds in place of Raft. The data is not
	// verified until it has been read to io.EOF. If Install is nil, snapshots are rejected.
	Install func(ctx context.Context, req *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error)
	// Snapshot opens this node's state for a peer that pulls it to repair its own (META-9). If it is nil, pulls are
	// rejected.
	Snapshot func() (req *raft.InstallSnapshotRequest, data io.ReadCloser, err error)
	// Log receives rejected handshakes and panics. If it is nil, nothing is logged.
	Log *slog.Logger

	// MaxMessage limits the size of a message in either direction, in bytes. The default of 8 MiB easily fits a forwarded
	// command of 2 MiB. The minimum is 2 MiB, because a frame of log entries takes a little over 1 MiB.
	MaxMessage int
	// MaxConns limits the number of connections accepted from peers. Further connections wait. Default 512.
	MaxConns int
	// MaxAppend limits the total size of the entries in one AppendEntries request, in bytes, and thus the memory used to
	// catch up with a leader. The default of 256 MiB is twice the size of 64 entries of the largest command.
	MaxAppend int
	// HeartbeatTimeout is the deadline of a heartbeat RPC. It may exceed Raft's heartbeat timeout if further heartbeats
	// are sent meanwhile. Default 250 ms.
	HeartbeatTimeout time.Duration
	// VoteTimeout is the deadline of RequestVote and RequestPreVote. Default 500 ms.
	VoteTimeout time.Duration
	// HandTimeout is the deadline of TimeoutNow, the RPC for leadership transfer, during which Raft accepts no writes.
	// Default 400 ms.
	HandTimeout time.Duration
	// AppendTimeout is the deadline of AppendEntries. It is extended by one second for each 4 MiB. Default 5 s.
	AppendTimeout time.Duration
	// SnapshotTimeout aborts a snapshot transfer that makes no progress for this long. There is no overall deadline.
	// Default 30 s.
	SnapshotTimeout time.Duration
	// InstallTimeout is how long a peer may take to install a snapshot that it has
	// received. Default 2 min.
	InstallTimeout time.Duration
	// SilentAfter closes a connection if a call on it exceeded its deadline and nothing has been received for this long.
	// Otherwise TCP's retransmission backoff would delay recovery long after the network is back. Default 2 s.
	SilentAfter time.Duration
	// RecheckEvery is how often open connections are verified again, in addition to calls of Recheck. Default 5 s.
	RecheckEvery time.Duration
	// DrainTimeout is how long Run waits for calls in progress after its context is canceled. Default 1 s.
	DrainTimeout time.Duration

	// tcpAcked defaults to the function of the same name. Tests that use a TCP proxy replace it, because the proxy
	// acknowledges data even if the peer is unreachable.
	tcpAcked func(c net.Conn, within time.Duration) bool
}

const (
	mib = 1 << 20
	// frameSize limits the size of the entries in one message. Larger requests are streamed.
	frameSize = mib
	// appendRate is the lowest network throughput that AppendEntries deadlines allow for.
	appendRate = 4 * mib // bytes per second
	// maxStreams bounds the concurrent calls on each connection that a peer has opened.
	maxStreams = 1024

	// dialTimeout limits a TCP connect, and an outgoing handshake that the remote host does not acknowledge.
	dialTimeout = time.Second
	// clientHandshakeTimeout is the extra time for any other outgoing handshake, which may be slow if the CPUs are busy.
	clientHandshakeTimeout = 3 * time.Second
	// handshakeTimeout limits the handshake of an incoming connection.
	handshakeTimeout = 5 * time.Second
)

func (c *Config) setDefaults() {
	setDefault(&c.MaxMessage, 8*mib)
	setDefault(&c.MaxAppend, 256*mib)
	setDefault(&c.MaxConns, 512)
	setDefault(&c.HeartbeatTimeout, 250*time.Millisecond)
	setDefault(&c.VoteTimeout, 500*time.Millisecond)
	setDefault(&c.HandTimeout, 400*time.Millisecond)
	setDefault(&c.AppendTimeout, 5*time.Second)
	setDefault(&c.SnapshotTimeout, 30*time.Second)
	setDefault(&c.InstallTimeout, 2*time.Minute)
	setDefault(&c.SilentAfter, 2*time.Second)
	setDefault(&c.RecheckEvery, 5*time.Second)
	setDefault(&c.DrainTimeout, time.Second)
	if c.tcpAcked == nil {
		c.tcpAcked = tcpAcked
	}
	if c.Gate == nil {
		c.Gate = func() error { return nil }
	}
	if c.Accept == nil {
		c.Accept = func() error { return nil }
	}
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
}

func setDefault[T int | time.Duration](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}

// validate returns an error for the first field that is missing or out of range.
func (c *Config) validate() error {
	switch {
	case c.NodeID == "":
		return errors.New("transport config: NodeID is required")
	case c.Listener == nil:
		return errors.New("transport config: Listener is required")
	case c.Credentials == nil:
		return errors.New("transport config: Credentials are required")
	case c.Resolve == nil:
		return errors.New("transport config: Resolve is required")
	case c.Identity == nil:
		return errors.New("transport config: Identity is required")
	case c.MaxMessage < 2*mib:
		return fmt.Errorf("transport config: MaxMessage is %d, must be at least %d", c.MaxMessage, 2*mib)
	case c.MaxAppend < frameSize:
		return fmt.Errorf("transport config: MaxAppend is %d, must be at least %d", c.MaxAppend, frameSize)
	case c.MaxConns < 1:
		return fmt.Errorf("transport config: MaxConns is %d, must be at least 1", c.MaxConns)
	case min(c.HeartbeatTimeout, c.VoteTimeout, c.HandTimeout, c.AppendTimeout, c.SnapshotTimeout,
		c.InstallTimeout, c.SilentAfter, c.RecheckEvery, c.DrainTimeout) < 0:
		return errors.New("transport config: HeartbeatTimeout, VoteTimeout, HandTimeout, AppendTimeout, SnapshotTimeout, InstallTimeout, " +
			"SilentAfter, RecheckEvery and DrainTimeout must not be negative")
	}
	return nil
}
