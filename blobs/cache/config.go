package cache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// callTimeout limits one disk operation or peer request. It also limits the total disk time per paceBytes.
	callTimeout = 3 * time.Second
	paceBytes   = 3 << 20
	// stallTimeout is how long a fill may make no progress before its readers fall back to the source. It exceeds the
	// fill's timeout for a peer.
	stallTimeout = 5 * time.Second
	// slowFillTimeout is how long a reader waits for a fill to deliver paceBytes. It is generous, because an overloaded
	// store does not get faster when every reader contacts it directly. A single connection that is this slow is broken.
	slowFillTimeout = 30 * time.Second
	// slowPeerTimeout is how long a fill waits for a peer to deliver paceBytes. It is generous, because peers are slowest
	// when many clients pull, which is when the source most needs protection. It expires before slowFillTimeout.
	slowPeerTimeout = slowFillTimeout / 2
	// failureBackoff is how long a failed disk or peer is not used. corruptPeerBackoff applies to a peer that sent
	// corrupt data.
	failureBackoff     = 10 * time.Second
	corruptPeerBackoff = time.Minute
	// holdBack is how long a fill hides the bytes that it received from a peer, so that its readers cannot see them yet.
	// Small layers are complete and verified by then, so corrupt bytes do not fail a client's request. A client that is no
	// faster than the fill finishes this much later.
	holdBack = 25 * time.Millisecond
	// confirmEvery is how often a cache hit checks that the source still has the layer. confirmTimeout limits that check.
	confirmEvery   = time.Minute
	confirmTimeout = time.Second
	// purgeEvery is the minimum interval between calls to Config.Unneeded.
	purgeEvery = time.Minute

	// largeFill is the layer size from which a fill can be claimed and resumed, and removes evicted files only as it needs
	// their space.
	largeFill = 16 << 20
	// keepSmall is how long after its last use a small layer is protected from large ones.
	keepSmall = 7 * 24 * time.Hour
	// removeStep is how much of a file one disk operation frees. Freeing hundreds of GB at once would exceed callTimeout.
	removeStep = 256 << 20

	// maxEntries limits the number of layers, and thereby the memory of the index.
	maxEntries = 50_000
	// maxFills is the default and maximum of Config.Fills.
	maxFills = 64
	// spareInodes is the number of inodes that the cache leaves free.
	spareInodes = 1024
)

// Config configures a Cache.
type Config struct {
	// Dir is the cache directory, which is created if necessary. Required. Unrelated files in it are left untouched.
	Dir string
	// Size is the maximum total size of cached files, in bytes. 0 disables caching and removes the files of earlier runs.
	Size int64
	// Transit is the additional space that arrivals may use, in bytes. 0 disables arrivals.
	Transit int64
	// Keep is the space that must remain free on the file system, in bytes.
	Keep int64
	// Fills limits concurrent fills. Each uses two file descriptors and about 1.5 MiB, and eight may use 2 MiB more.
	// Default and maximum: 64.
	Fills int
	// LRU evicts the least recently used layers, whatever their size and number of requests. It suits a host, which requests
	// each layer once. By default, a layer replaces only layers that were not requested more often, and small layers are protected.
	LRU bool

	// Peers connects to the other nodes. It is nil if there are none.
	Peers Peers
	// Find looks up a layer that a peer asks this node to fill. It is required if Peers is set.
	Find func(ctx context.Context, digest string) (blobs.Layer, error)
	// Unneeded returns the subset of digests whose layers must be removed. If it is nil, no layers are purged.
	Unneeded func(ctx context.Context, digests []string) ([]string, error)

	// Disk is a test hook that runs as part of each disk operation, before the system call. It is nil in production.
	Disk func(verb string) error
	// Log receives reports of failures. Default: discard.
	Log *slog.Logger
}

// Validate applies the defaults, or returns an error that identifies the first invalid field.
func (c *Config) Validate() error {
	switch {
	case c.Dir == "":
		return errors.New("cache: Dir is required")
	case c.Size < 0 || c.Transit < 0 || c.Keep < 0 || c.Fills < 0:
		return fmt.Errorf("cache: Size, Transit, Keep and Fills are %d, %d, %d and %d, expected 0 or more",
			c.Size, c.Transit, c.Keep, c.Fills)
	case c.Peers != nil && c.Find == nil:
		return errors.New("cache: Find is required with Peers")
	}
	if c.Fills == 0 || c.Fills > maxFills {
		c.Fills = maxFills
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return nil
}

// Figures holds the statistics of a Cache.
type Figures struct {
	// Reads, by how they started: from a complete file, by joining a running fill, by starting a fill, or at the source.
	Hits, Joined, Filled, Passed uint64
	// Fallbacks counts reads that switched from the cache to the source.
	Fallbacks uint64
	// Bytes served to readers from disk, fetched from peers, fetched from the source, and sent to peers.
	Served, FromPeers, FromSource, ToPeers uint64
	// Layers removed, by reason: to make room for other layers, to free disk space, because the file was damaged or
	// missing, or because the layer was unneeded or lost.
	Evicted, GivenWay, Damaged, Purged uint64
	// FailedFills counts fills that ended early. PeerFailures counts how often a peer was put in backoff.
	FailedFills, PeerFailures uint64
	// Bytes is the space used or reserved. Limit is Config.Size, or less if the disk is short of space. Layers and Fills
	// are the current numbers of entries and running fills.
	Bytes, Limit, Layers, Fills int64
	// Failing is true while reads or fills are suspended because of disk errors.
	Failing bool
}

// pace measures the throughput of a disk or peer by the time spent waiting for it.
type pace struct {
	spent time.Duration
	bytes int
}

// errSlow means that a disk, peer or fill is too slow to keep using.
var errSlow = errors.New("too slow")

// remaining returns how long the next call may take.
func (p *pace) remaining() time.Duration { return callTimeout - p.spent }

// record adds a call to the measurement. It returns errSlow if transferring paceBytes takes longer than limit.
func (p *pace) record(began time.Time, bytes int, limit time.Duration) error {
	p.spent += time.Since(began)
	if p.spent >= limit {
		return errSlow
	}
	p.bytes += bytes
	if p.bytes >= paceBytes {
		*p = pace{}
	}
	return nil
}
