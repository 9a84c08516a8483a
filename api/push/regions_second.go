package push

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// secondCopy repeats the calls of an attempt in another region's store, so that the commit can record two copies. The slower store
// sets the pace. Its progress is saved with the upload's, so any node can continue both.
//
// Between two requests, only the first store keeps the tail. The second would have to send it back and receive it again in a part.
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
	a := s.attempt
	// Bytes that stay in the first store's tail are copied later. The key of a layer without parts is known only after Finish.
	boundary := s.Boundary(s.saved.Size)
	staysInTail := (!a.last && a.end < boundary) || (s.saved.Size == 0 && a.end <= min(boundary, a.store.Boundary(0)))
	if s.saved.Size < a.saved.Size && a.end >= 0 && staysInTail {
		return
	}
	if s.Boundary(0) <= a.store.Boundary(0) { // with larger parts, the tail could begin in a part of the first store
		like.CopyKey = a.keys.Key(0)
	}
	s.dropOn(ctx, s.catchUp(ctx, like))
}

// tailStart returns the offset of the first piece.
func tailStart(p blobs.Progress) int64 {
	for _, piece := range p.Pieces {
		p.Size -= piece.Size
	}
	return p.Size
}

// catchUp opens the writer, and writes the bytes of the first store's tail that the copy lacks.
func (s *secondCopy) catchUp(ctx context.Context, like blobs.Attempt) (err error) {
	first := like.From
	skip := s.saved.Size - tailStart(first)
	if skip < 0 {
		return fmt.Errorf("the copy ends %d bytes before the tail", -skip)
	}
	like.From, like.PartBase = s.saved, s.partNumber(like.PartBase)
	if like.Length >= 0 {
		like.Length += first.Size - s.saved.Size
	}
	if s.out, err = s.Writer(ctx, like); err != nil {
		return err
	}
	for _, piece := range first.Pieces {
		if skip < piece.Size {
			if err := s.copyPiece(ctx, piece, max(skip, 0)); err != nil {
				return fmt.Errorf("copy piece %s: %w", piece.Key, err)
			}
		}
		skip -= piece.Size
	}
	return nil
}

// copyPiece writes a piece of the first store from an offset on. Only a whole piece has a checksum.
func (s *secondCopy) copyPiece(ctx context.Context, piece blobs.Piece, offset int64) error {
	in, err := s.attempt.store.Open(ctx, piece.Key, offset, piece.Size-offset)
	if err != nil {
		return err
	}
	defer in.Close()
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	err = blobs.CopyExactly(ctx, io.MultiWriter(s.out, sum), in, piece.Size-offset)
	if err == nil && offset == 0 && sum.Sum32() != piece.CRC32C {
		return blobs.ErrCorrupt
	}
	return err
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
func (a *Attempt) finishCopies(ctx context.Context, p blobs.Progress, done blobs.Finished) []uint64 {
	if s := &a.second; s.active() && s.written.Size < done.Size {
		s.dropOn(ctx, s.catchUp(ctx, blobs.Attempt{Name: a.keys, From: p, PartBase: a.saved.Next, Last: true, CopyKey: done.Key}))
		s.close(ctx)
	}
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
