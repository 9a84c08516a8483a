package meta

import (
	"bytes"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeScrub        byte = 0xc8 // -> Scrub
	rangeScrubFinding byte = 0xc9 // digest -> ScrubFinding
)

// scrubFeature declares the commands and key ranges of the scrub, which verifies the content of all layers.
var scrubFeature = feature{
	commands: []commandSpec{
		command(version10, adminOfAll, withContents(scrubs.requestScrub)),
		command(version10, adminOfAll, withContents(scrubs.noteScrub)),
	},
	ranges: []keyRange{
		{rangeScrub, "scrub", restoreKeep},
		{rangeScrubFinding, "scrub finding", restoreKeep},
	},
}

const (
	// ScrubVersion is the first cluster version that supports the scrub.
	ScrubVersion = version10
	// ScrubSlices is the number of slices of a pass. Digests are evenly distributed, so the slices have about the same number
	// of layers. Digests of other algorithms than SHA-256 belong to the last slice.
	ScrubSlices = 64
	// MaxScrubText limits the error texts in NoteScrub, in bytes.
	MaxScrubText = 1000
)

// scrubs implements the commands of the scrub.
type scrubs struct{ tx *contents }

func (r *rows) scrub() *metav1.Scrub {
	return lookup[metav1.Scrub](r, prefixKey(r.key[:0], rangeScrub))
}

// newScrub returns the first state of the scrub.
func (t *change) newScrub(onByDefault bool) *metav1.Scrub {
	return &metav1.Scrub{OnByDefault: onByDefault, Running: t.newScrubPass(false), Checked: slices.Repeat([]int64{t.wall}, ScrubSlices)}
}

func (t *change) newScrubPass(requested bool) *metav1.ScrubPass {
	return &metav1.ScrubPass{Started: t.stamp(), Requested: requested}
}

func (t scrubs) requestScrub(c *metav1.RequestScrub) (*metav1.Result, error) {
	row := t.tx.scrub()
	if row == nil {
		row = t.tx.newScrub(false)
	}
	switch requested := row.GetRunning().GetRequested(); {
	case c.GetCancel() && !requested:
		return nil, unknown(metav1.Noun_NOUN_STORE,
			"no requested scrub is running; to stop the scheduled scrub, set scrub.enabled to false")
	case c.GetCancel():
		row.Running, row.Queued, row.Problem = t.tx.newScrubPass(false), false, ""
	case c.GetScheduled():
	case requested: // Starting over would discard the progress, and repeated requests would never reach the last layers.
		row.Queued, row.Problem = true, ""
	default:
		row.Running, row.Problem = t.tx.newScrubPass(true), ""
	}
	t.tx.put(prefixKey(nil, rangeScrub), row)
	return nil, nil
}

func (t scrubs) noteScrub(c *metav1.NoteScrub) (*metav1.Result, error) {
	if err := checkScrubNote(c); err != nil {
		return nil, err
	}
	for _, f := range c.GetFindings() {
		t.recordFinding(f)
	}
	row := t.tx.scrub()
	pass, from := row.GetRunning(), c.GetFrom()
	if pass == nil || pass.GetStarted().GetIndex() != c.GetPass() ||
		pass.GetCursor().GetSlice() != from.GetSlice() || !bytes.Equal(pass.GetCursor().GetAfter(), from.GetAfter()) {
		return nil, nil
	}
	row.Problem = c.GetProblem()
	sum, add := pass.GetTotals(), c.GetTotals()
	pass.Totals = &metav1.ScrubTotals{
		Layers: sum.GetLayers() + add.GetLayers(), Bytes: sum.GetBytes() + add.GetBytes(),
		Repaired: sum.GetRepaired() + add.GetRepaired(), Recopied: sum.GetRecopied() + add.GetRecopied(),
	}
	if to := c.GetTo(); to != nil {
		if len(from.GetAfter()) == 0 {
			pass.SliceBegan = c.GetBegan()
		}
		for slice := from.GetSlice(); slice < to.GetSlice(); slice++ {
			row.Checked[slice], pass.SliceBegan = pass.GetSliceBegan(), c.GetBegan()
		}
		pass.Cursor = to
		if to.GetSlice() == ScrubSlices {
			pass.Ended = t.tx.stamp()
			row.Last, row.Running, row.Queued = pass, t.tx.newScrubPass(row.GetQueued()), false
		}
	}
	t.tx.put(prefixKey(nil, rangeScrub), row)
	return nil, nil
}

func checkScrubNote(c *metav1.NoteScrub) error {
	if to := c.GetTo(); to != nil {
		if to.GetSlice() < c.GetFrom().GetSlice() || to.GetSlice() > ScrubSlices {
			return invalid(metav1.Noun_NOUN_STORE,
				"scrub: got slice %d, expected %d to %d", to.GetSlice(), c.GetFrom().GetSlice(), ScrubSlices)
		}
		if _, err := UnpackDigest(to.GetAfter()); err != nil && len(to.GetAfter()) > 0 {
			return err
		}
	}
	longest := len(c.GetProblem())
	for _, f := range c.GetFindings() {
		if _, err := UnpackDigest(f.GetDigest()); err != nil {
			return err
		}
		longest = max(longest, len(f.GetError()))
	}
	if longest > MaxScrubText {
		return invalid(metav1.Noun_NOUN_STORE, "scrub: got an error text of %d bytes, expected at most %d", longest, MaxScrubText)
	}
	return checkLength("findings", len(c.GetFindings()))
}

// recordFinding stores a damaged layer and marks it as lost (BLOB-7), or reverts both for an intact layer.
func (t scrubs) recordFinding(f *metav1.ScrubFinding) {
	d := Digest(f.GetDigest())
	blob := t.tx.blob(d)
	if blob == nil || blob.GetStore() != f.GetStore() || blob.GetKey() != f.GetKey() {
		return
	}
	switch fault := f.GetFault(); {
	case fault == metav1.ScrubFault_SCRUB_FAULT_UNSPECIFIED:
		t.tx.dropScrubFinding(d)
		if blob.GetLost() && t.tx.adoptedStore(blob.GetStore()) == nil { // RegainBlobs does this for imported layers.
			t.tx.markBlobFound(d, blob)
		}
		return
	case blob.GetLost():
	case fault == metav1.ScrubFault_SCRUB_FAULT_MISSING:
		t.tx.markBlobLost(d, blob, metav1.BlobFault_BLOB_FAULT_MISSING)
	case fault == metav1.ScrubFault_SCRUB_FAULT_CORRUPT:
		t.tx.markBlobLost(d, blob, metav1.BlobFault_BLOB_FAULT_WRONG)
	}
	t.tx.put(digestKey(nil, rangeScrubFinding, d), f)
}

// dropScrubFinding deletes the finding of a layer. It writes nothing if there is none, as in all versions before 10.
func (t *change) dropScrubFinding(d Digest) {
	if key := digestKey(nil, rangeScrubFinding, d); t.has(key) {
		t.del(key)
	}
}

func (r *rows) isUnreadable(d Digest) bool {
	return lookup[metav1.ScrubFinding](r, digestKey(nil, rangeScrubFinding, d)).GetUnreadable()
}

// Unreadable reports whether no copy of a layer could be read, so that the next upload of its content replaces it.
func (v *View) Unreadable(d Digest) bool { return v.isUnreadable(d) }

// RecordsUnreadable reports whether the cluster's version accepts ScrubFinding.Unreadable.
func (v *View) RecordsUnreadable() bool {
	system, err := v.System()
	return err == nil && system.GetVersion() >= version12
}

// Scrub returns the state of the scrub, or nil if an upgraded cluster has never started it.
func (v *View) Scrub() (*metav1.Scrub, error) { return v.scrub(), v.err }

// ScrubLayer is a layer that the scrub checks. HasFinding is true if an earlier check found it damaged.
type ScrubLayer struct {
	Digest Digest
	*metav1.Blob
	HasFinding bool
}

// Cursor returns the position after the layer.
func (l ScrubLayer) Cursor() *metav1.ScrubCursor {
	if l.Digest[0] != SHA256 {
		return &metav1.ScrubCursor{Slice: ScrubSlices - 1, After: l.Digest.Bytes()}
	}
	return &metav1.ScrubCursor{Slice: uint32(l.Digest[1]) * ScrubSlices / 256, After: l.Digest.Bytes()}
}

// sliceStart returns the lowest key of the blobs in a slice.
func sliceStart(slice uint32) []byte {
	if slice >= ScrubSlices {
		return prefixEnd(prefixKey(nil, rangeBlob))
	}
	return append(prefixKey(nil, rangeBlob), SHA256, byte(slice*256/ScrubSlices))
}

// ScrubLayers lists at most n layers, including lost ones, from a cursor up to the start of the slice end.
func (v *View) ScrubLayers(from *metav1.ScrubCursor, end uint32, n int) (layers []ScrubLayer, more bool, err error) {
	low := sliceStart(from.GetSlice())
	if after := from.GetAfter(); len(after) > 0 {
		low = keyAfter(digestKey(nil, rangeBlob, Digest(after)))
	}
	v.scanRange(low, sliceStart(end), func(k, value []byte) bool {
		more = len(layers) == n
		if more {
			return false
		}
		l := ScrubLayer{Digest: Digest(k[1:]), Blob: &metav1.Blob{}}
		layers = append(layers, l)
		return v.decode(k, value, l.Blob)
	})
	for i, l := range layers {
		layers[i].HasFinding = v.has(digestKey(nil, rangeScrubFinding, l.Digest))
	}
	return layers, more, v.err
}

// ScrubFindings lists at most n layers that the scrub has found damaged and that are not repaired, after the given digest.
func (v *View) ScrubFindings(after Digest, n int) (findings []*metav1.ScrubFinding, more bool, err error) {
	prefix := prefixKey(nil, rangeScrubFinding)
	return list(&v.rows, prefix, afterDigest(prefix, after), n, func(rest, value []byte) (*metav1.ScrubFinding, bool) {
		row := &metav1.ScrubFinding{}
		return row, v.decode(rest, value, row)
	})
}

// AffectedImages returns at most n images that need a blob, directly or through an index, in all repositories. An image is
// named REPOSITORY:TAG, or REPOSITORY@DIGEST if no tag leads to it. Tags come first. more is true if there may be others.
func (v *View) AffectedImages(d Digest, n int) (names []string, more bool, err error) {
	const maxManifests = 1000
	type manifest struct {
		repository string
		digest     Digest
	}
	var queue []manifest
	seen := map[manifest]bool{}
	add := func(m manifest) bool {
		more = more || len(queue) == maxManifests
		if !more && !seen[m] {
			seen[m], queue = true, append(queue, m)
		}
		return !more
	}
	prefix := digestKey(nil, rangeReference, d)
	v.scan(prefix, nil, func(k, _ []byte) bool {
		repository, rest := cutName(k[len(prefix):])
		m, _ := cutDigest(rest)
		return add(manifest{repository, m})
	})
	var untagged []string
	for i := 0; i < len(queue) && len(names) <= n; i++ {
		m := queue[i]
		tags, parents := v.tagsOf(m.repository, m.digest, n+1), v.parents(m.repository, m.digest, maxManifests)
		for _, tag := range tags {
			names = append(names, m.repository+":"+tag)
		}
		for _, parent := range parents {
			add(manifest{m.repository, parent})
		}
		if len(tags)+len(parents) == 0 {
			untagged = append(untagged, m.repository+"@"+m.digest.String())
		}
	}
	slices.Sort(names)
	names = append(names, untagged...)
	return names[:min(n, len(names))], more || len(names) > n, v.err
}
