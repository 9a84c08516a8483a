package push

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// secondCopy repeats the calls of an attempt in another region's store, so that the commit can record two copies. The slower store
// sets the pace. Its progress is saved with the upload's, so any node can continue both.
//
// Both stores get the same attempt names, and therefore normally finish under the same key. If they do not, or after any error,
// the upload continues with one copy, and the layer is copied after its commit. The orphan sweep deletes the remains.
//
// The zero value is inactive, and its methods do nothing.
type secondCopy struct {
	attempt *Attempt
	RegionStore
	// saved, written, partPages and out are like the fields of Attempt.
	saved, written blobs.Progress
	partPages      uint32
	out            blobs.Writer
}

// newSecondCopy continues the copy that row describes, or starts one if row is nil.
func (a *Attempt) newSecondCopy(store RegionStore, row *metav1.Upload) secondCopy {
	store.Store = a.watch(store)
	s := secondCopy{attempt: a, RegionStore: store, partPages: row.GetPartPages()}
	s.saved = progressOf(&Upload{Upload: row, incremental: true})
	s.saved.Next = s.partNumber(a.saved.Next)
	s.written = s.saved
	return s
}

func (s *secondCopy) active() bool { return s.Store != nil }

// partNumber returns the next part number, given that of the first store. Stores with the same part sizes share the reserved
// numbers (BLOB-6). Other stores reuse the numbers of an interrupted attempt, whose late part then makes Finish fail.
func (s *secondCopy) partNumber(first int32) int32 {
	last := lastPart(s.saved.Parts)
	if last == lastPart(s.attempt.saved.Parts) {
		return first
	}
	return last + 1
}

// dropOn gives up the copy if err is not nil.
func (s *secondCopy) dropOn(ctx context.Context, err error) {
	if err == nil {
		return
	}
	s.attempt.cfg.Log.InfoContext(ctx, "the layer will be copied to a second region after its upload",
		"upload", s.attempt.id, "region", s.Region, "error", err)
	s.abandon()
	*s = secondCopy{}
}

// begin opens a writer like that of the first store.
func (s *secondCopy) begin(ctx context.Context, like blobs.Attempt) {
	if !s.active() {
		return
	}
	like.From, like.PartBase = s.saved, s.partNumber(like.PartBase)
	var err error
	s.out, err = s.Writer(ctx, like)
	s.dropOn(ctx, err)
}

func (s *secondCopy) write(ctx context.Context, p []byte) {
	if s.out != nil {
		_, err := s.out.Write(p)
		s.dropOn(ctx, err)
	}
}

func (s *secondCopy) save(ctx context.Context) {
	if s.out != nil {
		var err error
		s.written, err = s.out.Save(ctx)
		s.written.Incremental = true
		s.dropOn(ctx, err)
	}
}

// close makes the copy durable. It leaves the caller enough time before its deadline to save the upload without the copy.
func (s *secondCopy) close(ctx context.Context) {
	if s.out == nil {
		return
	}
	ctx, cancel := withReserve(ctx)
	defer cancel()
	var err error
	s.written, err = s.out.Close(ctx)
	s.written.Incremental = true
	s.dropOn(ctx, err)
	s.out = nil
}

func (s *secondCopy) abandon() {
	if s.out != nil {
		s.out.Abandon()
		s.out = nil
	}
}

// unsaved returns the value of SaveUpload.second.
func (s *secondCopy) unsaved() *metav1.Upload {
	if !s.active() {
		return nil
	}
	p := s.written
	return &metav1.Upload{
		RegionStore: s.ID, Offset: p.Size, MultipartKey: p.MultipartKey, MultipartId: p.MultipartID,
		Parts: newParts(s.saved.Parts, p.Parts), Pieces: piecesToProto(p.Pieces),
	}
}

// finish completes the copy of the first store's object.
func (s *secondCopy) finish(ctx context.Context, first blobs.Finished) (err error) {
	a, p := s.attempt, s.written
	whole := len(p.Pieces) == 1 && p.Pieces[0].Key == first.Key && p.Pieces[0].Size == first.Size
	if whole && a.last && s.saved.Size == 0 { // Close has stored the object in one request, and Finish would cost a round trip
		return nil
	}
	if p.Parts, err = a.expandParts(ctx, meta.SecondCopyID(a.id), s.partPages, p.Parts); err != nil {
		return err
	}
	done, err := s.Finish(ctx, a.keys, p)
	if err == nil && (done.Key != first.Key || done.Size != first.Size) {
		return fmt.Errorf("the copy is %s with %d bytes, expected %s with %d", done.Key, done.Size, first.Key, first.Size)
	}
	return err
}

// finishCopies returns the IDs of the regional stores that have the finished object.
func (a *Attempt) finishCopies(ctx context.Context, done blobs.Finished) []uint64 {
	if a.second.active() {
		a.second.dropOn(ctx, a.second.finish(ctx, done))
	}
	switch {
	case a.second.active():
		return []uint64{a.storeID, a.second.ID}
	case a.storeID != 0:
		return []uint64{a.storeID}
	}
	return nil
}
