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
	// patience is how long a disk or a peer may take over one call, and a disk over all calls for paceBytes together.
	patience  = 3 * time.Second
	paceBytes = 3 << 20
	// stall is how long a fill may bring nothing before its readers leave it: longer than it waits for a peer.
	stall = 5 * time.Second
	// crawl is how long a reader waits for a fill over paceBytes. It is long, since a store that is slow for all is no faster when each
	// reader asks it itself; one connection that is so slow is broken.
	crawl = 30 * time.Second
	// peerCrawl is how long a fill waits for a peer over paceBytes. It is long, since a peer is slowest when most clients pull, which is when
	// the source must be spared. It ends before the fill's readers leave.
	peerCrawl = crawl / 2
	// restTime is how long a disk or a peer that failed is left alone, distrustTime a peer whose bytes were wrong.
	restTime     = 10 * time.Second
	distrustTime = time.Minute
	// holdBack is how long a fill keeps the bytes of a peer to itself. Most layers are whole by then, so that wrong bytes cost no
	// client its answer.
	holdBack = 500 * time.Millisecond
	// confirmEvery is how often a hit asks whether the source still has the layer, confirmTime how long it waits for the answer.
	confirmEvery = time.Minute
	confirmTime  = time.Second
	// purgeEvery is how often Config.Unneeded is asked at most.
	purgeEvery = time.Minute

	// maxEntries bounds the layers, and with them the memory of the index.
	maxEntries = 50_000
	// maxFills is the default of Config.Fills.
	maxFills = 64
	// spareInodes are left to others.
	spareInodes = 1024
)

// Config is what a Cache needs.
type Config struct {
	// Dir holds the files, and is made if need be. Required. Files with other names than the cache gives stay as they are.
	Dir string
	// Size is what the files may take, in bytes. With 0 nothing is kept, and what an earlier process kept is removed.
	Size int64
	// Transit is what arrivals may take besides, in bytes. With 0 there are none.
	Transit int64
	// Keep is what must stay free on the file system, in bytes.
	Keep int64
	// Fills is how many layers may be filled at once; each takes two file descriptors and about 1 MiB. Default and at most 64.
	Fills int

	// Peers are the other nodes. Nil: there are none.
	Peers Peers
	// Find answers the layer that a peer wants filled. Required with Peers.
	Find func(ctx context.Context, digest string) (blobs.Layer, error)
	// Unneeded answers those of the digests whose bytes must go. Nil: none must.
	Unneeded func(ctx context.Context, digests []string) ([]string, error)

	// Disk is called before each call to the disk, with its verb, and counts as a part of it. For tests; nil in a release.
	Disk func(verb string) error
	// Log hears what fails. Default: discard.
	Log *slog.Logger
}

// Validate fills the defaults in and names the first field that is out of bounds.
func (c *Config) Validate() error {
	switch {
	case c.Dir == "":
		return errors.New("cache: Dir is required")
	case c.Size < 0 || c.Transit < 0 || c.Keep < 0 || c.Fills < 0:
		return fmt.Errorf("cache: Size, Transit, Keep and Fills are %d, %d, %d and %d, expected 0 or more", c.Size, c.Transit, c.Keep, c.Fills)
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

// Figures are what a Cache has done and holds.
type Figures struct {
	// Reads by how they began: at a whole file, at a fill that ran, at a fill of their own, at the source.
	Hits, Joined, Filled, Passed uint64
	// Fallbacks are reads that left the cache for the source.
	Fallbacks uint64
	// Bytes that readers took from the disk, that fills took from peers and from the source, and that peers were given.
	Served, FromPeers, FromSource, ToPeers uint64
	// Layers that were removed: for others, for free space, as damaged or gone from the disk, as unneeded or lost.
	Evicted, GivenWay, Damaged, Purged uint64
	// FailedFills ended before their layer was whole; PeerFailures are peers that were then left alone.
	FailedFills, PeerFailures uint64
	// Bytes is what files take, and fills will. Limit is Config.Size, or less on a disk with less room.
	Bytes, Limit, Layers, Fills int64
	// Failing is true while the disk is left alone, for reads or for fills.
	Failing bool
}

// pace judges a disk or a peer by the time that is spent waiting for it.
type pace struct {
	spent time.Duration
	bytes int
}

// errSlow ends the use of what is too slow.
var errSlow = errors.New("too slow")

// left is how long the next call may take.
func (p *pace) left() time.Duration { return patience - p.spent }

// note counts a call, and answers errSlow when paceBytes take longer than within.
func (p *pace) note(began time.Time, bytes int, within time.Duration) error {
	p.spent += time.Since(began)
	if p.spent >= within {
		return errSlow
	}
	if p.bytes += bytes; p.bytes >= paceBytes {
		*p = pace{}
	}
	return nil
}
