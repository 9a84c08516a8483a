package scan

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Users can request the scan of an image, a repository or a project. A request is a row in the metadata store, and an image
// fulfills it with any scan that ends after it. A new leader therefore repeats no scan (SCAN-10).

const (
	// requestBatch is the number of manifests of one request that a pipeline examines and queues at a time. The queue is
	// first in, first out, so large requests take turns.
	requestBatch = 20
	// maxActiveRequests limits the requests that a pipeline works on. The oldest ones come first.
	maxActiveRequests = 200
)

// requestKey identifies a request. One log entry can hold several.
type requestKey struct {
	index                uint64
	repositories, digest string
}

func keyOf(r *metav1.ScanRequest) requestKey {
	return requestKey{r.GetAsked().GetIndex(), r.GetRepositories(), string(r.GetDigest())}
}

// requestProgress is a pipeline's position in one request. Only poll uses it.
type requestProgress struct {
	// batch holds the queued items. next is the position of the following batch, and last is true if there is none.
	batch []workItem
	next  meta.ImageRef
	last  bool
}

func (r *requestProgress) done() bool { return r != nil && r.last && len(r.batch) == 0 }

// requestedItems holds the queued items of requests. It is safe for concurrent use.
type requestedItems struct {
	mu sync.Mutex // guards asked
	// asked is the log index of the newest request for each item.
	asked map[workItem]uint64
}

func (r *requestedItems) add(item workItem, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.asked == nil {
		r.asked = map[workItem]uint64{}
	}
	r.asked[item] = max(r.asked[item], index)
}

// index returns the log index of the newest request that waits for an item, or 0.
func (r *requestedItems) index(item workItem) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.asked[item]
}

// remove marks an item as processed, unless a request newer than index waits for it.
func (r *requestedItems) remove(item workItem, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.asked[item] <= index {
		delete(r.asked, item)
	}
}

// serveRequests queues the next images of the pending requests, and deletes the requests that all scanners have fulfilled.
func (t *term) serveRequests(ctx context.Context) error {
	var requests []*metav1.ScanRequest
	err := t.view(ctx, func(v *meta.View) (err error) {
		v.SkipHotRows()
		requests, err = v.ScanRequests(func(*metav1.ScanRequest) bool { return true })
		for _, p := range t.pipelines {
			err = cmp.Or(err, p.advanceRequests(v, requests))
		}
		return err
	})
	for _, r := range requests {
		if err == nil && !slices.ContainsFunc(t.pipelines, func(p *pipeline) bool { return !p.progress[keyOf(r)].done() }) {
			err = t.propose(ctx, &metav1.Command{Kind: &metav1.Command_FinishScan{FinishScan: &metav1.FinishScan{Request: r}}})
		}
	}
	return err
}

func (p *pipeline) advanceRequests(v *meta.View, requests []*metav1.ScanRequest) error {
	pending, active := map[requestKey]bool{}, 0
	for _, r := range requests {
		key := keyOf(r)
		pending[key] = true
		if active == maxActiveRequests || p.progress[key].done() {
			continue
		}
		active++
		if p.progress[key] == nil {
			p.progress[key] = &requestProgress{}
		}
		if err := p.advanceRequest(v, r, p.progress[key]); err != nil {
			return err
		}
	}
	maps.DeleteFunc(p.progress, func(key requestKey, _ *requestProgress) bool { return !pending[key] })
	return nil
}

// advanceRequest queues the next batch of a request once the previous one is processed.
func (p *pipeline) advanceRequest(v *meta.View, r *metav1.ScanRequest, at *requestProgress) error {
	at.batch = slices.DeleteFunc(at.batch, func(item workItem) bool { return p.requested.index(item) == 0 })
	if len(at.batch) > 0 || at.last {
		return nil
	}
	images, next, err := v.RequestedImages(r, p.Repositories, at.next, requestBatch)
	if err != nil {
		return err
	}
	priority := priorityRequested
	if len(r.GetDigest()) > 0 {
		priority = priorityPushed
	}
	for _, image := range images {
		item := workItem{image.Repository, image.Digest}
		p.requested.add(item, r.GetAsked().GetIndex())
		at.batch = append(at.batch, item)
		if !p.queue.Add(item, priority) {
			p.requested.remove(item, r.GetAsked().GetIndex())
			return nil // the queue is full, so a later poll repeats the batch
		}
	}
	at.next, at.last = next, next == meta.ImageRef{}
	return nil
}
