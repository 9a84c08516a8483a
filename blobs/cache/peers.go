package cache

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// For each layer, all nodes compute the same ranking of the nodes (rendezvous hashing). A fill asks the nodes that rank
// before its own to fill the layer too, and reads from the first that does. Nodes that rank after it are asked only for a
// complete copy. The first node that admits the layer is therefore the only one that reads the source, however many start
// at once. A fill waits only for fills that rank before it, so fills cannot deadlock, even if nodes disagree about
// membership. Large layers take a shortcut, which claim.go describes.

const (
	// maxPeers is how many peers a fill tries before it uses the source.
	maxPeers = 3
	// copySearchTimeout limits the search for a complete copy.
	copySearchTimeout = time.Second
	// pieceBlocks is the maximum number of blocks per response, and maxPeerRequests limits the requests served
	// concurrently. Pieces are requested one at a time, because a stream would fill its flow-control window of many MiB
	// while the receiver's disk is slow.
	pieceBlocks     = 4
	maxPeerRequests = 128
	// catchUpBlocks is how far ahead of a fill a peer may ask and still wait for it. It covers the blocks that a restart
	// discards.
	catchUpBlocks = 2*dirtyBytes/blockSize + nearBlocks
	// maxPeerRetries limits consecutive retries after a timeout, for a peer that is still supplying other fills.
	maxPeerRetries = 3
)

// errPeerTimeout means that a peer did not respond in time.
var errPeerTimeout = errors.New("timed out waiting for a response")

// ErrNotHere means that a node is healthy but cannot supply the layer.
var ErrNotHere = errors.New("the layer is not in this node's cache")

// Peers connects to the caches of the other nodes. It must be safe for concurrent use.
type Peers interface {
	// Nodes returns the ID of this node and those of the other nodes that appear to be alive.
	Nodes() (self string, others []string)
	// Ask calls Cache.Answer on the given node.
	Ask(ctx context.Context, node string, q Question) ([]byte, error)
}

// Question is a peer's request for the bytes of a layer, starting at Offset.
type Question struct {
	Digest string `json:"digest"`
	Offset int64  `json:"offset"`
	// Fill asks the node to start a fill if necessary, and indicates that the requester will wait for it.
	Fill bool `json:"fill"`
	// Arrival, if set, is used instead of Digest to request the arrival that is lent under this name.
	Arrival string `json:"arrival,omitempty"`
	// Claimant, if set with Fill, is the ID of the requester, which offers to read the source itself into File. An empty
	// response accepts the offer. Without Claimant, File names the accepted fill that the requester will wait for.
	Claimant string `json:"claimant,omitempty"`
	File     string `json:"file,omitempty"`
}

// Answer serves a peer's request. It returns at least one byte, and at most four blocks of the data that is available. It
// returns no bytes and no error only to accept the offer of a Question.Claimant.
func (c *Cache) Answer(ctx context.Context, q Question) ([]byte, error) {
	select {
	case c.peerSlots <- struct{}{}:
		defer func() { <-c.peerSlots }()
	default:
		return nil, ErrNotHere
	}
	e, accepted := c.acquireForPeer(ctx, q)
	if accepted {
		return nil, nil
	}
	if e == nil {
		return nil, ErrNotHere
	}
	f := &file{c: c, entry: e, arrival: q.Arrival != ""}
	defer f.close()
	first := q.Offset / blockSize
	if err := f.await(ctx, first); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotHere, err)
	}
	var end int64
	c.locked(func() { end = min(first+pieceBlocks, e.ready) })
	piece := make([]byte, min(end*blockSize, e.size)-q.Offset)
	if err := f.readForPeer(ctx, piece, q.Offset); err != nil {
		return nil, err
	}
	c.locked(func() { c.stats.ToPeers += uint64(len(piece)) })
	return piece, nil
}

// acquireForPeer returns the entry that can serve q and registers the caller as its reader. It returns nil if there is
// none, and true if it has accepted the peer's claim instead.
func (c *Cache) acquireForPeer(ctx context.Context, q Question) (_ *entry, accepted bool) {
	reads, fills := c.disk.usable()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !reads || !c.running {
		return nil, false
	}
	if q.Arrival != "" {
		e := c.arrivalByName(q.Arrival)
		if e == nil || q.Offset < 0 || q.Offset >= e.size {
			return nil, false
		}
		e.readers++
		return e, false
	}
	fillRequested := q.Fill && q.Offset == 0 && c.cfg.Size > 0
	if fillRequested {
		c.requests.count(q.Digest, len(c.entries))
		if fills && c.acceptClaim(q) {
			return nil, true
		}
	}
	if e := c.entries[q.Digest]; fills && c.cfg.Find != nil && ((e == nil && fillRequested) || (e != nil && e.paused && q.Fill)) {
		c.mu.Unlock()
		layer, err := c.cfg.Find(ctx, q.Digest)
		c.mu.Lock()
		if e := c.entries[layer.Digest]; err == nil && e == nil && fillRequested {
			c.startFill(layer, peersFirst)
		} else if err == nil && e != nil {
			c.resumeFill(e, layer, peersFirst)
		}
	}
	e := c.entries[q.Digest]
	if e == nil || q.Offset < 0 || q.Offset >= e.size || (!q.Fill && !e.isComplete() && (q.File != e.name || e.resumed)) {
		return nil, false
	}
	if q.Offset/blockSize > e.ready+catchUpBlocks { // the peer has resumed its fill far ahead of this one
		return nil, false
	}
	c.addReader(e)
	return e, false
}

// peerReader reads a layer from peers for one fill. It is not safe for concurrent use.
type peerReader struct {
	c *Cache
	layout
	// self is the ID of this node.
	self string
	// candidates are the remaining peers, starting with the current one. supplier is the peer that has sent bytes, if
	// any.
	candidates []candidate
	supplier   string
	// piece is the unread remainder of the last response.
	piece []byte
	// next is the request for the bytes after piece, or nil. It runs while the fill hashes and writes piece.
	next *pieceRequest
	pace pace
	// retries counts the retries since the last response.
	retries int
}

type candidate struct {
	node string
	rank uint64
	// fill is true if this node may wait for the peer's fill: the peer ranks before it, or has claimed the layer.
	fill bool
	// claimed is the name of the peer's file if it has claimed the layer.
	claimed string
	// received is the peer's value in Cache.received at its last response.
	received int64
}

func (c *Cache) newPeerReader(target layout) peerReader {
	reader := peerReader{c: c, layout: target}
	if c.cfg.Peers == nil {
		return reader
	}
	rank := func(node string) uint64 {
		sum := sha256.Sum256([]byte(node + " " + target.digest))
		return binary.BigEndian.Uint64(sum[:])
	}
	self, others := c.cfg.Peers.Nodes()
	selfRank := rank(self)
	var claimed claim
	reader.self = self
	c.locked(func() { claimed = c.takeClaim(target.digest) })
	for _, node := range others {
		r := rank(node)
		peer := candidate{node: node, rank: r, fill: r < selfRank}
		if node == claimed.node {
			peer = candidate{node: node, fill: true, claimed: claimed.name} // rank 0 is asked first
		}
		reader.candidates = append(reader.candidates, peer)
	}
	c.locked(func() {
		maps.DeleteFunc(c.peerBackoff, func(_ string, until time.Time) bool { return time.Now().After(until) })
		maps.DeleteFunc(c.received, func(node string, _ int64) bool { return !slices.Contains(others, node) })
		reader.candidates = slices.DeleteFunc(reader.candidates, func(p candidate) bool { return !c.peerBackoff[p.node].IsZero() })
	})
	slices.SortFunc(reader.candidates, func(a, b candidate) int { return cmp.Compare(a.rank, b.rank) })
	reader.candidates = reader.candidates[:min(len(reader.candidates), maxPeers)]
	return reader
}

// read copies bytes starting at offset, which must be where the previous read ended. It returns 0 if no peer supplies
// more.
func (r *peerReader) read(ctx context.Context, p []byte, offset int64) int {
	for len(r.piece) == 0 && len(r.candidates) > 0 && ctx.Err() == nil {
		peer := r.candidates[0]
		timeout, timeoutIsFailure := r.timeoutFor(peer)
		if timeout <= 0 {
			break
		}
		if r.next == nil {
			r.next = r.request(ctx, peer, offset, timeout)
		}
		received := r.next.received
		err := r.fetchPiece(ctx, peer, offset)
		if err == nil {
			break
		}
		if errors.Is(err, errClaimAccepted) { // from now on, wait for no other fill
			r.candidates = r.candidates[1:]
			for i := range r.candidates {
				r.candidates[i].fill, r.candidates[i].claimed = false, ""
			}
			continue
		}
		if errors.Is(err, errPeerTimeout) && timeoutIsFailure && r.retries < maxPeerRetries && r.c.receivedFrom(peer.node) > received {
			r.extendDeadlines()
			continue
		}
		if !errors.Is(err, ErrNotHere) && ctx.Err() == nil && (timeoutIsFailure || !errors.Is(err, errPeerTimeout)) {
			r.c.backOff(ctx, peer.node, failureBackoff, err)
		}
		r.candidates = r.candidates[1:]
		if r.supplier != "" {
			r.candidates = nil
		}
	}
	n := copy(p, r.piece)
	r.piece = r.piece[n:]
	return n
}

// extendDeadlines resets the timeouts for a busy peer and for the fill's readers. Falling back to the source would only
// add load.
func (r *peerReader) extendDeadlines() {
	r.retries, r.pace = r.retries+1, pace{}
	r.c.locked(func() {
		if e := r.c.entries[r.digest]; e != nil {
			e.lastProgress = time.Now()
		}
	})
}

func (c *Cache) receivedFrom(node string) (bytes int64) {
	c.locked(func() { bytes = c.received[node] })
	return bytes
}

// timeoutFor returns the timeout for a request to peer, and whether exceeding it counts as a failure of the peer. Until
// the first byte arrives, all peers share one callTimeout, so that the fill's readers do not time out. The search for a
// complete copy gets less time, because other nodes may be waiting for this fill.
func (r *peerReader) timeoutFor(peer candidate) (timeout time.Duration, timeoutIsFailure bool) {
	switch {
	case r.supplier != "":
		return callTimeout, true
	case peer.fill:
		return r.pace.remaining(), true
	}
	return copySearchTimeout - r.pace.spent, false
}

// pieceRequest is a request to a peer. piece and err may be read once done is closed.
type pieceRequest struct {
	// received is the peer's value in Cache.received when the request began.
	received int64

	done  chan struct{}
	piece []byte
	err   error
}

// request starts a request for the bytes at offset.
func (r *peerReader) request(ctx context.Context, peer candidate, offset int64, timeout time.Duration) *pieceRequest {
	req, began := &pieceRequest{received: r.c.receivedFrom(peer.node), done: make(chan struct{})}, time.Now()
	q := Question{Digest: r.digest, Offset: offset, Fill: peer.fill && peer.claimed == "", File: peer.claimed}
	if q.Fill && offset == 0 && r.size >= largeFill {
		q.Claimant, q.File = r.self, r.name
	}
	go func() {
		defer close(req.done)
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		req.piece, req.err = r.c.cfg.Peers.Ask(ctx, peer.node, q)
		switch {
		case req.err != nil && time.Since(began) >= timeout:
			req.err = errPeerTimeout
		case req.err == nil && len(req.piece) == 0 && q.Claimant != "":
			req.err = errClaimAccepted
		case req.err == nil && (len(req.piece) == 0 || int64(len(req.piece)) > r.size-offset):
			req.err = fmt.Errorf("got %d bytes, expected 1 to %d", len(req.piece), r.size-offset)
		}
	}()
	return req
}

// wait waits for the request in progress, if any. The caller must first cancel the context that it passed to read.
func (r *peerReader) wait() {
	if r.next != nil {
		<-r.next.done
	}
}

// fetchPiece waits for r.next and requests the following piece. A peer's throughput is measured over all that it sends
// to this node, because fills that share a link are each slow but would be no faster at the source.
func (r *peerReader) fetchPiece(ctx context.Context, peer candidate, offset int64) error {
	began := time.Now()
	<-r.next.done
	piece, err := r.next.piece, r.next.err
	r.next = nil
	if err != nil {
		r.pace.spent += time.Since(began)
		return err
	}
	seen := peer.received
	r.c.locked(func() {
		r.c.stats.FromPeers += uint64(len(piece))
		r.c.received[peer.node] += int64(len(piece))
		r.candidates[0].received = r.c.received[peer.node]
	})
	r.piece, r.retries = piece, 0
	if r.supplier == "" { // time to first byte does not indicate throughput
		r.supplier, r.pace = peer.node, pace{}
	} else {
		err = r.pace.record(began, int(max(r.candidates[0].received-seen, 0)), slowPeerTimeout)
	}
	offset += int64(len(piece))
	if offset == r.size {
		return nil
	}
	if err == nil {
		r.next = r.request(ctx, peer, offset, callTimeout)
	}
	return err // the piece is used in any case
}

// reportCorrupt backs off from the peer that supplied a layer with the wrong digest.
func (r *peerReader) reportCorrupt(ctx context.Context) {
	if r.supplier != "" {
		r.c.backOff(ctx, r.supplier, corruptPeerBackoff, fmt.Errorf("the data it sent does not match the digest %s", r.digest))
	}
}

// backOff stops using a peer for the duration d.
func (c *Cache) backOff(ctx context.Context, node string, d time.Duration, cause error) {
	var shouldLog bool
	c.locked(func() {
		shouldLog = time.Now().After(c.peerBackoff[node])
		if until := time.Now().Add(d); until.After(c.peerBackoff[node]) {
			c.peerBackoff[node] = until
		}
		if shouldLog {
			c.stats.PeerFailures++
		}
	})
	if shouldLog {
		c.cfg.Log.InfoContext(ctx, "temporarily not requesting layers from a node", "node", node, "for", d, "why", cause)
	}
}
