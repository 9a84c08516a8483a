package pkgindex

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/pontoon-registry/pontoon/cmd/internal/packages/sbom"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// batchSize is the approximate size at which a batch is committed.
	batchSize = 1 << 20
	// maxCachedIDs keeps the cache of package IDs below 7 MiB.
	maxCachedIDs = 380_000
)

var errOtherFormat = errors.New("another release of Pontoon wrote it")

// counters is the state of the writer, which each batch includes.
type counters struct {
	lastPackage, lastDocument uint32
	// block is the first document ID of the current block, and postings the number of its postings.
	block, postings uint32
	// dropped is 1 if an image may have lost a document since the last sweep.
	dropped uint32
}

func (c *counters) fields() []*uint32 {
	return []*uint32{&c.lastPackage, &c.lastDocument, &c.block, &c.postings, &c.dropped}
}

// writer changes the index in batches. Its reads do not see the current batch. It is not safe for concurrent use, and must be
// discarded after an error.
type writer struct {
	reader
	counters
	db         *database
	checkSpace func() error
	batch      *pebble.Batch
	// appended has the bytes that the batch appends to rows, so that a row is written once for many documents.
	appended      map[string]*[]byte
	appendedBytes int
	// counts has the rows of counts that the batch sets.
	counts map[string]imageCounts
	// ids caches the IDs of packages, including all that the batch adds. The key is a 64-bit hash with a secret seed, in two
	// halves to avoid padding.
	ids  map[[2]uint32]uint32
	seed maphash.Seed
}

func newWriter(db *database, checkSpace func() error) *writer {
	w := &writer{
		reader: reader{source: db.DB}, db: db, checkSpace: checkSpace, batch: db.NewBatch(), counts: map[string]imageCounts{},
		appended: map[string]*[]byte{}, ids: map[[2]uint32]uint32{}, seed: maphash.MakeSeed(),
	}
	found, state := cutNumber(w.get([]byte{rowState}))
	if found != 0 && found != format {
		w.err = errOtherFormat
	}
	for _, field := range w.fields() {
		*field, state = cutNumber(state)
	}
	return w
}

func (w *writer) set(key, value []byte) { w.err = cmp.Or(w.err, w.batch.Set(key, value, nil)) }

func (w *writer) delete(key []byte) { w.err = cmp.Or(w.err, w.batch.Delete(key, nil)) }

func (w *writer) appendPair(key []byte, first, second uint32) {
	const rowOverhead, pairSize = 64, 5
	row := w.appended[string(key)]
	if row == nil {
		row = new([]byte)
		w.appended[string(key)] = row
		w.appendedBytes += len(key) + rowOverhead
	}
	*row = appendNumbers(*row, first, second)
	w.appendedBytes += pairSize
}

func (w *writer) commitIfFull(ctx context.Context) error {
	if w.batch.Len()+w.appendedBytes < batchSize {
		return nil
	}
	return w.commit(ctx)
}

// commit applies the batch, unless a read has failed.
func (w *writer) commit(ctx context.Context) error {
	if w.err == nil && !w.batch.Empty() {
		if err := cmp.Or(w.checkSpace(), w.db.waitForRoom(ctx)); err != nil {
			return err
		}
		w.apply()
	}
	if w.err != nil {
		w.db.fail(w.err)
	}
	return w.db.err()
}

// releaseMemory commits the batch, and frees the cache of package IDs.
func (w *writer) releaseMemory(ctx context.Context) error {
	err := w.commit(ctx)
	w.ids, w.appended = map[[2]uint32]uint32{}, map[string]*[]byte{}
	return err
}

func (w *writer) apply() {
	defer recoverInto(&w.err)
	for key, row := range w.appended {
		w.err = cmp.Or(w.err, w.batch.Merge([]byte(key), *row, nil)) // Pebble's default merger concatenates
	}
	w.saveCounters()
	if w.err == nil {
		w.err = errors.Join(w.batch.Commit(pebble.NoSync), w.batch.Close())
	}
	w.batch, w.appendedBytes = w.db.NewBatch(), 0
	clear(w.appended)
	clear(w.counts)
	if len(w.ids) > maxCachedIDs {
		clear(w.ids)
	}
}

func (w *writer) saveCounters() {
	state := appendNumbers(nil, format)
	for _, field := range w.fields() {
		state = appendNumbers(state, *field)
	}
	w.set([]byte{rowState}, state)
}

// packageID returns the ID of a package, and adds the package if it is new.
func (w *writer) packageID(p sbom.Package) uint32 {
	hash := maphash.Comparable(w.seed, p)
	short := [2]uint32{uint32(hash), uint32(hash >> 32)}
	if id, ok := w.ids[short]; ok {
		return id
	}
	encoded := encodePackage(p)
	key := hashKey(encoded)
	id, _ := cutNumber(w.get(key))
	if id == 0 {
		w.lastPackage++
		id = w.lastPackage
		w.set(key, appendNumbers(nil, id))
		w.set(idKey(rowPackage, id), []byte(encoded))
		for _, term := range p.Terms() {
			w.appendPair(termKey(term, id), id, bucketOf(p))
		}
	}
	w.ids[short] = id
	return id
}

// addDocument stores the packages of a blob, or the reason why it has none. Only new packages may be committed before the rest.
func (w *writer) addDocument(ctx context.Context, blob meta.Digest, parsed sbom.Document, problem string) error {
	ids := make([]uint32, len(parsed.Packages))
	for i, p := range parsed.Packages {
		ids[i] = w.packageID(p)
		if err := w.commitIfFull(ctx); err != nil {
			return err
		}
	}
	w.lastDocument++
	d := document{id: w.lastDocument, packages: uint32(len(ids)), extent: parsed.Extent, format: parsed.Format, problem: problem}
	if w.postings >= blockPostings {
		w.block, w.postings = d.id, 0
	}
	w.postings += d.packages
	for i, p := range parsed.Packages {
		w.appendPair(postingsKey(w.block, bucketOf(p)), ids[i], d.id-w.block)
	}
	slices.Sort(ids)
	for i := len(ids) - 1; i > 0; i-- {
		ids[i] -= ids[i-1]
	}
	w.set(idKey(rowContents, d.id), appendNumbers(nil, ids...))
	w.set(documentKey(blob), d.encode())
	return nil
}

// imageRow returns the row of an image with the given sources.
func (w *writer) imageRow(sources []meta.PackageSource) []byte {
	row, extent := []byte{0}, sbom.NoContents
	for _, source := range sources {
		switch d := w.document(source); {
		case d.problem != "":
			row[0] |= imagePartial
		case d.id == 0 && source.Blob == nil:
			row[0] |= imagePartial | imageLost
		case d.id == 0:
			row[0] |= imagePartial | imageUnread
		case d.packages > 0:
			row = appendNumbers(row, d.id)
			extent = max(extent, d.extent)
		}
	}
	if extent > sbom.NoContents {
		row[0] |= imageListed
	}
	if extent < sbom.WithoutPrograms {
		row[0] |= imagePartial
	} else if extent == sbom.WithoutPrograms {
		row[0] |= imageWithoutPrograms
	}
	return row
}

// setImage replaces the row of an image. A nil row deletes it. A batch must not set an image twice.
func (w *writer) setImage(name meta.ManifestName, row []byte) {
	key := imageKey(rowImage, name)
	old := w.get(key)
	switch {
	case bytes.Equal(old, row):
		return
	case row == nil:
		w.delete(key)
	default:
		w.set(key, row)
	}
	w.recount(name.Repository, old, row)
	if len(old) > 1 {
		w.dropped = 1
	}
	needsRetry := func(row []byte) bool { return row != nil && row[0]&(imageUnread|imageLost) != 0 }
	if needsRetry(row) {
		w.set(imageKey(rowRetry, name), nil)
	} else if needsRetry(old) {
		w.delete(imageKey(rowRetry, name))
	}
}
