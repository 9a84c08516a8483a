package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// regionLayer says where a key is stored, according to the state at a log index.
type regionLayer struct {
	paced.Layer
	index uint64
	// regional is false if only the home store can have the key: it is the only store, or the key is not that of a layer.
	regional bool
	// live is false for a layer that is lost or marked for deletion.
	live bool
	// holders are the stores with a recorded copy, in the order of Stores. Unless live is true, they are all stores.
	holders []RegionStore
}

// isIn reports whether a region's store has a recorded copy.
func (l regionLayer) isIn(region string) bool {
	return l.live && slices.ContainsFunc(l.holders, func(s RegionStore) bool { return s.Region == region })
}

func (r *Regions) locate(ctx context.Context, read meta.Read, key string) (l regionLayer, err error) {
	l.Key = key
	err = r.cfg.Ledger.View(ctx, read, func(v *meta.View) error {
		l.index = v.Index()
		object, err := v.Object(r.cfg.StoreName, key)
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN || object.GetUploading() != nil {
			return nil
		}
		stores := v.RegionStores()
		rows := stores.GetStores()
		l.regional, l.Size = !r.isSingle(v), object.GetCondemned().GetSize()
		if d := meta.Digest(object.GetLive().GetDigest()); d != "" {
			var blob *metav1.Blob
			blob, err = v.StoredBlob(d)
			l.Digest, l.Size, l.live = d.String(), blob.GetSize(), !blob.GetLost()
			if l.live {
				rows = stores.Holders(blob)
			}
		}
		l.holders = r.describe(v, rows)
		return err
	})
	return l, err
}

// Fallback returns a store that reads a layer from another region if home, this node's store, lacks it or fails. It never
// reports a live layer as missing: Run drops the copies that are, and the last one marks the layer as lost. All other calls go to home.
func (r *Regions) Fallback(home blobs.Store) blobs.Store { return regionSource{home, r} }

type regionSource struct {
	blobs.Store
	r *Regions
}

// find locates a key. If the state is unreadable, only the home store is used.
func (s regionSource) find(ctx context.Context, key string) regionLayer {
	l, err := s.r.locate(ctx, meta.Read{Local: true}, key)
	l.regional = l.regional && err == nil
	for i, store := range l.holders {
		if store.Region == s.r.cfg.Home {
			l.holders[i].Blobs = s.Store
		}
	}
	return l
}

// Presign implements blobs.Store. It redirects only to a recorded copy in the home store.
func (s regionSource) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	l := s.find(ctx, key)
	if !l.regional {
		return s.Store.Presign(ctx, key, lifetime)
	}
	copies := s.r.copiesIn(l.Layer, l.holders)
	if !l.isIn(s.r.cfg.Home) || !copies.startsAtHome() {
		return "", blobs.ErrUnsupported
	}
	return presignReadable(ctx, s.Store, l.Layer, lifetime, copies.primaryFailed)
}

// presignReadable presigns a layer only if the store can read it, because a redirected client cannot fall back to another copy.
func presignReadable(ctx context.Context, store blobs.Source, l paced.Layer, lifetime time.Duration, failed func(error)) (string, error) {
	url, err := store.Presign(ctx, l.Key, lifetime)
	if err != nil {
		return "", err
	}
	hasExtraBytes, err := readLastByte(ctx, store, l)
	if err != nil {
		failed(err)
		return "", err
	}
	if hasExtraBytes { // The client would receive them.
		return "", blobs.ErrUnsupported
	}
	return url, nil
}

// readLastByte detects a missing, truncated, longer or unreadable object with one request.
func readLastByte(ctx context.Context, store blobs.Source, l paced.Layer) (hasExtraBytes bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	length := min(l.Size, 1)
	body, err := store.Open(ctx, l.Key, l.Size-length, -1)
	if err != nil {
		return false, err
	}
	n, err := io.Copy(io.Discard, io.LimitReader(body, length+1))
	if err == nil && n < length {
		err = fmt.Errorf("read %s: %w", l.Key, io.ErrUnexpectedEOF)
	}
	return n > length, errors.Join(err, body.Close())
}

// Stat implements blobs.Store.
func (s regionSource) Stat(ctx context.Context, key string) (int64, error) {
	l := s.find(ctx, key)
	if !l.regional {
		return s.Store.Stat(ctx, key)
	}
	failure := blobs.ErrNotFound
	for copies := s.r.copiesIn(l.Layer, l.holders); len(copies.stores) > 0; copies = copies.rest() {
		size, err := copies.stores[0].Blobs.Stat(ctx, key)
		if err == nil && (size >= l.Size || !l.live) {
			return size, nil
		}
		if err == nil {
			err = blobs.ErrCorrupt
		}
		copies.primaryFailed(err)
		failure = undecided(err, failure)
	}
	return 0, l.explain(failure)
}

// explain returns the error for a read that has failed in all stores that respond.
func (l regionLayer) explain(err error) error {
	for _, store := range l.holders {
		if !store.mayRespond() && !errors.Is(store.Err, errDeclaredLost) {
			return unavailable("read "+l.Key, storeError(store.Region, store.Err))
		}
	}
	if l.live && isDamage(err) {
		return unavailable("read "+l.Key, err)
	}
	return err
}

// Open implements blobs.Store.
func (s regionSource) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	l := s.find(ctx, key)
	if !l.regional {
		return s.Store.Open(ctx, key, offset, length)
	}
	if length < 0 {
		length = l.Size - offset
	}
	if offset < 0 || length < 0 || length > l.Size-offset {
		return nil, fmt.Errorf("open %s: %d bytes from %d are outside its %d", key, length, offset, l.Size)
	}
	copies := s.r.copiesIn(l.Layer, l.holders)
	copies.verify = l.live
	awaited := l.live && !l.isIn(s.r.cfg.Home)
	if awaited {
		s.r.remoteReads.Add(1)
		if _, ok := s.r.destination(ctx, s.r.cfg.Home); ok && len(copies.stores) > 0 {
			in := &followingStream{ctx: ctx, fetcher: s.r.newFetcher(s.r.cfg.Home, l), home: s.Store, offset: offset, end: offset + length}
			return &fallbackStream{ctx: ctx, copies: followedCopies{copies}, in: in, offset: offset, end: offset + length}, nil
		}
	}
	in, err := copies.open(ctx, offset, length)
	if err != nil && awaited && length == l.Size { // The region may have been cut off before it recorded its copy.
		in, err = openVerified(ctx, s.Store, l.Layer, offset, length)
	}
	if err != nil && awaited && len(copies.stores) == 0 {
		err = s.r.relay(ctx, l)
		if err == nil {
			in, err = s.Store.Open(ctx, key, offset, length)
		}
	}
	if err != nil {
		return nil, l.explain(err)
	}
	return in, nil
}

// regionCopies implements layerCopies with the first of some stores, and the others as the fallback.
type regionCopies struct {
	r      *Regions
	layer  paced.Layer
	stores []RegionStore
	// verify makes a read of the whole layer from another region check its digest. A download does that itself.
	verify bool
}

// copiesIn returns the copies that are worth trying. Those that may be damaged come last.
func (r *Regions) copiesIn(l paced.Layer, stores []RegionStore) regionCopies {
	var first, last []RegionStore
	for _, s := range stores {
		switch {
		case s.mayRespond() && !r.watched[s.Region].suspects.has(l.Key):
			first = append(first, s)
		case s.mayRespond() || s.Region == r.cfg.Home:
			last = append(last, s)
		}
	}
	return regionCopies{r: r, layer: l, stores: slices.Concat(first, last)}
}

func (c regionCopies) rest() regionCopies { return regionCopies{c.r, c.layer, c.stores[1:], c.verify} }

func (c regionCopies) startsAtHome() bool { return c.stores[0].Region == c.r.cfg.Home }

func (c regionCopies) open(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	if len(c.stores) == 0 {
		return nil, fmt.Errorf("read %s: %w", c.layer.Key, blobs.ErrNotFound)
	}
	stream := &fallbackStream{ctx: ctx, copies: c, offset: offset, end: offset + length}
	if err := stream.open(); err != nil {
		return nil, err
	}
	return stream, nil
}

// openPrimary opens the first store. If another store can continue, the stream fails as soon as a probe of the first does.
func (c regionCopies) openPrimary(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	if c.startsAtHome() || len(c.stores) == 1 {
		return c.openFirst(ctx, offset, length)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.r.watched[c.stores[0].Region].last.Load().responding, func() { cancel(blobs.ErrUnavailable) })
	release := func() {
		stop()
		cancel(nil)
	}
	in, err := c.openFirst(ctx, offset, length)
	if err != nil {
		release()
		return nil, err
	}
	return releasingStream{in, release}, nil
}

func (c regionCopies) openFirst(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	if c.verify && !c.startsAtHome() {
		return openVerified(ctx, c.stores[0].Blobs, c.layer, offset, length)
	}
	return c.stores[0].Blobs.Open(ctx, c.layer.Key, offset, length)
}

func (c regionCopies) openFallback(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	return c.rest().open(ctx, offset, length)
}

func (c regionCopies) primaryFailed(err error) {
	if isDamage(err) || blobs.IsUnreadable(err) {
		c.r.suspect(c.layer, c.stores[0])
	}
}

func (regionCopies) primaryIsDamaged() bool { return false }

// followedCopies is the fallback of a followingStream, which is all stores.
type followedCopies struct{ regionCopies }

func (c followedCopies) openFallback(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	return c.open(ctx, offset, length)
}

func (followedCopies) primaryFailed(error) {}

// releasingStream calls release when it is closed.
type releasingStream struct {
	io.ReadCloser
	release func()
}

func (s releasingStream) Close() error {
	defer s.release()
	return s.ReadCloser.Close()
}

// HoldingTags returns a ledger whose stale views show the previous value of a tag whose layers this region cannot get.
func (r *Regions) HoldingTags(ledger meta.Ledger) meta.Ledger { return holdingLedger{ledger, r} }

type holdingLedger struct {
	meta.Ledger
	r *Regions
}

func (l holdingLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	return l.Ledger.View(ctx, read, func(v *meta.View) error {
		if v.Stale() {
			v.AwaitRegion(l.r.cfg.Home, func(blob *metav1.Blob) bool { return l.r.isReachable(v, blob) })
		}
		return fn(v)
	})
}
