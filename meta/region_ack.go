package meta

import (
	"errors"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxCopyChecks limits the rows that checkCopies reads for the images of an index. Each image was checked when it was added, so
// they matter only if a copy was lost since, or if the two-copy rule has just started.
const maxCopyChecks = 10_000

// checkCopies enforces the two-copy rule: it rejects a manifest if its body, one of its layers, or a layer of the images in an index
// is in only one region. Pull-through caches and dry runs are exempt.
func (t *txn) checkCopies(repository string, d Digest) error {
	if t.dryRun || t.regionStores().Required() < 2 || t.writesCached(repository) {
		return nil
	}
	var uncopied []Digest
	reads := 0
	for queue := [][]byte{d.Bytes()}; len(queue) > 0 && reads < maxCopyChecks; queue = queue[1:] {
		manifest := Digest(queue[0])
		row := t.manifest(repository, manifest)
		stored := slices.Concat(row.GetBlobs(), row.GetOptionalBlobs())
		if row.GetLarge() {
			stored = append(stored, manifest.Bytes())
		}
		for _, packed := range stored {
			if layer := Digest(packed); len(uncopied) < maxNamesInError && t.needsCopy(repository, layer) {
				uncopied = append(uncopied, layer)
			}
		}
		queue = append(queue, row.GetChildren()...)
		reads += len(stored) + len(row.GetChildren())
	}
	if len(uncopied) == 0 {
		return nil
	}
	slices.Sort(uncopied)
	e := Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_COPIES,
		"manifest %s: blob %s is not in a second region yet; try again later", d, uncopied[0])
	e.Names = digestNames(slices.Compact(uncopied))
	return e
}

// needsCopy reports whether a blob has too few copies. A blob that a sparse image lacks needs none.
func (t *txn) needsCopy(repository string, d Digest) bool {
	blob := t.blob(d)
	return blob != nil && t.lacksCopies(blob) && t.liveBlob(repository, d, t.clock, t.settings().GetGrace()) != nil
}

// Uncopied returns the blobs for which the two-copy rule has rejected a command, or nil for any other error.
func Uncopied(err error) (digests []Digest) {
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Noun != metav1.Noun_NOUN_COPIES {
		return nil
	}
	for _, name := range e.Names {
		if d, err := ParseDigest(name); err == nil {
			digests = append(digests, d)
		}
	}
	return digests
}

// SecondCopyID returns the name under which View.PagedParts finds the parts of an upload's copy in a second region.
func SecondCopyID(upload string) string { return upload + "+" }

// saveRegions records the regional store of an upload, and the progress of its second copy. A save without that progress gives up
// the copy. The copy's keys need no rows, because the orphan sweep spares all keys of an open upload (GC-1).
func (t uploads) saveRegions(u uploadStep, c *metav1.SaveUpload) error {
	stores := t.tx.regionStores()
	if !stores.Enabled() {
		return nil
	}
	if u.GetOffset() > 0 && stores.WithID(u.GetRegionStore()).GetId() != stores.WithID(c.GetRegionStore()).GetId() {
		return conflict(metav1.Noun_NOUN_UPLOAD, "upload %s: its bytes are in another region's store", c.GetId())
	}
	id, old, next := SecondCopyID(c.GetId()), u.GetSecond(), c.GetSecond()
	u.RegionStore, u.Second = c.GetRegionStore(), nil
	if next == nil {
		t.dropPartPages(id, old)
		return nil
	}
	u.Second = &metav1.Upload{
		RegionStore: next.GetRegionStore(), Offset: next.GetOffset(), Pieces: next.GetPieces(),
		MultipartKey: next.GetMultipartKey(), MultipartId: next.GetMultipartId(), Parts: old.GetParts(), PartPages: old.GetPartPages(),
	}
	second := uploadStep{Upload: u.Second}
	if _, err := appendParts(second, next.GetParts(), 1, maxParts+1); err != nil {
		return err
	}
	if sum := partsSize(second.GetParts()) + piecesSize(second.GetPieces()); sum != second.GetOffset() {
		return invalid(metav1.Noun_NOUN_RANGE,
			"upload %s: the second copy holds %d bytes, its offset is %d", c.GetId(), sum, second.GetOffset())
	}
	t.pageParts(id, second)
	return nil
}

// endSecondCopy releases the second copy of an upload that ends. Some stores do not list multipart uploads for the orphan sweep.
func (t uploads) endSecondCopy(id string, u *metav1.Upload, end uploadEnd) {
	second := u.GetSecond()
	t.dropPartPages(SecondCopyID(id), second)
	if end.key == "" && second.GetMultipartId() != "" && second.GetMultipartKey() == u.GetMultipartKey() {
		t.tx.discard(u.GetStore(), u.GetMultipartKey(), 0, second.GetMultipartId())
	}
}
