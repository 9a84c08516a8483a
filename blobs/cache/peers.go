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

// Every layer puts the nodes into an order of its own, which all nodes compute alike (rendezvous hashing). A fill asks the nodes before
// its own to fill the layer too, and follows the first that does. Those after it are asked only for a whole copy. So the first node
// that takes the layer is the only one that reads the source, however many begin at the same moment. And a fill waits only for fills
// earlier in the order, so no two wait for each other, also while nodes differ on who is there.

const (
	// maxAsked is how many peers a fill asks before it goes to the source.
	maxAsked = 3
	// copyTime is how long it looks for a whole copy.
	copyTime = time.Second
	// pieceBlocks bounds one answer, and maxAnswers those that are made at once. Pieces are asked for one by one and not streamed, since
	// a stream would fill its window of many MiB while the disk of its reader is slow.
	pieceBlocks = 4
	maxAnswers  = 128
	// maxAgain is how often in a row a late answer is asked for again, from a peer that gives other fills their bytes meanwhile.
	maxAgain = 3
)

// errLate is a question that a peer has not answered in time.
var errLate = errors.New("timed out waiting for a response")

// ErrNotHere is the answer of a node that works, and does not give the layer.
var ErrNotHere = errors.New("the layer is not in this node's cache")

// Peers is the way to the caches of the other nodes. Safe for concurrent use.
type Peers interface {
	// Nodes answers the ids of this node, and of the others that seem to be alive.
	Nodes() (self string, others []string)
	// Ask answers what Answer does on that node.
	Ask(ctx context.Context, node string, q Question) ([]byte, error)
}

// Question asks for the bytes of a layer from Offset on.
type Question struct {
	Digest string `json:"digest"`
	Offset int64  `json:"offset"`
	// Fill says that the asker waits for a fill, and wants one begun.
	Fill bool `json:"fill"`
	// Arrival asks for what is lent under this name, in the place of a digest.
	Arrival string `json:"arrival,omitempty"`
}

// Answer gives a peer at least one byte, and as many more of a piece as are there.
func (c *Cache) Answer(ctx context.Context, q Question) ([]byte, error) {
	select {
	case c.answering <- struct{}{}:
		defer func() { <-c.answering }()
	default:
		return nil, ErrNotHere
	}
	e := c.offer(ctx, q)
	if e == nil {
		return nil, ErrNotHere
	}
	f := &file{c: c, entry: e, arrival: q.Arrival != ""}
	defer f.close()
	var piece []byte
	for first, i := q.Offset/blockSize, q.Offset/blockSize; i == first || i < first+pieceBlocks && f.has(i); i++ {
		bytes, _, err := f.read(ctx, i)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotHere, err)
		}
		if i == first {
			bytes, piece = bytes[q.Offset%blockSize:], make([]byte, 0, min(pieceBlocks*blockSize, e.size-q.Offset))
		}
		piece = append(piece, bytes...)
	}
	c.locked(func() { c.figures.ToPeers += uint64(len(piece)) })
	return piece, nil
}

// offer answers the entry that a question is answered from, of which the caller is then a reader; nil: there is none.
func (c *Cache) offer(ctx context.Context, q Question) *entry {
	reads, fills := c.disk.usable()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !reads || !c.running {
		return nil
	}
	if q.Arrival != "" {
		e := c.lent(q.Arrival)
		if e == nil || q.Offset < 0 || q.Offset >= e.size {
			return nil
		}
		e.readers++
		return e
	}
	wanted := q.Fill && q.Offset == 0 && c.cfg.Size > 0
	if wanted {
		c.asked.count(q.Digest, len(c.entries))
	}
	if wanted && fills && c.entries[q.Digest] == nil && c.cfg.Find != nil {
		c.mu.Unlock()
		layer, err := c.cfg.Find(ctx, q.Digest)
		c.mu.Lock()
		if err == nil && c.entries[layer.Digest] == nil {
			c.begin(layer)
		}
	}
	e := c.entries[q.Digest]
	if e == nil || q.Offset < 0 || q.Offset >= e.size || !q.Fill && !e.whole() {
		return nil
	}
	c.use(e)
	return e
}

// loan is what one fill gets from peers. Not safe for concurrent use.
type loan struct {
	c *Cache
	layout
	// candidates are still to be asked; the first is asked now. lender is who has given bytes.
	candidates []candidate
	lender     string
	// piece is what is left of the last answer.
	piece []byte
	pace  pace
	// again counts the questions that were repeated since the last answer.
	again int
}

type candidate struct {
	node string
	rank uint64
	// fill: it stands before this node.
	fill bool
	// given is Cache.given at its last answer.
	given int64
}

func (c *Cache) newLoan(of layout) loan {
	l := loan{c: c, layout: of}
	if c.cfg.Peers == nil {
		return l
	}
	rank := func(node string) uint64 {
		sum := sha256.Sum256([]byte(node + " " + of.digest))
		return binary.BigEndian.Uint64(sum[:])
	}
	self, others := c.cfg.Peers.Nodes()
	own := rank(self)
	for _, node := range others {
		r := rank(node)
		l.candidates = append(l.candidates, candidate{node: node, rank: r, fill: r < own})
	}
	c.locked(func() {
		maps.DeleteFunc(c.shunned, func(_ string, until time.Time) bool { return time.Now().After(until) })
		maps.DeleteFunc(c.given, func(node string, _ int64) bool { return !slices.Contains(others, node) })
		l.candidates = slices.DeleteFunc(l.candidates, func(p candidate) bool { return !c.shunned[p.node].IsZero() })
	})
	slices.SortFunc(l.candidates, func(a, b candidate) int { return cmp.Compare(a.rank, b.rank) })
	l.candidates = l.candidates[:min(len(l.candidates), maxAsked)]
	return l
}

// read copies bytes from offset on, which is where the last ended; 0: no peer gives more.
func (l *loan) read(ctx context.Context, p []byte, offset int64) int {
	for len(l.piece) == 0 && len(l.candidates) > 0 && ctx.Err() == nil {
		peer := l.candidates[0]
		within, fair := l.timeFor(peer)
		if within <= 0 {
			break
		}
		given := l.c.givenBy(peer.node)
		err := l.ask(ctx, peer, offset, within)
		if err == nil {
			break
		}
		if errors.Is(err, errLate) && fair && l.again < maxAgain && l.c.givenBy(peer.node) > given {
			l.bear()
			continue
		}
		if !errors.Is(err, ErrNotHere) && ctx.Err() == nil && (fair || !errors.Is(err, errLate)) {
			l.c.shun(ctx, peer.node, restTime, err)
		}
		if l.candidates = l.candidates[1:]; l.lender != "" {
			l.candidates = nil
		}
	}
	n := copy(p, l.piece)
	l.piece = l.piece[n:]
	return n
}

// bear gives a peer that is busy its patience anew, and the readers of the fill theirs: at the source they would only add to the load.
func (l *loan) bear() {
	l.again, l.pace = l.again+1, pace{}
	l.c.locked(func() {
		if e := l.c.entries[l.digest]; e != nil {
			e.progressed = time.Now()
		}
	})
}

func (c *Cache) givenBy(node string) (bytes int64) {
	c.locked(func() { bytes = c.given[node] })
	return bytes
}

// timeFor is how long a peer may take over its answer, and whether it has failed if it takes longer. Until the first byte all peers
// have one patience together, so that readers do not lose theirs. The search for a copy has less: other nodes may wait for this fill.
func (l *loan) timeFor(peer candidate) (within time.Duration, fair bool) {
	switch {
	case l.lender != "":
		return patience, true
	case peer.fill:
		return l.pace.left(), true
	}
	return copyTime - l.pace.spent, false
}

// ask gets the next piece. A peer's pace is that of all it gives to this node: where many fills share one way, each is slow, and none would
// be faster at the source.
func (l *loan) ask(ctx context.Context, peer candidate, offset int64, within time.Duration) error {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	piece, err := l.c.cfg.Peers.Ask(ctx, peer.node, Question{Digest: l.digest, Offset: offset, Fill: peer.fill})
	switch {
	case err != nil && time.Since(began) >= within:
		err = errLate
	case err == nil && (len(piece) == 0 || int64(len(piece)) > l.size-offset):
		err = fmt.Errorf("got %d bytes, expected 1 to %d", len(piece), l.size-offset)
	}
	if err != nil {
		l.pace.spent += time.Since(began)
		return err
	}
	seen := peer.given
	l.c.locked(func() {
		l.c.figures.FromPeers += uint64(len(piece))
		l.c.given[peer.node] += int64(len(piece))
		l.candidates[0].given = l.c.given[peer.node]
	})
	l.piece, l.again = piece, 0
	if l.lender == "" { // the wait for the first byte says nothing of the pace
		l.lender, l.pace = peer.node, pace{}
		return nil
	}
	if err := l.pace.note(began, int(max(l.candidates[0].given-seen, 0)), peerCrawl); err != nil && offset+int64(len(piece)) < l.size {
		return err // the piece counts all the same
	}
	return nil
}

// blame is for a layer with the wrong digest.
func (l *loan) blame(ctx context.Context) {
	if l.lender != "" {
		l.c.shun(ctx, l.lender, distrustTime, fmt.Errorf("the data it sent does not match the digest %s", l.digest))
	}
}

// shun leaves a peer alone for a while.
func (c *Cache) shun(ctx context.Context, node string, d time.Duration, why error) {
	var news bool
	c.locked(func() {
		news = time.Now().After(c.shunned[node])
		if until := time.Now().Add(d); until.After(c.shunned[node]) {
			c.shunned[node] = until
		}
		if news {
			c.figures.PeerFailures++
		}
	})
	if news {
		c.cfg.Log.InfoContext(ctx, "temporarily not requesting layers from a node", "node", node, "for", d, "why", why)
	}
}
