package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxDownloads limits the layers that a node copies concurrently, for its queues and for readers.
const maxDownloads = 48

var errStopped = fmt.Errorf("the node is shutting down: %w", blobs.ErrUnavailable)

// regionQueue implements copyTarget with this node's share of one part of a region's queue. Each part has its own copier, so
// that a fill does not delay pushed layers.
type regionQueue struct {
	*Regions
	region, name string
	backlog      bool
}

// startCopiers starts the copiers for a region's queue in wg.
func (r *Regions) startCopiers(ctx context.Context, wg *sync.WaitGroup, region string) {
	queues := []regionQueue{{r, region, "pushed layers for " + region, false}, {r, region, "older layers for " + region, true}}
	for _, queue := range queues {
		wg.Go(func() {
			copier := newLayerCopier(queue, nil)
			runStep(ctx, "read the queue of "+queue.name, copier.dispatch)
			copier.workers.Wait()
		})
	}
}

func (q regionQueue) readPage(ctx context.Context, after *metav1.ReplicaCopy) (page []queuedLayer, next *metav1.ReplicaCopy, err error) {
	if after == nil && q.backlog {
		after = &metav1.ReplicaCopy{}
	}
	nodes := q.nodesOf(q.region)
	if _, ok := q.destination(ctx, q.region); !ok || !slices.Contains(nodes, q.cfg.Peers.Self()) { // Check reports unusable stores.
		return nil, nil, nil
	}
	err = q.localView(ctx, func(v *meta.View) error {
		copies, more, err := v.RegionCopies(q.region, after, pageSize)
		for _, c := range copies {
			if c.GetIndex() == 0 && !q.backlog {
				return nil
			}
			if rankNodes(nodes, c.GetKey())[0] != q.cfg.Peers.Self() {
				continue
			}
			if blob, _ := v.StoredBlob(meta.Digest(c.GetDigest())); q.isReachable(v, blob) { // copyLayer reports an error.
				page = append(page, queuedLayer{ReplicaCopy: c, size: blob.GetSize()})
			}
		}
		if more {
			next = copies[len(copies)-1]
		}
		return err
	})
	if next != nil { // A long queue of layers that this node cannot copy must not occupy a core.
		pace.Sleep(ctx, scanPause)
	}
	return page, next, err
}

// destination returns a region's store if it can receive layers, and another store responds.
func (r *Regions) destination(ctx context.Context, region string) (_ RegionStore, ok bool) {
	stores := slices.DeleteFunc(r.Stores(ctx), func(s RegionStore) bool { return !s.mayRespond() })
	for _, s := range stores {
		if s.Region == region {
			return s, s.Err == nil && s.accepts() && len(stores) > 1
		}
	}
	return RegionStore{}, false
}

func (q regionQueue) copyLayer(ctx context.Context, l queuedLayer) error {
	reader := unlimited
	if q.backlog {
		reader = q.watched[q.region].limited
	}
	for {
		response, err := q.serveFetch(ctx, q.region, &clusterv1.FetchRequest{Key: l.GetKey()}, reader)
		if response.GetStored() || errors.Is(err, errNotLive) {
			return nil
		}
		if err != nil {
			return err
		}
		health.Progress(ctx) // The stores' timeouts end a stalled download.
	}
}

func (q regionQueue) reportCopies(ctx context.Context, err error) {
	health.Done(health.Part(ctx, "copy "+q.name), err, time.Time{})
}

type downloadID struct{ region, key string }

// download is a running copy of a layer to a region's store.
type download struct {
	regionLayer
	region string
	reader *paced.Reader
	// buffered is closed when the cache offers the layer's bytes, stored when the store has them, and done at the end.
	buffered, stored, done chan struct{}
	// err may be read once done is closed.
	err error
}

// downloads holds a node's running downloads.
type downloads struct {
	starts chan *download

	mu sync.Mutex
	// byKey is nil after Run has ended.
	byKey map[downloadID]*download
}

// join returns the download of a layer, and starts it if necessary. It returns nil if too many are running.
func (all *downloads) join(region string, l regionLayer, reader *paced.Reader) (*download, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKey == nil {
		return nil, errStopped
	}
	d := all.byKey[downloadID{region, l.Key}]
	if d == nil && len(all.byKey) < maxDownloads {
		d = &download{regionLayer: l, region: region, reader: reader}
		d.buffered, d.stored, d.done = make(chan struct{}), make(chan struct{}), make(chan struct{})
		all.byKey[downloadID{region, l.Key}] = d
		all.starts <- d
	}
	return d, nil
}

// runDownloads runs the downloads until ctx is canceled. They outlast the requests that start them.
func (r *Regions) runDownloads(ctx context.Context) {
	all := &r.downloads
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		select {
		case d := <-all.starts:
			wg.Go(func() {
				d.err = r.download(ctx, d)
				all.mu.Lock()
				defer all.mu.Unlock()
				delete(all.byKey, downloadID{d.region, d.Key})
				close(d.done)
			})
		case <-ctx.Done():
			all.mu.Lock()
			all.byKey = nil
			all.mu.Unlock()
			return
		}
	}
}

// download copies a layer to a region's store unless it is there, verifies it, and records the copy.
func (r *Regions) download(ctx context.Context, d *download) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ctx = health.Part(ctx, "copy "+d.Key+" to "+d.region)
	store, ok := r.destination(ctx, d.region)
	if !ok {
		return storeError(d.region, fmt.Errorf("cannot receive layers now: %w", blobs.ErrUnavailable))
	}
	checkpoints := job.Checkpoints{Ledger: r.cfg.Ledger, Actor: regionActor, Scope: fmt.Sprint("region ", store.ID)}
	verifier := unlimited.Resuming(checkpoints, 0)
	target := &r.watched[d.region].target
	needed, err := target.needsCopy(ctx, verifier, store.Blobs, d.Layer)
	if err != nil {
		return err
	}
	if needed {
		source := &bufferingSource{Source: regionSource{store.Blobs, r}, r: r, d: d}
		defer source.close()
		err := d.reader.Resuming(checkpoints, 0).CopyKey(ctx, store.Keys, source, d.Layer)
		r.watched[d.region].noteCopy(err)
		if err != nil && r.cfg.CopyFailed != nil {
			r.cfg.CopyFailed(d.region)
		}
		if errors.Is(err, blobs.ErrCorrupt) {
			r.suspect(d.Layer, d.holders...)
		}
		if err != nil {
			return err
		}
		if err := target.readBack(ctx, verifier, store.Blobs, d.Layer); err != nil {
			return err
		}
		r.copiedBytes.Add(d.Size)
	}
	close(d.stored)
	return r.note(ctx, &metav1.NoteRegionCopies{Store: store.ID, Copied: copyOf(d.Layer)})
}

func copyOf(l paced.Layer) []*metav1.ReplicaCopy {
	d, _ := meta.ParseDigest(l.Digest) // Apply rejects an invalid digest.
	return []*metav1.ReplicaCopy{{Digest: d.Bytes(), Key: l.Key}}
}

func (r *Regions) note(ctx context.Context, note *metav1.NoteRegionCopies) error {
	return r.propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteRegionCopies{NoteRegionCopies: note}})
}

// bufferingSource reads the layer of a download from other regions through the node's disk, where readers can follow it. The
// readers of a small layer, and of a copy that continues from a checkpoint, wait for the home store instead.
type bufferingSource struct {
	blobs.Source
	r       *Regions
	d       *download
	arrival *cache.Arrival
}

func arrivalName(key string) string { return "region " + key }

func (s *bufferingSource) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	remote := blobs.Layer{Digest: s.d.Digest, Size: s.d.Size, Open: s.r.copiesIn(s.d.Layer, s.d.holders).open}
	if offset > 0 || s.d.Size <= smallLayer || s.arrival != nil || s.d.region != s.r.cfg.Home {
		return remote.Open(ctx, offset, length)
	}
	s.arrival = s.r.cfg.Cache().Arrive(remote)
	s.arrival.Lend(arrivalName(key))
	close(s.d.buffered)
	return s.arrival.Open(ctx, remote, offset, length)
}

func (s *bufferingSource) close() {
	if s.arrival != nil {
		s.arrival.Close()
	}
}
