package push

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Attempt is one request that writes to an upload (BLOB-6):
//
//	first byte ──► begin (TakeUpload if needed, Writer) ──► write … save … write ──► Keep, Commit or Abandon
//
// Nothing is proposed or opened before the first byte. An Attempt is not safe for concurrent use.
type Attempt struct {
	// Saves enables saving progress to the metadata during the transfer. It is needed for an unknown length, because a
	// store limits unsaved bytes. Chunk indicates that later attempts will probably continue after this one. Set both
	// before the first byte.
	Saves, Chunk bool

	*target
	id       string
	keys     blobs.Name
	revision uint64
	// endKeys allows keys to be sealed.
	endKeys func()
	// from is the upload as it was before the attempt.
	from *Upload
	// store receives the bytes. With regions, selectStores replaces it, and sets storeID and second.
	store   blobs.Store
	storeID uint64
	second  secondCopy
	// claimed is the digest that Commit will get, or empty if it is not known yet.
	claimed meta.Digest
	// deferred is nil unless the upload has no row yet.
	deferred *deferral
	// saved is the progress recorded in the metadata. written is what the store last reported as durable.
	saved, written blobs.Progress
	// partPages is the number of pages that the first part of saved summarizes.
	partPages uint32
	// last is true if Commit will follow.
	last bool
	// hasQuota is true if the project has a quota.
	hasQuota bool
	// offset is the end of the written bytes.
	offset int64
	// end is the offset at which the body will end, or -1 if unknown.
	end int64
	// sum hashes all bytes from offset 0. If it is nil, the finished object is read again and hashed.
	sum *Sum
	// checkpoints holds the hash states at part boundaries above saved.Size, in ascending order. nextBoundary is the
	// offset of the next.
	checkpoints  []checkpoint
	nextBoundary int64
	// out is nil before the first byte and after the attempt has ended.
	out blobs.Writer
	// cancelled is true once the upload's cancellation has been proposed.
	cancelled bool
	savedAt   time.Time
	savedTo   int64
}

// checkpoint is the hash state at an offset.
type checkpoint struct {
	offset int64
	state  []byte
}

// Attempt prepares to write to an upload at its current offset. length is the number of bytes expected, or -1 if unknown.
// The caller must call End.
func (r *Repository) Attempt(u *Upload, length int64) *Attempt {
	a := &Attempt{
		target: &r.target, id: u.ID, revision: u.GetRevision(), saved: progressOf(u), partPages: u.GetPartPages(), end: -1,
		keys:   blobs.Name{Epoch: u.epoch, Upload: u.ID},
		offset: u.GetOffset(), hasQuota: u.hasQuota, from: u, store: r.cfg.Store,
	}
	a.keys.Attempt, a.endKeys = r.cfg.Attempts.Begin()
	if length >= 0 {
		a.end = a.offset + length
	}
	if u.deferred != nil {
		a.deferred = new(*u.deferred)
	}
	algorithm := byte(u.GetAlgorithm())
	if a.offset == 0 {
		a.sum = NewSum(algorithm)
	} else {
		a.sum = resumeSum(algorithm, u.GetHashState())
	}
	return a
}

// End declares that the attempt will save and commit nothing more, so that its orphans can be deleted (GC-11).
func (a *Attempt) End() { a.endKeys() }

// Offset returns the end of the written bytes, counted from the start of the blob.
func (a *Attempt) Offset() int64 { return a.offset }

// randomName returns 32 lowercase hexadecimal digits to identify an upload.
func randomName() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand never fails
	return hex.EncodeToString(b[:])
}

// SetRange records the range of the client's chunk for LastRangeWas. Call it before the first byte. A checksum of the range becomes
// the end of the attempt's name, which every release saves with the upload.
func (a *Attempt) SetRange(offset, length int64) {
	suffix := rangeSuffix(offset, length)
	a.keys.Attempt = a.keys.Attempt[:len(a.keys.Attempt)-len(suffix)] + suffix
}

// LastRangeWas reports whether the upload's latest writer passed this range to SetRange.
func (u *Upload) LastRangeWas(offset, length int64) bool {
	return strings.HasSuffix(u.GetAttempt(), rangeSuffix(offset, length))
}

func rangeSuffix(offset, length int64) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(fmt.Appendf(nil, "%d+%d", offset, length)))
}

// briefChunk is the size up to which a chunk that needs no part numbers is written without TakeUpload. That halves its
// proposals. The cost is that an earlier request on another node can still save first, and the chunk is then rejected.
const briefChunk = 8 << 20

// begin opens the store writer. ctx must outlive the request and last until the attempt ends.
func (a *Attempt) begin(ctx context.Context) error {
	if err := a.selectStores(ctx); err != nil {
		return err
	}
	base, length := a.saved.Next, a.remaining(a.offset)
	reserve := a.store.Reserve(a.saved, length)
	isBrief := a.saved.Incremental && reserve == 0 && length >= 0 && length <= briefChunk
	if a.offset > 0 && !isBrief {
		res, err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_TakeUpload{TakeUpload: &metav1.TakeUpload{
			Id: a.id, Repository: a.repository, Revision: a.revision, Attempt: a.keys.Attempt,
			Reserve: reserve, Incremental: a.saved.Incremental,
		}}})
		if err != nil {
			return a.explainLimit(err)
		}
		a.revision, base = res.GetUpload().GetRevision(), res.GetUpload().GetPartBase()
	}
	attempt := blobs.Attempt{
		Name:     a.keys,
		From:     a.saved,
		PartBase: base,
		Length:   length,
		Chunk:    a.Chunk,
		Last:     a.last,
	}
	w, err := a.store.Writer(ctx, attempt)
	if err != nil {
		return lostUpload(a.id, a.explainLimit(fmt.Errorf("open writer of upload %s: %w", a.id, err)))
	}
	a.second.begin(ctx, attempt)
	a.out, a.nextBoundary = w, a.store.Boundary(a.offset)
	a.savedAt, a.savedTo = time.Now(), a.offset
	return nil
}

// remaining returns the number of bytes after offset, or -1 if unknown.
func (a *Attempt) remaining(offset int64) int64 {
	if a.end < 0 {
		return -1
	}
	return a.end - offset
}

// Receive copies in to the store until EOF. An error from in is returned as a *ReadError. After any error, call Keep or
// Abandon.
func (a *Attempt) Receive(ctx context.Context, in io.Reader) (err error) {
	defer func() { a.discardIfStoreFull(ctx, err) }()
	in, err = a.bufferOrRecord(ctx, in)
	if err != nil {
		return err
	}
	buffer := a.buffers.Get().(*[]byte)
	defer a.buffers.Put(buffer)
	for {
		n, err := in.Read(*buffer)
		if a.end >= 0 && int64(n) > a.end-a.offset {
			return invalid(metav1.Noun_NOUN_SIZE, "blob: expected %d bytes, got more", a.end)
		}
		if n > 0 {
			if werr := a.write(ctx, (*buffer)[:n]); werr != nil {
				return werr
			}
			a.cfg.Metrics.Received(int64(n))
		}
		switch {
		case err == io.EOF && a.offset < a.end:
			return invalid(metav1.Noun_NOUN_SIZE, "blob: expected %d bytes, got %d", a.end, a.offset)
		case err == io.EOF:
			return nil
		case err != nil:
			return &ReadError{err}
		case ctx.Err() != nil:
			return fmt.Errorf("write upload %s: %w", a.id, context.Cause(ctx))
		}
		if a.out != nil && time.Since(a.savedAt) >= a.cfg.SaveInterval {
			if err := a.save(ctx); err != nil {
				return err
			}
		}
	}
}

// atBoundary records the hash state at a part boundary. It saves every SaveBytes, or sooner while parts are small,
// because a store limits the number of unsaved parts.
func (a *Attempt) atBoundary(ctx context.Context) error {
	a.checkpoints = append(a.checkpoints, checkpoint{a.offset, a.sum.state()})
	a.nextBoundary = a.store.Boundary(a.offset)
	if a.offset-a.savedTo < a.cfg.SaveBytes && len(a.checkpoints) < blobs.MaxUnsaved/4 {
		return nil
	}
	return a.save(ctx)
}

// write stores and hashes p, recording the hash state at each part boundary.
func (a *Attempt) write(ctx context.Context, p []byte) error {
	if a.out == nil {
		if err := a.begin(ctx); err != nil {
			return err
		}
	}
	for len(p) > 0 {
		n := int64(len(p))
		if a.nextBoundary > a.offset {
			n = min(n, a.nextBoundary-a.offset)
		}
		if _, err := a.out.Write(p[:n]); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			return a.wrapIfLost(fmt.Errorf("write upload %s: %w", a.id, err))
		}
		a.second.write(ctx, p[:n])
		if a.sum != nil {
			_, _ = a.sum.Write(p[:n]) // a hash never fails
		}
		a.offset += n
		p = p[n:]
		if a.offset >= a.nextBoundary {
			if err := a.atBoundary(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// save records the durable progress in the metadata, if Saves is set and there is new progress.
func (a *Attempt) save(ctx context.Context) error {
	if !a.Saves || a.deferred != nil {
		a.checkpoints = nil // only saves need them
		return nil
	}
	a.savedAt, a.savedTo = time.Now(), a.offset
	p, err := a.out.Save(ctx)
	if err != nil {
		return a.wrapIfLost(fmt.Errorf("save upload %s: %w", a.id, err))
	}
	a.second.save(ctx)
	if p.Size <= a.saved.Size {
		return nil
	}
	p.Incremental = a.saved.Incremental
	return a.record(ctx, p, a.store.Reserve(p, a.remaining(p.Size)))
}

// closeWriter makes all bytes durable and closes the writer. Without a writer it returns the saved progress.
func (a *Attempt) closeWriter(ctx context.Context) (blobs.Progress, error) {
	if a.out == nil {
		return a.saved, nil
	}
	started := time.Now()
	p, err := a.out.Close(ctx)
	if err == nil {
		a.second.close(ctx)
	}
	a.cfg.Timing(ctx, "store", time.Since(started))
	if err != nil {
		a.Abandon()
		return p, a.wrapIfLost(fmt.Errorf("close upload %s: %w", a.id, err))
	}
	p.Incremental = a.saved.Incremental
	a.out, a.written = nil, p
	if p.Size != a.offset {
		return p, fmt.Errorf("close upload %s: the store has %d bytes of %d", a.id, p.Size, a.offset)
	}
	return p, nil
}

// wrapIfLost tells the client to start over if the store lacks progress that the metadata has recorded, which no retry
// can fix. This happens, for example, if a PUT completed the multipart upload but its commit was lost.
func (a *Attempt) wrapIfLost(err error) error {
	if err = a.explainLimit(err); a.saved.Size == 0 {
		return err
	}
	return lostUpload(a.id, err)
}

// KeepAll is Keep for an attempt that has received all its bytes. It first waits until another region's store has them or ctx ends.
// The timeout starts after that wait, so that it discards no copy on a slow link. The end of ctx does not interrupt the save.
func (a *Attempt) KeepAll(ctx context.Context, timeout time.Duration) error {
	a.second.close(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	return a.Keep(ctx)
}

// Keep closes the writer and saves all progress for a later attempt.
func (a *Attempt) Keep(ctx context.Context) error {
	if a.out == nil {
		return nil
	}
	return a.rewriteIfCollected(ctx, func() error {
		p, err := a.closeWriter(ctx)
		if err != nil {
			a.discardIfStoreFull(ctx, err)
			return err
		}
		return a.record(ctx, p, 0)
	})
}

// Abandon closes the writer and leaves unsaved bytes to garbage collection. It is idempotent.
func (a *Attempt) Abandon() {
	a.second.abandon()
	if a.out != nil {
		a.out.Abandon()
		a.out = nil
	}
}

// record proposes SaveUpload for p.
func (a *Attempt) record(ctx context.Context, p blobs.Progress, reserve int32) error {
	a.written = p
	if err := a.checkQuota(ctx, "", p.Size); err != nil {
		return err
	}
	kept := keptPieces(a.saved, p)
	res, err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_SaveUpload{SaveUpload: &metav1.SaveUpload{
		Id: a.id, Repository: a.repository, Revision: a.revision, Attempt: a.keys.Attempt,
		Offset: p.Size, HashState: a.stateAt(p.Size),
		MultipartKey: p.MultipartKey, MultipartId: p.MultipartID,
		Parts: newParts(a.saved.Parts, p.Parts), Reserve: reserve,
		Incremental: p.Incremental, KeptPieces: uint32(kept), Pieces: piecesToProto(p.Pieces[kept:]), Open: a.deferredOpen(),
		RegionStore: a.storeID, Second: a.second.unsaved(),
	}}})
	if err != nil {
		return a.cancelIfOverQuota(ctx, a.explainLimit(err))
	}
	a.revision, a.saved, a.deferred = res.GetUpload().GetRevision(), p, nil
	a.second.saved = a.second.written
	for len(a.checkpoints) > 0 && a.checkpoints[0].offset <= p.Size {
		a.checkpoints = a.checkpoints[1:]
	}
	return nil
}

// stateAt returns the hash state at offset. If it returns nil, the finished object must be hashed again.
func (a *Attempt) stateAt(offset int64) []byte {
	if offset == a.offset {
		return a.sum.state()
	}
	for _, c := range a.checkpoints {
		if c.offset == offset {
			return c.state
		}
	}
	return nil
}
