package verification

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const layerAdvice = "if the problem remains, fix the store, and run `pontoon storage scrub --wait` and `pontoon storage verify`"

const (
	// probedLayers limits the new layers that one probe looks up.
	probedLayers = 30
	// maxQueued is the number of layers that may wait for the replica while it is sampled.
	maxQueued = 10_000
	// beforeAllKeys is a position from which the replica's job compares all layers.
	beforeAllKeys = "0"
)

// probeLayers looks up some of the layers that were pushed since the last probe, the last layer before them and a random one.
func (j *Job) probeLayers(ctx context.Context, a *attempt) error {
	sample, copied, err := j.sample(ctx, a, j.inventory.pushedSince(a.probed, probedLayers), 1)
	if errors.Is(err, ErrPending) {
		return nil // The lag of the replica covers the queued layers.
	}
	if err != nil {
		return err
	}
	bad, err := j.firstBad(ctx, a, sample, 0, checkSize)
	if bad != nil && bad.fault != paced.Intact {
		a.result.noteBadLayer(bad.Digest)
		return fmt.Errorf("%w: %w", errChanged, err)
	}
	if err == nil {
		a.probed = copied
	}
	return err
}

// verifyLayers reads a sample. One bad layer suggests others, so the check then fails until all layers have been checked.
func (j *Job) verifyLayers(ctx context.Context, a *attempt) error {
	comparing := a.site == j.cfg.Replica && a.replica.GetComparedThrough() != ""
	if a.result.Problem != "" && (a.scrubbing || comparing) {
		return errors.New(a.result.Problem)
	}
	first := j.inventory.pushedSince(0, j.cfg.Layers/2)
	if len(a.result.Suspect) > 0 {
		first = slices.Insert(first, 0, meta.Digest(a.result.Suspect))
	}
	sample, copied, err := j.sample(ctx, a, first, j.cfg.Layers)
	if err != nil {
		return err
	}
	sample = sample[:min(len(sample), j.cfg.Layers)]
	shuffle(sample[min(1, len(sample)):]) // Old and new layers share the limit on bytes.
	a.probed = copied
	bad, err := j.firstBad(ctx, a, sample, j.cfg.Bytes, checkReadable)
	if bad == nil {
		return err
	}
	if errors.Is(err, blobs.ErrUnavailable) {
		return err
	}
	a.result.noteBadLayer(bad.Digest)
	return errors.Join(err, j.repairLayers(ctx, a, bad))
}

func shuffle[T any](s []T) { rand.Shuffle(len(s), func(a, b int) { s[a], s[b] = s[b], s[a] }) }

// sample returns the layers first and n random layers, without those that the site is not expected to have. copied is a log index
// before which the site should have every layer.
func (j *Job) sample(ctx context.Context, a *attempt, first []meta.Digest, n int) (sample []meta.ScrubLayer, copied uint64, err error) {
	copied = j.inventory.cursor.Index + 1
	err = j.cfg.view(ctx, func(v *meta.View) error {
		skip := map[string]bool{} // by storage key
		if a.site == j.cfg.Replica {
			queued, err := queuedCopies(v)
			if err != nil {
				return err
			}
			for _, c := range queued {
				skip[c.GetKey()] = true
				copied = min(copied, c.GetIndex())
			}
		}
		random, err := randomLayers(v, n)
		if err != nil {
			return err
		}
		for _, d := range slices.Concat(first, random) {
			blob, err := v.StoredBlob(d)
			if err != nil {
				return err
			}
			if blob != nil && !blob.GetLost() && !a.site.skips(v, blob) && !skip[blob.GetKey()] {
				skip[blob.GetKey()] = true
				sample = append(sample, meta.ScrubLayer{Digest: d, Blob: blob})
			}
		}
		return nil
	})
	return sample, copied, err
}

// queuedCopies returns the layers that wait to be copied to the replica. It returns ErrPending if there are too many.
func queuedCopies(v *meta.View) (all []*metav1.ReplicaCopy, err error) {
	var after *metav1.ReplicaCopy
	for len(all) < maxQueued {
		page, more, err := v.ReplicaCopies(after, pageSize)
		all = append(all, page...)
		if err != nil || !more {
			return all, err
		}
		after = page[len(page)-1]
	}
	return nil, fmt.Errorf("%w: the replica is catching up", ErrPending)
}

// randomLayers returns the n digests that follow a random digest, and continues at the start if necessary.
func randomLayers(v *meta.View, n int) (digests []meta.Digest, err error) {
	start, err := meta.ParseDigest(fmt.Sprintf("sha256:%016x%048x", rand.Uint64(), 0))
	if err != nil {
		return nil, err
	}
	for _, from := range []*metav1.ScrubCursor{{After: start.Bytes()}, nil} {
		page, _, err := v.ScrubLayers(from, meta.ScrubSlices, n-len(digests))
		if err != nil {
			return nil, err
		}
		for _, l := range page {
			digests = append(digests, l.Digest)
		}
	}
	return digests, nil
}

// badLayer is a layer that is missing, damaged or unreadable.
type badLayer struct {
	meta.ScrubLayer
	// fault is paced.Intact if the layer could not be read.
	fault paced.Fault
}

// layerCheck checks a layer without hashing it.
type layerCheck func(context.Context, blobs.Source, paced.Layer) (paced.Fault, error)

// firstBad returns the first layer that is not known to be intact, with an error. It hashes up to budget bytes, and applies quick to
// the layers that do not fit.
func (j *Job) firstBad(ctx context.Context, a *attempt, sample []meta.ScrubLayer, budget int64, quick layerCheck) (*badLayer, error) {
	reader := paced.NewReader(j.cfg.BytesPerSecond)
	for _, l := range sample {
		source, err := a.site.Source(l.GetStore())
		if err != nil {
			return nil, err
		}
		stored := paced.Layer{Key: l.GetKey(), Digest: l.Digest.String(), Size: l.GetSize()}
		if a.site == j.cfg.Replica {
			stored.Key = meta.ReplicaKey(stored.Key)
		}
		health.Progress(ctx)
		var fault paced.Fault
		if stored.Size <= budget {
			budget -= stored.Size
			fault, err = reader.Check(ctx, source, stored)
		} else {
			fault, err = quick(ctx, source, stored)
		}
		if err != nil {
			return &badLayer{l, paced.Intact}, fmt.Errorf("read layer %s: %w", l.Digest, err)
		}
		if fault == paced.Intact {
			continue
		}
		needed, err := j.isNeeded(ctx, a.site, l)
		if err != nil {
			return nil, err
		}
		if needed {
			return &badLayer{l, fault}, fmt.Errorf("layer %s is missing or damaged, and others may be", l.Digest)
		}
	}
	return nil, nil
}

func checkSize(ctx context.Context, source blobs.Source, l paced.Layer) (paced.Fault, error) {
	size, err := source.Stat(ctx, l.Key)
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return paced.Missing, nil
	case err == nil && size < l.Size:
		return paced.Wrong, nil
	}
	return paced.Intact, err
}

// checkReadable also reads the last byte, because an archived object, or one whose encryption key is gone, still has its size.
func checkReadable(ctx context.Context, source blobs.Source, l paced.Layer) (paced.Fault, error) {
	if fault, err := checkSize(ctx, source, l); err != nil || fault != paced.Intact {
		return fault, err
	}
	body, err := source.Open(ctx, l.Key, l.Size-1, 1)
	if err != nil {
		return paced.Intact, err
	}
	_, err = io.CopyN(io.Discard, body, 1)
	return paced.Intact, errors.Join(err, body.Close())
}

// isNeeded reports whether a restore would need the layer under its key. It may have been collected or moved since it was sampled.
func (j *Job) isNeeded(ctx context.Context, s *Site, l meta.ScrubLayer) (needed bool, err error) {
	err = j.cfg.view(ctx, func(v *meta.View) error {
		blob, err := v.StoredBlob(l.Digest)
		if err != nil || blob.GetKey() != l.GetKey() || blob.GetLost() || s.skips(v, blob) {
			return err
		}
		repositories, err := v.NeededBy(l.Digest, 1)
		needed = len(repositories) > 0
		return err
	})
	return needed, err
}

// repairLayers starts the job that finds and repairs all layers with the same fault: the comparison for copies that the replica lacks,
// and otherwise the scrub.
func (j *Job) repairLayers(ctx context.Context, a *attempt, bad *badLayer) error {
	if _, err := a.site.Open(ctx); err != nil { // The store may have been unmounted in the meantime.
		return err
	}
	if a.site == j.cfg.Replica && bad.fault != paced.Intact {
		note := &metav1.NoteReplica{Id: a.replica.GetId(), Missing: []*metav1.ReplicaCopy{{Store: bad.GetStore(), Key: bad.GetKey()}}}
		if bad.fault == paced.Missing {
			note.ComparedThrough = beforeAllKeys
		}
		err := j.cfg.propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteReplica{NoteReplica: note}})
		if err != nil || bad.fault == paced.Missing {
			return err
		}
	}
	if a.result.Escalated || a.scrubbing || !j.cfg.MayScrub || a.system.GetVersion() < meta.ScrubVersion {
		return nil
	}
	if err := j.cfg.propose(ctx, &metav1.Command{Kind: &metav1.Command_RequestScrub{RequestScrub: &metav1.RequestScrub{}}}); err != nil {
		return fmt.Errorf("request a scrub: %w", err)
	}
	a.result.Escalated = true
	return nil
}
