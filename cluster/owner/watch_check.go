package owner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Look checks the store once. An error means that the check was inconclusive, and the store's previous result remains in effect.
func (w *Watch) Look(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.began.IsZero() {
		w.began = time.Now()
	}
	ours, err := w.cluster.Ours()
	if err != nil {
		return err
	}
	store := w.store.Load()
	if store.Objects == nil {
		w.setResult(checkResult{directory: store.directory()}) // The store cannot hold a marker.
		return nil
	}
	result, missing, err := w.observeAndCheck(ctx, store, ours)
	if err == nil && result.problem == "" && missing && store.Make != nil {
		w.log.Warn("the layer directory was missing and had held no layers: creating it again", "store", store.Place)
		if err := store.Make(); err != nil {
			return err
		}
		result, missing, err = w.observeAndCheck(ctx, store, ours) // Make may have found a directory that was mounted in the meantime.
		if err == nil && result.problem == "" && missing {
			return fmt.Errorf("%s disappeared again after it was created", store.Place)
		}
	}
	if err != nil {
		return err
	}
	w.setResult(result)
	return result.unverified
}

// observeAndCheck returns the result for the directory or bucket that store now uses, and whether that is missing.
func (w *Watch) observeAndCheck(ctx context.Context, store *watchedStore, ours []string) (result checkResult, missing bool, err error) {
	local, err := w.observe(ctx, store, nil)
	w.reach.failed.Store(err != nil)
	if err != nil {
		return checkResult{}, false, err
	}
	result, err = w.check(ctx, ours, local)
	result.directory = local.directory
	return result, local.missing, err
}

// check returns the result for an observation of the marker.
func (w *Watch) check(ctx context.Context, ours []string, local Sight) (checkResult, error) {
	layers, err := w.cluster.Layers(ctx)
	if err != nil {
		return checkResult{}, fmt.Errorf("%w: %w", errReadLayers, err)
	}
	marked := slices.Contains(ours, local.owner)
	if decided, problem := w.checkRole(ctx, marked); decided {
		return checkResult{problem: problem}, nil
	}
	var result checkResult
	if marked {
		result, err = w.checkMarked(ctx, local, layers)
		if err != nil || result.problem != "" {
			return result, err
		}
		if len(layers) == 0 || w.lastFound == (foundLayer{layers[0].key, local.directory}) {
			return result, nil
		}
		layers = layers[:1] // The newest layer distinguishes the store from an older copy of it.
	}
	keys := make([]string, len(layers))
	for i, l := range layers {
		keys[i] = l.key
	}
	if local.missing {
		local.sizes = allMissing(keys)
	} else if local.sizes, err = w.sizes(ctx, keys); err != nil {
		return checkResult{}, err
	}
	if marked && local.sizes[0] == layers[0].size {
		w.lastFound = foundLayer{layers[0].key, local.directory}
		return result, nil
	}
	compared, err := w.compareWithPeers(ctx, ours, local, layers, keys)
	compared.unverified = result.unverified
	return compared, err
}

// checkRole reports whether the store's role in the metadata decides the check, and with which problem.
func (w *Watch) checkRole(ctx context.Context, marked bool) (decided bool, problem string) {
	if !marked && w.cluster.Moved != nil {
		problem = w.cluster.Moved()
	}
	if problem != "" || w.cluster.Regional == nil {
		return problem != "", problem
	}
	return w.cluster.Regional(ctx, marked)
}

func (w *Watch) isOutdated(ctx context.Context) bool {
	return w.cluster.Outdated != nil && w.cluster.Outdated(ctx)
}

const newStoreAdvice = " If the old store is permanently lost and this store replaces it, run: pontoon gc take-ownership --new-store"

// compareWithPeers asks the other members about the marker and layers that this node lacks.
func (w *Watch) compareWithPeers(ctx context.Context, ours []string, local Sight, layers []Layer, keys []string) (checkResult, error) {
	var others []Sight
	if w.cluster.Others != nil {
		others = w.cluster.Others(ctx, keys)
	}
	result := evaluateStore(ours, local, others, layers)
	if w.cluster.Misplaced != nil && !slices.Contains(ours, local.owner) {
		if mayReplace, err := w.cluster.Misplaced(ctx); err != nil {
			result = checkResult{problem: err.Error(), alone: mayReplace && (result.alone || result.problem == "")}
			if result.alone && !w.isOutdated(ctx) {
				result.problem += "." + newStoreAdvice
			}
			return result, nil
		}
	}
	switch {
	case result.silent && time.Since(w.began) < peerGracePeriod:
		return checkResult{}, errors.New("waiting for the other members to report whether they see the ownership marker")
	case result.alone:
		if err := w.cluster.Markable(ctx); errors.Is(err, ErrNotOwner) {
			result = checkResult{} // The store never had a marker.
		} else if err != nil && ctx.Err() != nil {
			return checkResult{}, err
		}
	}
	if result.problem == "" && local.missing && w.store.Load().Make == nil {
		result.problem = "there is no bucket at " + w.store.Load().Place
	}
	if result.problem != "" {
		result.problem += ": " + w.store.Load().Ask
		if local.owner == "" {
			result.problem += w.cluster.RegionAdvice
		}
	}
	if result.alone && local.owner == "" && !w.isOutdated(ctx) { // Never suggest taking over another cluster's store.
		result.problem += newStoreAdvice
	}
	return result, nil
}

// setResult records the result of a check and logs any change.
func (w *Watch) setResult(result checkResult) {
	before := w.lastResult.Swap(&result)
	if store := result.directory.store; before == nil || before.directory.store != store {
		close(store.firstResult)
	}
	switch {
	case result.problem != "" && (before == nil || before.problem != result.problem):
		w.log.Error("this node does not read or write layers in its store: " + result.problem)
	case result.problem == "" && before != nil && before.problem != "":
		w.log.Info("the store holds the cluster's layers: this node serves layers again")
	}
}

// observe reads the marker and the sizes of keys from this node's store. An error means that the store does not respond.
func (w *Watch) observe(ctx context.Context, store *watchedStore, keys []string) (Sight, error) {
	sight := Sight{store: store.Place, directory: store.directory()}
	if store.Follow != nil {
		changed, missing, err := store.Follow()
		sight.directory = store.directory() // Read it before the marker, so that a later replacement outdates the observation.
		switch {
		case missing:
			sight.missing = true
			sight.sizes = allMissing(keys)
			return sight, nil
		case err != nil:
			store.Heard(err)
			return sight, err
		case changed:
			w.log.Warn("the store's path now refers to a different directory", "store", store.Place)
		}
	}
	owner, _, err := MarkIn(store.Objects, w.log).Owner(ctx)
	store.Heard(err) // This detects rejected requests even when no client is pulling.
	if known := w.resultFor(store); store.NoBucket(err) && (known == nil || known.problem != "") {
		// A bucket that is known to be right does not count as missing here: it was deleted, which affects all nodes.
		sight.missing = true
		sight.sizes = allMissing(keys)
		return sight, nil
	}
	if err != nil && !errors.Is(err, blobs.ErrCorrupt) { // A corrupt marker has no owner.
		return sight, err
	}
	sight.owner = w.currentOwner(ctx, store, owner)
	sight.sizes, err = w.sizes(ctx, keys)
	return sight, err
}

// currentOwner returns the owner of a store whose marker or pointer names the cluster named. A pointer may keep the name of the
// first owner, so it is followed if that is another cluster. Otherwise the watch does not depend on a marker location.
func (w *Watch) currentOwner(ctx context.Context, store *watchedStore, named string) string {
	if ours, err := w.cluster.Ours(); err != nil || named == "" || slices.Contains(ours, named) || store.Markers == nil {
		return named
	}
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	current, _, _ := MarkIn(store.Markers, w.log).Owner(ctx) // Without it, the layers decide.
	return cmp.Or(current, named)
}

// allMissing returns a size of -1 for each key.
func allMissing(keys []string) []int64 { return slices.Repeat([]int64{-1}, len(keys)) }

// sizes returns the size of each object, or -1 if it does not exist.
func (w *Watch) sizes(ctx context.Context, keys []string) ([]int64, error) {
	sizes := make([]int64, 0, len(keys))
	for _, key := range keys {
		size, err := w.store.Load().Blobs.Stat(ctx, key)
		if errors.Is(err, blobs.ErrNotFound) {
			size, err = -1, nil
		}
		if err != nil {
			return nil, err
		}
		sizes = append(sizes, size)
	}
	return sizes, nil
}

// Elsewhere returns an error if this node lacks an object that another node has with at least that size. Such an object must
// not be marked lost (BLOB-7).
func (w *Watch) Elsewhere(ctx context.Context, key string, size int64) error {
	if err := w.Verified(); err != nil {
		return err
	}
	local, err := w.sizes(ctx, []string{key})
	if err != nil {
		return err
	}
	if local[0] == size || w.cluster.Others == nil {
		return nil
	}
	for _, o := range w.cluster.Others(ctx, []string{key}) {
		if len(o.sizes) == 1 && o.sizes[0] >= size && o.sizes[0] != local[0] {
			return fmt.Errorf("node %s finds it in %s, but this node uses %s: %s",
				o.Node, o.store, w.store.Load().Place, w.store.Load().Ask)
		}
	}
	return nil
}
