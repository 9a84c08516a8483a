package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// layerPage is the number of keys that are read from the metadata at once.
	layerPage = 1000
	// layerReaders is the number of layers that are read concurrently.
	layerReaders = 4
	// maxStatChecks limits how many keys that are missing from the listing are checked with Stat before the listing is
	// trusted. Without a limit, the wrong bucket would cost one request for every layer.
	maxStatChecks = 100
	// maxLayerRepositories limits the repositories that are reported for a layer.
	maxLayerRepositories = 10
)

// Layer is a blob that the state needs, with the result of checking it.
type Layer struct {
	Digest meta.Digest
	*metav1.Blob
	// Repositories lists up to ten repositories that need the layer. It is set only if Wrong is.
	Repositories []string
	// Wrong describes the problem with the layer's content. It is nil if there is none.
	Wrong error
}

// Values of Layer.Wrong.
var (
	errLayerMissing = errors.New("it is missing from the store")
	errLayerLost    = errors.New("it was already lost before")
	errLayerAltered = errors.New("its content does not match its digest")
)

// Layers compares every layer that the state needs with the store's listing, and reads only objects that are too long. It
// merges two ordered streams, so its memory use is constant. It calls each for all layers in key order, including intact
// ones, and stops when each returns an error.
func Layers(ctx context.Context, v *meta.View, store blobs.Store, storeName string, each func(Layer) error) error {
	c := layerChecker{ctx: ctx, v: v, store: store, each: each}
	defer c.stopListing()
	for after := ""; ; {
		rows, more, err := v.Objects(storeName, "", after, layerPage)
		if err != nil {
			return fmt.Errorf("compare layers: %w", err)
		}
		for _, row := range rows {
			if row.GetLive() == nil {
				continue
			}
			if err := c.compare(row); err != nil {
				return fmt.Errorf("compare layers: %w", err)
			}
		}
		if !more {
			return nil
		}
		after = rows[len(rows)-1].Key
	}
}

type layerChecker struct {
	ctx   context.Context // the context of the call of Layers
	v     *meta.View
	store blobs.Source
	each  func(Layer) error
	// epoch is the prefix that is being listed, and next and stop control that listing. If hasCurrent is true, current is
	// the first listed object at or after the last key.
	epoch      string
	next       func() (blobs.Object, error, bool)
	stop       func()
	current    blobs.Object
	hasCurrent bool
	// statCalls counts the keys missing from the listing that were checked with Stat. unsorted is set once Stat has found
	// such a key.
	statCalls int
	unsorted  bool
}

func (c *layerChecker) stopListing() {
	if c.stop != nil {
		c.stop()
	}
}

// liveLayer returns the layer that a live storage key holds.
func liveLayer(v *meta.View, row meta.ObjectItem) (Layer, error) {
	d := meta.Digest(row.GetLive().GetDigest())
	blob, err := v.StoredBlob(d)
	if err == nil && blob == nil {
		err = fmt.Errorf("the metadata lists key %s as live for %s, but has no such blob", row.Key, d)
	}
	return Layer{Digest: d, Blob: blob}, err
}

func (c *layerChecker) compare(row meta.ObjectItem) error {
	l, err := liveLayer(c.v, row)
	if err != nil {
		return err
	}
	d, blob := l.Digest, l.Blob
	listed, found, err := c.seek(row.Key)
	if err == nil && !found && !blob.GetLost() && (c.unsorted || c.statCalls < maxStatChecks) {
		listed.Size, found, err = c.stat(row.Key)
	}
	if err != nil {
		return err
	}
	switch {
	case blob.GetLost():
		l.Wrong = errLayerLost
	case !found:
		l.Wrong = errLayerMissing
	case listed.Size != blob.GetSize():
		isCopy, err := paced.NewReader(0).IsCopy(c.ctx, c.store, l.at(row.Key), listed.Size)
		if err != nil {
			return err
		}
		if !isCopy {
			l.Wrong = fmt.Errorf("the store has %d bytes of it, expected %d", listed.Size, blob.GetSize())
		}
	}
	if l.Wrong != nil {
		if l.Repositories, err = c.v.NeededBy(d, maxLayerRepositories); err != nil || len(l.Repositories) == 0 {
			return err // A layer that nothing needs may be missing.
		}
	}
	return c.each(l)
}

// stat looks up a key that is not at its position in the listing. Some stores, such as Storj and S3 directory buckets, do
// not list in order.
func (c *layerChecker) stat(key string) (size int64, found bool, err error) {
	c.statCalls++
	size, err = c.store.Stat(c.ctx, key)
	if errors.Is(err, blobs.ErrNotFound) {
		return 0, false, nil
	}
	c.unsorted = c.unsorted || err == nil
	return size, err == nil, err
}

// seek advances the listing to key and reports whether the key was listed.
func (c *layerChecker) seek(key string) (blobs.Object, bool, error) {
	epoch, _, _ := strings.Cut(key, "/")
	if strings.HasPrefix(key, blobs.OldFolder) {
		epoch = blobs.OldFolder + "blobs" // Skip the link files of an imported store, which far outnumber its layers.
	}
	if c.next == nil || c.epoch != epoch {
		c.stopListing()
		c.epoch, c.hasCurrent = epoch, false
		c.next, c.stop = iter.Pull2(c.store.List(c.ctx, epoch+"/", ""))
	} else if c.hasCurrent && c.current.Key >= key {
		return c.current, c.current.Key == key, nil
	}
	for {
		o, err, ok := c.next()
		if err != nil {
			return o, false, err
		}
		c.current, c.hasCurrent = o, ok
		if !ok {
			c.next = func() (blobs.Object, error, bool) { return blobs.Object{}, nil, false }
			return o, false, nil
		}
		if o.Key >= key {
			return o, o.Key == key, nil
		}
	}
}

// DeepLayers is like Layers, but also reads the layers that are listed correctly, several at a time, and verifies their
// digests. each is called by one goroutine at a time, in no particular order. read is called concurrently with the number
// of bytes read.
func DeepLayers(ctx context.Context, s *meta.State, store blobs.Store, storeName string, each func(Layer) error, read func(n int64)) error {
	scan, lookup := s.View(), s.View()
	defer scan.Close()
	defer lookup.Close()
	var mu sync.Mutex // guards lookup and serializes the calls of each
	report := func(l Layer) (err error) {
		mu.Lock()
		defer mu.Unlock()
		if l.Wrong != nil && len(l.Repositories) == 0 {
			if l.Repositories, err = lookup.NeededBy(l.Digest, maxLayerRepositories); err != nil || len(l.Repositories) == 0 {
				return err
			}
		}
		return each(l)
	}
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(layerReaders)
	err := Layers(ctx, scan, store, storeName, func(l Layer) error {
		if l.Wrong != nil {
			return report(l)
		}
		readers.Go(func() (err error) {
			if l.Wrong, err = readLayer(ctx, store, l, read); err != nil {
				return fmt.Errorf("read layer %s: %w", l.Digest, err)
			}
			return report(l)
		})
		return nil
	})
	if first := readers.Wait(); first != nil {
		return first
	}
	return err
}

// readLayer reads a whole layer. It returns the problem with its content as defect, or an error if the layer could not be
// checked.
func readLayer(ctx context.Context, store blobs.Store, l Layer, read func(n int64)) (defect, err error) {
	left := l.GetSize()
	progress := byteCounter(func(n int64) { left -= n; read(n) })
	err = paced.NewReader(0).Copy(ctx, progress, store, paced.Layer{Key: l.GetKey(), Digest: l.Digest.String(), Size: l.GetSize()})
	var mismatch *paced.MismatchError
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return errLayerMissing, nil
	case errors.As(err, &mismatch):
		read(left) // The stream withholds its last bytes.
		return errLayerAltered, nil
	case errors.Is(err, blobs.ErrCorrupt), errors.Is(err, io.ErrUnexpectedEOF):
		return err, nil
	}
	return nil, err
}

// byteCounter is a writer that discards its input and reports the size.
type byteCounter func(n int64)

func (count byteCounter) Write(p []byte) (int, error) {
	count(int64(len(p)))
	return len(p), nil
}
