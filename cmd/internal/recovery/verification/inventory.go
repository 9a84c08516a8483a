package verification

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// pageSize is the number of rows in one view.
	pageSize = 500
	// maxLost limits the lost layers and the lost images that are tracked, and maxNamed the images in a status.
	maxLost, maxNamed = 1000, 100
	// maxPushed limits the new layers that are tracked. A new leader looks for them in the last lookBack log entries.
	maxPushed, lookBack = 1000, 10_000
)

// inventory tracks the lost layers and the newest layers, for which the metadata has no index. It scans the local state once, and
// then follows the events. Only images is safe for concurrent use.
type inventory struct {
	cfg *Config
	// index is the log index of the last update, and cursor is the last event that was read.
	index  uint64
	cursor meta.EventCursor
	// lost is nil before the scan. truncated is true if it lacks layers.
	lost      map[meta.Digest]bool
	truncated bool
	pushed    []pushedLayer // oldest first
	// images holds the sorted names of the images that need a lost layer.
	images atomic.Pointer[[]string]
}

type pushedLayer struct {
	digest meta.Digest
	index  uint64
}

func (n *inventory) update(ctx context.Context) error {
	var index uint64
	err := n.cfg.view(ctx, func(v *meta.View) error {
		index = v.Index()
		return nil
	})
	if err != nil || index == n.index {
		return err
	}
	if n.index == 0 {
		n.cursor.Index = index - min(index, lookBack)
	}
	n.index = index
	if err := n.nameImages(ctx); err != nil { // It makes room for further layers.
		return err
	}
	known := len(n.lost)
	exhausted := n.truncated && known < maxLost/2
	if n.lost == nil || exhausted {
		if err := n.scan(ctx); err != nil {
			return err
		}
	}
	if err := n.followEvents(ctx); err != nil || len(n.lost) == known {
		return err
	}
	return n.nameImages(ctx)
}

// eachPage calls read with a new view until it reports no more rows.
func (n *inventory) eachPage(ctx context.Context, read func(*meta.View) (more bool, err error)) error {
	rest := throttle(ctx)
	for {
		var more bool
		err := n.cfg.view(ctx, func(v *meta.View) (err error) {
			more, err = read(v)
			return err
		})
		if err != nil || !more {
			return err
		}
		if err := rest(); err != nil {
			return err
		}
	}
}

func (n *inventory) scan(ctx context.Context) error {
	n.lost, n.truncated = map[meta.Digest]bool{}, false
	var cursor *metav1.ScrubCursor
	return n.eachPage(ctx, func(v *meta.View) (bool, error) {
		page, more, err := v.ScrubLayers(cursor, meta.ScrubSlices, pageSize)
		for _, l := range page {
			if l.GetLost() {
				n.addLost(l.Digest)
			}
		}
		if more {
			cursor = page[len(page)-1].Cursor()
		}
		return more, err
	})
}

func (n *inventory) addLost(d meta.Digest) {
	if len(n.lost) == maxLost {
		n.truncated = true
		return
	}
	n.lost[d] = true
}

func (n *inventory) followEvents(ctx context.Context) error {
	return n.eachPage(ctx, func(v *meta.View) (bool, error) {
		events, more, err := v.Events(n.cursor, pageSize)
		for _, e := range events {
			n.cursor = e.EventCursor
			if e.GetAction() == metav1.Action_ACTION_LOSE_BLOB {
				n.addLost(meta.Digest(e.GetBefore()))
			}
			if e.GetAction() == metav1.Action_ACTION_PUSH_BLOB {
				n.pushed = append(n.pushed, pushedLayer{meta.Digest(e.GetAfter()), e.Index})
			}
		}
		n.pushed = n.pushed[max(0, len(n.pushed)-maxPushed):]
		return more && n.cursor.Index <= n.index, err
	})
}

// nameImages updates images, and forgets the layers that are no longer lost.
func (n *inventory) nameImages(ctx context.Context) error {
	names, rest := map[string]bool{}, throttle(ctx)
	for _, d := range slices.Sorted(maps.Keys(n.lost)) {
		if len(names) >= maxLost {
			break
		}
		err := n.cfg.view(ctx, func(v *meta.View) error {
			blob, err := v.StoredBlob(d)
			if err != nil || !blob.GetLost() {
				delete(n.lost, d)
				return err
			}
			images, _, err := v.AffectedImages(d, maxLost/2)
			for _, name := range images {
				names[name] = true
			}
			return err
		})
		if err := cmp.Or(err, rest()); err != nil {
			return err
		}
	}
	sorted := slices.Sorted(maps.Keys(names))
	n.images.Store(&sorted)
	return nil
}

// pushedSince returns at most limit layers: the last one before index, the newest, and random ones between them. A store that was
// rolled back lacks the first, even if it has received new layers since.
func (n *inventory) pushedSince(index uint64, limit int) (digests []meta.Digest) {
	var before []meta.Digest
	for _, l := range slices.Backward(n.pushed) {
		if l.index < index {
			before = append(before, l.digest)
			break
		}
		digests = append(digests, l.digest)
	}
	shuffle(digests[min(1, len(digests)):])
	digests = slices.Concat(before, digests)
	return digests[:min(limit, len(digests))]
}
