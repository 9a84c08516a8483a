package gc

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// held reads the body of every manifest in the trash, and notes what it needs to come back.
func (w *verification) held(v *meta.View) error {
	system, err := v.System()
	if err != nil {
		return err
	}
	return v.History().EachHeld(func(l meta.Life, d meta.Digest, row *metav1.HeldManifest) error {
		w.sum.Manifests++
		facts, err := w.facts(v, l.Repository, d, row.GetManifest(), func(meta.Digest) ([]byte, error) { return row.GetBody(), nil })
		if err != nil {
			return err
		}
		for _, child := range facts.Children {
			w.scratch.set(addDigest(inRepository(scratchClaim, l.String(), child), d), nil)
		}
		for _, b := range heldNeeds(d, row, facts, system.GetSettings().GetSparseImages()) {
			if err := w.hold(v, l, d, b); err != nil {
				return err
			}
		}
		return w.alive()
	})
}

// heldNeeds answers the blobs of a held manifest, each once. Of those that may be absent only its row knows which were there.
func heldNeeds(d meta.Digest, row *metav1.HeldManifest, facts *meta.Facts, sparse bool) []meta.Digest {
	had := map[meta.Digest]bool{}
	for _, b := range row.GetBlobs() {
		had[meta.Digest(b)] = true
	}
	needs := slices.DeleteFunc(slices.Concat(facts.Blobs, facts.Optional), func(b meta.Digest) bool { return !had[b] })
	if !sparse && !row.GetFetched() {
		needs = append(needs, facts.Blobs...)
	}
	if row.GetManifest().GetLarge() {
		needs = append(needs, d)
	}
	slices.Sort(needs)
	return slices.Compact(needs)
}

// hold notes that a held manifest needs a blob, which must be there.
func (w *verification) hold(v *meta.View, l meta.Life, manifest, d meta.Digest) error {
	w.sum.References++
	w.scratch.set(linkKey(scratchHold, meta.Link{Blob: d, Repository: l.String(), Manifest: manifest}), nil)
	w.scratch.add(inRepository(scratchShare, meta.ProjectOf(l.Repository), d), tally{held: 1})
	switch blob, err := v.StoredBlob(d); {
	case err != nil:
		return err
	case blob == nil:
		return w.differ(Difference{Kind: Dangling, Repository: l.Repository, Manifest: manifest, Blob: d,
			Detail: "a manifest in the trash needs the blob, but the blob is missing from the metadata"})
	case blob.GetLost():
		return w.differ(Difference{Kind: Lost, Repository: l.Repository, Manifest: manifest, Blob: d, Key: blob.GetKey(),
			Detail: "a manifest in the trash needs the blob, but its content is lost; push it again to repair it, or discard the manifest with `pontoon trash empty`"})
	}
	return nil
}

func repositoryOf(life string) string {
	repository, _, _ := strings.Cut(life, "@")
	return repository
}

func (w *verification) holds(v *meta.View) error {
	text := func(rest []byte) Difference {
		l := cutLink(rest)
		return Difference{Repository: repositoryOf(l.Repository), Manifest: l.Manifest, Blob: l.Blob, Detail: "a manifest in the trash needs the blob"}
	}
	return w.mirror(scratchHold, text, func(found func([]byte) error) error {
		return v.History().EachHold(func(l meta.Link) error { return found(linkKey(scratchHold, l)) })
	})
}

func (w *verification) claims(v *meta.View) error {
	text := func(rest []byte) Difference {
		life, rest := cutName(rest)
		child, index := cutDigest(rest)
		return Difference{Repository: repositoryOf(life), Manifest: meta.Digest(index), Detail: "an index in the trash references manifest " + child.String()}
	}
	return w.mirror(scratchClaim, text, func(found func([]byte) error) error {
		return v.History().EachHeldChild(func(l meta.Life, child, index meta.Digest) error {
			return found(addDigest(inRepository(scratchClaim, l.String(), child), index))
		})
	})
}

// meters compares the bytes that each project uses and holds, unless they are still being counted after an upgrade.
func (w *verification) meters(v *meta.View) error {
	if s, err := v.Quotas().Of(meta.EachProject); err != nil || s.Counting {
		return err
	}
	if err := w.shares(v); err != nil {
		return err
	}
	same := func(rest []byte, got, want tally) error {
		if got == want {
			return nil
		}
		project, _ := cutName(rest)
		return w.differ(Difference{Kind: Counter, Detail: fmt.Sprintf(
			"the counters of project %s show %d bytes used and %d in the trash; the actual values are %d and %d", project, got.used, got.held, want.used, want.held)})
	}
	return w.tallies(scratchMeter, same, func(found func([]byte, tally) error) error {
		return v.Quotas().EachMeter(func(project string, row *metav1.Meter) error {
			return found(nameKey(scratchMeter, project), tally{used: row.GetUsed(), held: row.GetHeld()})
		})
	})
}

// shares compares how often each project needs each blob, and sums the meters.
func (w *verification) shares(v *meta.View) error {
	same := func(rest []byte, got, want tally) error {
		project, d := cutName(rest)
		blob, err := v.StoredBlob(meta.Digest(d))
		if want.bytes = blob.GetSize(); want.used > 0 {
			w.scratch.add(nameKey(scratchMeter, project), tally{used: want.bytes})
		} else if want.held > 0 {
			w.scratch.add(nameKey(scratchMeter, project), tally{held: want.bytes})
		}
		if err != nil || got == want {
			return err
		}
		return w.differ(Difference{Kind: Counter, Blob: meta.Digest(d), Detail: fmt.Sprintf(
			"the counters of project %s show the blob with %d bytes, %d live manifests and %d in the trash; the actual values are %d, %d and %d",
			project, got.bytes, got.used, got.held, want.bytes, want.used, want.held)})
	}
	return w.tallies(scratchShare, same, func(found func([]byte, tally) error) error {
		return v.Quotas().EachShare(func(project string, blob meta.Digest, row *metav1.Share) error {
			return found(inRepository(scratchShare, project, blob), tally{bytes: row.GetSize(), used: row.GetReferences(), held: row.GetHolds()})
		})
	})
}

// tallies calls same for each row of a kind that scratch or the ledger has; where one lacks it, its tally is zero.
func (w *verification) tallies(kind byte, same func(rest []byte, got, want tally) error, walk func(found func([]byte, tally) error) error) error {
	missing := func(rest []byte) error {
		value, _ := w.scratch.get(append([]byte{kind}, rest...))
		return same(rest, tally{}, decodeTally(value))
	}
	return w.scratch.compare(kind, missing, func(found func([]byte) ([]byte, bool, error)) error {
		return walk(func(key []byte, got tally) error {
			if err := w.alive(); err != nil {
				return err
			}
			value, _, err := found(key[1:])
			if err != nil {
				return err
			}
			return same(key[1:], got, decodeTally(value))
		})
	})
}
