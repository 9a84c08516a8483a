package owner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

// mountTimeout limits the time by which a member that does not respond delays checkMount.
const mountTimeout = time.Second

// AcceptCopy makes later checks accept the store even if it is a copy.
func (w *Watch) AcceptCopy() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.accept(w.store.Load().Place)
}

func (w *Watch) accept(place string) {
	w.accepted = place
	if w.cluster.Accepted != nil {
		w.cluster.Accepted(place)
	}
}

// Verified returns an error while the store may be a copy, because it could not be listed.
func (w *Watch) Verified() error {
	if known := w.lastResult.Load(); known != nil {
		return known.unverified
	}
	return nil
}

// checkMarked returns a problem for a store that is wrong although it has the cluster's marker.
func (w *Watch) checkMarked(ctx context.Context, local Sight, layers []Layer) (checkResult, error) {
	if w.cluster.Removed != nil {
		if problem, err := w.cluster.Removed(ctx); err != nil || problem != "" {
			return checkResult{problem: problem}, err
		}
	}
	if problem := w.checkMount(ctx, local); problem != "" {
		return checkResult{problem: problem}, nil
	}
	return w.checkCopy(ctx, local, layers)
}

// checkMount returns a problem if the other members have another directory at the store's path. It asks them after a start, a change
// of the directory or a problem, until one of them has responded.
func (w *Watch) checkMount(ctx context.Context, local Sight) (problem string) {
	known := w.lastResult.Load()
	unchanged := w.mountChecked && known != nil && known.problem == "" && known.directory == local.directory
	if unchanged || w.store.Load().Follow == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, mountTimeout)
	defer cancel()
	isCopy := local.store + " is a copy of the directory that node "
	wasCopy := strings.HasPrefix(w.Problem(), isCopy)
	others := w.askForTestObject(ctx)
	w.mountChecked = others != nil
	for _, o := range others {
		switch {
		case o.Silent, o.store == "" && wasCopy:
			w.mountChecked = false
		case o.store != local.store || o.owner != local.owner:
		case slices.Contains(o.sizes, -1):
			problem = isCopy + o.Node + " has at that path: mount the same directory on all nodes"
		default:
			w.mountChecked = true
			return ""
		}
	}
	if !w.mountChecked && wasCopy {
		return w.Problem()
	}
	return problem
}

// checkCopy examines a store that has the cluster's marker. If the cluster last wrote to it under another name, it is the same
// store, a moved one or a copy. Only a copy is rejected: another node still uses the original, or it lacks later layers.
func (w *Watch) checkCopy(ctx context.Context, local Sight, layers []Layer) (result checkResult, err error) {
	if w.cluster.LastWrite == nil || w.accepted == local.store {
		return result, nil
	}
	timeout := firstCheckTimeout - followTimeout
	known := w.resultFor(local.directory.store)
	if known != nil { // Pulls no longer wait for this check.
		timeout = checkTimeout - firstCheckTimeout
	}
	listCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	original, index, err := w.cluster.LastWrite(listCtx)
	wasRejected := known != nil && known.problem != ""
	if err != nil && !wasRejected && time.Since(w.began) >= peerGracePeriod {
		result.unverified = fmt.Errorf("pushes are rejected until a listing shows that %s is not a copy: %w", local.store, err)
		return result, nil // Pulls must not depend on a listing. The next check repeats it.
	}
	if original != "" && original != local.store {
		result, err = w.compareWithOriginal(ctx, local, original, index, layers)
	}
	if err == nil && result.problem == "" {
		w.accept(local.store)
	}
	return result, err
}

func (w *Watch) compareWithOriginal(ctx context.Context, local Sight, original string, index uint64, layers []Layer) (checkResult, error) {
	problem := fmt.Sprintf("%s is a copy of %s, ", local.store, original)
	wasInUse := strings.HasPrefix(w.Problem(), problem) && !w.Alone()
	others := w.askForTestObject(ctx)
	silent := wasInUse && others == nil
	for _, o := range others {
		switch {
		case o.store != original || o.owner != local.owner:
			silent = silent || o.Silent || (wasInUse && o.store == "")
		case slices.Contains(o.sizes, -1):
			return checkResult{problem: problem + "which node " + o.Node + " uses: configure the same store on all nodes"}, nil
		default:
			return checkResult{}, nil
		}
	}
	if silent && (wasInUse || time.Since(w.began) < peerGracePeriod) {
		return checkResult{}, errors.New("waiting for the other members to report whether they use " + original)
	}
	var later []Layer
	err := w.cluster.Expected(ctx, func(v *meta.View, store string) error {
		digests, err := pushedDigests(v, v.Index()-min(index, v.Index()), rollbackEvents)
		if err == nil {
			later, err = findLayers(v, store, digests, sampleLayers)
		}
		return err
	})
	if err != nil {
		return checkResult{}, err
	}
	complete, err := HasLayers(ctx, w.store.Load().Blobs, append(later, layers[:min(1, len(layers))]...))
	if err != nil || complete {
		return checkResult{}, err
	}
	problem += "and lacks later layers: correct storage, or complete the copy."
	return checkResult{problem: problem + newStoreAdvice, alone: true}, nil
}

// askForTestObject returns the other members' observations of a new object in this node's store, or nil if it cannot be written.
func (w *Watch) askForTestObject(ctx context.Context) []Sight {
	store, key := w.store.Load(), blobs.TestKey(strings.ToLower(rand.Text()))
	if w.cluster.Writers == nil || store.Keys.PutKey(ctx, key, 1, strings.NewReader("1")) != nil {
		return nil
	}
	others := w.cluster.Others(ctx, []string{key})
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
	defer cancel()
	if err := store.Blobs.Delete(ctx, key); err != nil {
		w.log.Debug("a test object is left for garbage collection", "key", key, "error", err)
	}
	return others
}
