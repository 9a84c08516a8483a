package gc

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// collectTrash parses the body of every manifest in the trash and records what restoring it would need.
func (w *verifier) collectTrash(v *meta.View) error {
	system, err := v.System()
	if err != nil {
		return err
	}
	return v.History().EachHeld(func(l meta.Life, d meta.Digest, row *metav1.HeldManifest) error {
		w.sum.Manifests++
		readBody := func(meta.Digest) ([]byte, error) { return row.GetBody(), nil }
		facts, err := w.parseManifest(v, l.Repository, d, row.GetManifest(), readBody)
		if err != nil {
			return err
		}
		for _, child := range facts.Children {
			w.scratch.set(addDigest(nameDigestKey(scratchClaim, l.String(), child), d), nil)
		}
		for _, b := range trashedBlobs(d, row, facts, system.GetSettings().GetSparseImages()) {
			if err := w.collectTrashReference(v, l, d, b); err != nil {
				return err
			}
		}
		return w.checkAborted()
	})
}

// trashedBlobs returns the distinct blobs that a manifest in the trash needs. If the manifest was allowed to lack some of
// its blobs, only its row records which ones were present.
func trashedBlobs(d meta.Digest, row *metav1.HeldManifest, facts *meta.Facts, sparse bool) []meta.Digest {
	present := map[meta.Digest]bool{}
	for _, b := range row.GetBlobs() {
		present[meta.Digest(b)] = true
	}
	needs := slices.DeleteFunc(slices.Concat(facts.Blobs, facts.Optional), func(b meta.Digest) bool { return !present[b] })
	if !sparse && !row.GetFetched() {
		needs = append(needs, facts.Blobs...)
	}
	if row.GetManifest().GetLarge() {
		needs = append(needs, d)
	}
	slices.Sort(needs)
	return slices.Compact(needs)
}

// collectTrashReference records that a manifest in the trash needs a blob, and reports the blob if it is missing or lost.
func (w *verifier) collectTrashReference(v *meta.View, l meta.Life, manifest, d meta.Digest) error {
	w.sum.References++
	w.scratch.set(linkKey(scratchHold, meta.Link{Blob: d, Repository: l.String(), Manifest: manifest}), nil)
	w.scratch.add(nameDigestKey(scratchShare, meta.ProjectOf(l.Repository), d), tally{held: 1})
	switch blob, err := v.StoredBlob(d); {
	case err != nil:
		return err
	case blob == nil:
		return w.reportDifference(Difference{Kind: Dangling, Repository: l.Repository, Manifest: manifest, Blob: d,
			Detail: "a manifest in the trash needs the blob, but the blob is missing from the metadata"})
	case blob.GetLost():
		return w.reportDifference(Difference{
			Kind:       Lost,
			Repository: l.Repository,
			Manifest:   manifest,
			Blob:       d,
			Key:        blob.GetKey(),
			Detail: "a manifest in the trash needs the blob, but its content is lost; " +
				"push it again to repair it, or discard the manifest with `pontoon trash empty`",
		})
	}
	return nil
}

func repositoryOf(life string) string {
	repository, _, _ := strings.Cut(life, "@")
	return repository
}

func (w *verifier) checkTrashReferences(v *meta.View) error {
	describe := func(rest []byte) Difference {
		l := cutLink(rest)
		return Difference{
			Repository: repositoryOf(l.Repository),
			Manifest:   l.Manifest,
			Blob:       l.Blob,
			Detail:     "a manifest in the trash needs the blob",
		}
	}
	return w.checkDerivedRows(scratchHold, describe, func(found func([]byte) error) error {
		return v.History().EachHold(func(l meta.Link) error { return found(linkKey(scratchHold, l)) })
	})
}

func (w *verifier) checkTrashChildren(v *meta.View) error {
	describe := func(rest []byte) Difference {
		life, rest := cutName(rest)
		child, index := cutDigest(rest)
		return Difference{
			Repository: repositoryOf(life),
			Manifest:   meta.Digest(index),
			Detail:     "an index in the trash references manifest " + child.String(),
		}
	}
	return w.checkDerivedRows(scratchClaim, describe, func(found func([]byte) error) error {
		return v.History().EachHeldChild(func(l meta.Life, child, index meta.Digest) error {
			return found(addDigest(nameDigestKey(scratchClaim, l.String(), child), index))
		})
	})
}

// checkMeters checks each project's counters of used and trashed bytes, unless they are still being computed after an
// upgrade.
func (w *verifier) checkMeters(v *meta.View) error {
	if s, err := v.Quotas().Of(meta.EachProject); err != nil || s.Counting {
		return err
	}
	if err := w.checkShares(v); err != nil {
		return err
	}
	compare := func(rest []byte, got, want tally) error {
		if got == want {
			return nil
		}
		project, _ := cutName(rest)
		return w.reportDifference(Difference{
			Kind: Counter,
			Detail: fmt.Sprintf(
				"the counters of project %s show %d bytes used and %d in the trash; the actual values are %d and %d",
				project, got.used, got.held, want.used, want.held),
		})
	}
	return w.compareTallies(scratchMeter, compare, func(found func([]byte, tally) error) error {
		return v.Quotas().EachMeter(func(project string, row *metav1.Meter) error {
			return found(nameKey(scratchMeter, project), tally{used: row.GetUsed(), held: row.GetHeld()})
		})
	})
}

// checkShares checks each project's reference counts for each blob, and sums the bytes for checkMeters.
func (w *verifier) checkShares(v *meta.View) error {
	compare := func(rest []byte, got, want tally) error {
		project, d := cutName(rest)
		blob, err := v.StoredBlob(meta.Digest(d))
		want.bytes = blob.GetSize()
		if want.used > 0 {
			w.scratch.add(nameKey(scratchMeter, project), tally{used: want.bytes})
		} else if want.held > 0 {
			w.scratch.add(nameKey(scratchMeter, project), tally{held: want.bytes})
		}
		if err != nil || got == want {
			return err
		}
		return w.reportDifference(Difference{
			Kind: Counter,
			Blob: meta.Digest(d),
			Detail: fmt.Sprintf(
				"the counters of project %s show the blob with %d bytes, %d live manifests and %d in the trash; "+
					"the actual values are %d, %d and %d",
				project, got.bytes, got.used, got.held, want.bytes, want.used, want.held),
		})
	}
	return w.compareTallies(scratchShare, compare, func(found func([]byte, tally) error) error {
		return v.Quotas().EachShare(func(project string, blob meta.Digest, row *metav1.Share) error {
			share := tally{bytes: row.GetSize(), used: row.GetReferences(), held: row.GetHolds()}
			return found(nameDigestKey(scratchShare, project, blob), share)
		})
	})
}

// compareTallies calls compare for each row of a kind that exists in the scratch store or in the metadata. A missing row
// has a zero tally.
func (w *verifier) compareTallies(
	kind byte, compare func(rest []byte, got, want tally) error, walk func(found func([]byte, tally) error) error,
) error {
	missing := func(rest []byte) error {
		value, _ := w.scratch.get(append([]byte{kind}, rest...))
		return compare(rest, tally{}, decodeTally(value))
	}
	return w.scratch.compare(kind, missing, func(found func([]byte) ([]byte, bool, error)) error {
		return walk(func(key []byte, got tally) error {
			if err := w.checkAborted(); err != nil {
				return err
			}
			value, _, err := found(key[1:])
			if err != nil {
				return err
			}
			return compare(key[1:], got, decodeTally(value))
		})
	})
}
