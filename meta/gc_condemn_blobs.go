package meta

import (
	"bytes"
	"fmt"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A blob is unneeded if no live manifest and no manifest in the trash references it in any repository, and all its grace
// periods have expired. The view in which View.Unneeded found a blob may be stale by the time the command is applied, so
// the command checks again (GC-3).

// neededAnywhere reports whether a live manifest, a manifest in the trash or a scan report needs the blob.
func (r *rows) neededAnywhere(d Digest) bool {
	return r.referenced(d) || r.hasPrefix(digestKey(nil, rangeHold, d)) || r.hasPrefix(digestKey(nil, rangePackageList, d))
}

// referenced reports whether a live manifest needs the blob. A manifest's reference to itself counts only if its body is
// stored as the blob.
func (r *rows) referenced(d Digest) (needed bool) {
	prefix := digestKey(nil, rangeReference, d)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		needed = r.isBlobReference(k[len(prefix):], d)
		return !needed
	})
	return needed
}

// isBlobReference reports whether a row of rangeReference needs blob d, as opposed to being the self-reference of a small
// manifest. rest is the part of the key after the blob's digest.
func (r *rows) isBlobReference(rest []byte, d Digest) bool {
	end := bytes.IndexByte(rest, 0)
	return string(rest[end+1:]) != string(d) || r.manifest(string(rest[:max(end, 0)]), d).GetLarge()
}

// graces returns the repositories that have a grace period row for the blob, and a summary of the latest row.
func (r *rows) graces(d Digest) (repositories []string, last WhyUnneeded) {
	prefix := digestKey(nil, rangeGrace, d)
	r.scan(prefix, nil, func(k, value []byte) bool {
		repository, _ := cutName(k[len(prefix):])
		repositories = append(repositories, repository)
		var row metav1.Grace
		return r.decode(k, value, &row) && last.add(repository, row.GetSince())
	})
	return repositories, last
}

// WhyUnneeded explains why a blob may be deleted: no manifest needs it, and its grace periods have expired.
type WhyUnneeded struct {
	// Links is the number of repositories that the blob was linked to by a push, mount or confirmation.
	Links int
	// Repository has the latest link, made at the cluster time Since. It is empty if there are no links.
	Repository string
	Since      int64
}

// add includes one grace period row. It always returns true.
func (w *WhyUnneeded) add(repository string, since int64) bool {
	if w.Links == 0 || since > w.Since {
		w.Repository, w.Since = repository, since
	}
	w.Links++
	return true
}

// expired reports whether all grace periods have expired (GC-8).
func (w *WhyUnneeded) expired(clock, grace int64) bool { return w.Links == 0 || clock-w.Since >= grace }

// String returns the explanation as text for users.
func (w WhyUnneeded) String() string {
	switch w.Links {
	case 0:
		return "no manifest needs it, and no repository has it"
	case 1:
		return fmt.Sprintf("no manifest needs it; repository %s had it last", w.Repository)
	}
	return fmt.Sprintf("no manifest needs it; repository %s had it last, of %d", w.Repository, w.Links)
}

// deletableBlob is a blob to delete, with the repositories whose grace periods for it have expired.
type deletableBlob struct {
	Digest
	*metav1.Blob
	graces []string
}

// condemnBlobs deletes those of the listed blobs that are still unneeded, and marks their storage keys for deletion.
func (t cycles) condemnBlobs(c *metav1.CondemnBlobs) (*metav1.Result, error) {
	if err := checkLength("blobs", len(c.GetDigests())); err != nil {
		return nil, err
	}
	digests, err := unpackAll(c.GetDigests())
	if err != nil {
		return nil, err
	}
	row, err := t.runningCycle(c.GetCycle())
	if err != nil {
		return nil, err
	}
	if t.tx.backfillPending(t.tx.system, row) {
		digests = nil
	}
	// Check all blobs before the first write, because the cost of a scan grows with the write buffer.
	var gone []deletableBlob
	for _, d := range digests {
		if blob := t.tx.blob(d); blob != nil && !t.tx.neededAnywhere(d) {
			if graces, last := t.tx.graces(d); last.expired(t.tx.clock, t.tx.settings().GetGrace()) {
				gone = append(gone, deletableBlob{d, blob, graces})
			}
		}
	}
	result := t.condemnAll(gone)
	t.countInCycle(row, &metav1.CycleCount{CondemnedBlobs: result.GetCount().GetRows(), CondemnedBytes: result.GetCount().GetBytes()})
	return result, nil
}

// condemnAll deletes the rows of the blobs. It keeps their rows in rangeAbsent, so that a later push links the blob to
// the sparse manifests that name it.
func (t cycles) condemnAll(gone []deletableBlob) *metav1.Result {
	result := countResult(int64(len(gone)), false)
	freed := map[string]int64{}
	for _, b := range gone {
		t.tx.del(digestKey(nil, rangeBlob, b.Digest))
		for _, repository := range b.graces {
			t.tx.dropGrace(repository, b.Digest)
			freed[repository] += b.GetSize()
		}
		t.tx.releaseKey(b.Digest, b.Blob, false)
		result.GetCount().Bytes += b.GetSize()
	}
	for repository, n := range freed { // sums do not depend on the order of iteration
		t.tx.count(repository, counterDelta{bytes: -n})
	}
	return result
}
