package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// layerBatch is the number of layers that are processed together. One command can record all of them.
	layerBatch = 256
	// layerCopiers is the number of layers of a batch that are processed concurrently.
	layerCopiers = 8
	// versionOfCopies is the first cluster version with the command CommitCopies, with which a restore repairs a lost layer.
	versionOfCopies = 8
)

// errLayerNotSaved is a value of Layer.Wrong.
var errLayerNotSaved = errors.New("it is missing from the backup")

// LayerStore is a store into which layers can be copied.
type LayerStore interface {
	blobs.Source
	blobs.KeyWriter
}

// LayerResult is a layer that a Directory has processed. Wrong is set if no intact copy was found. A layer that the cluster has
// marked as lost may have one from an earlier save. If Wrong is set and Repositories is empty, nothing needs the layer.
type LayerResult struct {
	Layer
	// Copied is true if the layer was written, and false if the target already had it.
	Copied bool
}

// saved returns the layer as a Directory stores it.
func (l Layer) saved() paced.Layer {
	algorithm, hex, _ := strings.Cut(l.Digest.String(), ":")
	return l.at(algorithm + "/" + hex[:2] + "/" + hex)
}

func (l Layer) at(key string) paced.Layer {
	return paced.Layer{Key: key, Digest: l.Digest.String(), Size: l.GetSize()}
}

// LayerSources are the stores from which a layer is saved. Either may be nil.
type LayerSources struct {
	// Store is the layer's own store. Replica is read if that store has no intact copy, or fails.
	Store, Replica blobs.Source
	// Regions are read in the same cases as Replica. It may be nil.
	Regions *OtherRegions
}

// copyTo copies a layer from the first source that has it intact. See copyLayer for the results.
func (s LayerSources) copyTo(ctx context.Context, to blobs.KeyWriter, l Layer) (defect, err error) {
	defect = errLayerMissing
	if s.Store != nil && !l.GetLost() {
		defect, err = copyLayer(ctx, to, l.saved().Key, s.Store, l.at(l.GetKey()))
	}
	if (defect == nil && err == nil) || errors.Is(err, blobs.ErrNoRoom) {
		return defect, err
	}
	if s.Regions != nil && !l.GetLost() {
		if found, err := s.Regions.copyTo(ctx, to, l.saved().Key, l); found || err != nil {
			return nil, err
		}
	}
	if s.Replica == nil {
		return defect, err
	}
	switch copyDefect, copyErr := copyLayer(ctx, to, l.saved().Key, s.Replica, l.at(meta.ReplicaKey(l.GetKey()))); {
	case copyErr != nil && !l.GetLost():
		return nil, errors.Join(err, fmt.Errorf("read it from the replica: %w", copyErr))
	case copyErr == nil && copyDefect == nil:
		return nil, nil
	}
	return defect, err
}

// SaveLayers copies the layers that the state has in the named store to d, and verifies their digests. It keeps the copies that
// d has if they are intact, or with quick, if they have the right size. It calls each for every layer.
func (d *Directory) SaveLayers(
	ctx context.Context, v *meta.View, storeName string, from LayerSources, quick bool, each func(LayerResult),
) error {
	return eachLayerBatch(ctx, v, storeName, func(ctx context.Context, _ int, l *LayerResult) (err error) {
		if l.Wrong, err = checkLayer(ctx, d.layers, l.saved(), !quick); err != nil || l.Wrong == nil {
			return err
		}
		l.Wrong, err = from.copyTo(ctx, d.layers, l.Layer)
		l.Copied = l.Wrong == nil
		return err
	}, forEach(func(l LayerResult) {
		if l.Wrong != nil && len(l.Repositories) > 0 {
			d.lacking++
		}
		each(l)
	}))
}

// CheckLayers checks that d has every layer of the state with the right size, or with deep, with the right digest. own is the name
// of the cluster's own store. It calls each for every layer.
func (d *Directory) CheckLayers(ctx context.Context, v *meta.View, own string, deep bool, each func(LayerResult)) error {
	return eachStore(v, own, func(storeName string) error {
		return eachLayerBatch(ctx, v, storeName, func(ctx context.Context, _ int, l *LayerResult) error {
			defect, err := checkLayer(ctx, d.layers, l.saved(), deep)
			l.Wrong = defectInBackup(defect)
			return err
		}, forEach(each))
	})
}

// RestoreLayers copies every layer of a restored state from d to the store to, whose name is own, unless that store has it intact.
// Layers keep their keys, except those that were imported in place or marked as lost, which get keys in the state's epoch. It passes
// the commands that move those, and that mark missing layers as lost, to record. It calls each for every layer.
func (d *Directory) RestoreLayers(
	ctx context.Context, v *meta.View, own string, to LayerStore, record func(...*metav1.Command) error, each func(LayerResult),
) error {
	system, err := v.System()
	if err != nil {
		return err
	}
	return eachStore(v, own, func(storeName string) error {
		upload := NewID()
		target := func(i int, l Layer) string {
			if storeName == own && !l.GetLost() {
				return l.GetKey()
			}
			return blobs.Name{Epoch: system.GetEpoch(), Upload: upload, Attempt: strconv.Itoa(i)}.Key(0)
		}
		return eachLayerBatch(ctx, v, storeName, func(ctx context.Context, i int, l *LayerResult) error {
			if l.GetLost() && system.GetVersion() < versionOfCopies {
				l.Wrong = errLayerLost
				return nil
			}
			if defect, err := checkLayer(ctx, to, l.at(target(i, l.Layer)), true); err != nil || defect == nil {
				return err
			}
			defect, err := copyLayer(ctx, to, target(i, l.Layer), d.layers, l.saved())
			l.Wrong, l.Copied = defectInBackup(defect), defect == nil
			return err
		}, func(batch []LayerResult) error {
			var commands []*metav1.Command
			moved := &metav1.CommitCopies{Id: upload, From: storeName}
			for i, l := range batch {
				each(l)
				switch {
				case l.Wrong != nil && l.GetLost():
				case l.Wrong != nil:
					mark := &metav1.MarkLost{Digest: l.Digest.Bytes(), Store: storeName, Key: l.GetKey()}
					commands = append(commands, &metav1.Command{Kind: &metav1.Command_MarkLost{MarkLost: mark}})
				case storeName != own || l.GetLost():
					moved.Blobs = append(moved.Blobs, &metav1.CopiedBlob{
						Digest: l.Digest.Bytes(),
						Size:   l.GetSize(),
						Key:    target(i, l.Layer),
					})
				}
			}
			if len(moved.Blobs) > 0 {
				open := &metav1.OpenCopies{Id: upload, Store: own}
				commands = append(commands, &metav1.Command{Kind: &metav1.Command_OpenCopies{OpenCopies: open}},
					&metav1.Command{Kind: &metav1.Command_CommitCopies{CommitCopies: moved}})
			}
			upload = NewID()
			if len(commands) == 0 {
				return nil
			}
			return record(commands...)
		})
	})
}

// defectInBackup rewords a defect of a layer in a Directory.
func defectInBackup(defect error) error {
	if errors.Is(defect, errLayerMissing) {
		return errLayerNotSaved
	}
	return defect
}

func forEach(each func(LayerResult)) func([]LayerResult) error {
	return func(batch []LayerResult) error {
		for _, l := range batch {
			each(l)
		}
		return nil
	}
}

// eachStore calls fn with own, and then with the name of each store that was imported in place.
func eachStore(v *meta.View, own string, fn func(storeName string) error) error {
	imported, err := v.AdoptedStores()
	if err == nil {
		err = fn(own)
	}
	for i := 0; i < len(imported) && err == nil; i++ {
		err = fn(imported[i].Name)
	}
	return err
}

// eachLayerBatch reads the layers that the state has in a store in batches, so its memory use is constant. For each batch, it calls
// process concurrently for the layers, with their position in the batch, and then done.
func eachLayerBatch(
	ctx context.Context,
	v *meta.View,
	storeName string,
	process func(context.Context, int, *LayerResult) error,
	done func([]LayerResult) error,
) error {
	for after, more := "", true; more; {
		var rows []meta.ObjectItem
		var err error
		if rows, more, err = v.Objects(storeName, "", after, layerBatch); err != nil || len(rows) == 0 {
			return err
		}
		after = rows[len(rows)-1].Key
		var batch []LayerResult
		for _, row := range slices.DeleteFunc(rows, func(row meta.ObjectItem) bool { return row.GetLive() == nil }) {
			l, err := liveLayer(v, row)
			if err != nil {
				return err
			}
			batch = append(batch, LayerResult{Layer: l})
		}
		if err := processBatch(ctx, v, batch, process); err != nil {
			return err
		}
		if err := done(batch); err != nil {
			return err
		}
	}
	return nil
}

func processBatch(ctx context.Context, v *meta.View, batch []LayerResult, process func(context.Context, int, *LayerResult) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(layerCopiers)
	for i := range batch {
		l := &batch[i]
		group.Go(func() error {
			if err := process(ctx, i, l); err != nil {
				return fmt.Errorf("layer %s: %w", l.Digest, err)
			}
			if l.Wrong != nil && l.GetLost() {
				l.Wrong = errLayerLost
			}
			return nil
		})
	}
	err := group.Wait()
	for i := 0; i < len(batch) && err == nil; i++ {
		if l := &batch[i]; l.Wrong != nil {
			l.Repositories, err = v.NeededBy(l.Digest, maxLayerRepositories)
		}
	}
	return err
}

// checkLayer checks the size of a stored layer and, with deep or if the object is too long, its digest. It returns the layer's
// problem as defect, or an error if the layer could not be checked.
func checkLayer(ctx context.Context, in blobs.Source, l paced.Layer, deep bool) (defect, err error) {
	size, err := in.Stat(ctx, l.Key)
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return errLayerMissing, nil
	case err != nil:
		return nil, err
	case size != l.Size:
		if isCopy, err := paced.NewReader(0).IsCopy(ctx, in, l, size); isCopy || err != nil {
			return nil, err
		}
		return fmt.Errorf("it has %d bytes, expected %d", size, l.Size), nil
	case !deep:
		return nil, nil
	}
	switch fault, err := paced.NewReader(0).Check(ctx, in, l); fault {
	case paced.Missing:
		return errLayerMissing, err
	case paced.Wrong:
		return errLayerAltered, err
	default:
		return nil, err
	}
}

// copyLayer stores a layer under key if it has the right digest. It returns a problem of the source as defect. Because a long
// transfer may break off, it tries a second time if the source is intact.
func copyLayer(ctx context.Context, to blobs.KeyWriter, key string, from blobs.Source, l paced.Layer) (defect, err error) {
	attempt := func() error {
		r, err := paced.NewReader(0).Open(ctx, from, l)
		if err != nil {
			return err
		}
		defer func() { _ = r.Close() }() // read-only, so the error does not matter
		return to.PutKey(ctx, key, l.Size, r)
	}
	if err = attempt(); err == nil || ctx.Err() != nil || errors.Is(err, blobs.ErrNoRoom) {
		return nil, err
	}
	if defect, err = checkLayer(ctx, from, l, true); defect != nil || err != nil {
		return defect, err
	}
	return nil, attempt()
}
