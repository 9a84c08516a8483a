package push

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Attempt is one request that writes an upload (BLOB-6):
//
//	first byte ──► begin (take if offset > 0, Writer) ──► write … save … write ──► Keep, Commit or Abandon
//
// Nothing is proposed or opened before the first byte. Used by one goroutine.
type Attempt struct {
	// Saves has the ledger hear of progress on the way, not only at the end. A store takes only so much of an unknown length
	// unsaved. Chunk says that other attempts will probably go on from the end of this one. Set both before the first byte.
	Saves, Chunk bool

	*target
	id       string
	keys     blobs.Name
	revision uint64
	// saved is what the ledger has, written what the store last said to be durable.
	saved, written blobs.Progress
	// metered: the project has a quota.
	metered bool
	// offset is the end of what was written.
	offset int64
	// end is where the body will end, -1 when unknown.
	end int64
	// sum hashes all bytes from 0; nil when that is not possible, and at the end they are read again.
	sum *Sum
	// marks are hash states at boundaries above saved.Size, ascending; next is where the next is due.
	marks []mark
	next  int64
	// out is nil before the first byte and after the end.
	out blobs.Writer
	// dropped: the upload's cancellation was proposed.
	dropped bool
	savedAt time.Time
	savedTo int64
}

// mark is the hash state at an offset.
type mark struct {
	offset int64
	state  []byte
}

// Attempt prepares to write an upload at its offset. length is how many bytes will come, -1 when unknown.
func (r *Repository) Attempt(u *Upload, length int64) *Attempt {
	a := &Attempt{
		target: &r.target, id: u.ID, revision: u.GetRevision(), saved: progressOf(u.Upload), end: -1,
		keys:   blobs.Name{Epoch: u.epoch, Upload: u.ID, Attempt: randomName()},
		offset: u.GetOffset(), metered: u.metered,
	}
	if length >= 0 {
		a.end = a.offset + length
	}
	algorithm := byte(u.GetAlgorithm())
	if a.offset == 0 {
		a.sum = NewSum(algorithm)
	} else {
		a.sum = resumeSum(algorithm, u.GetHashState())
	}
	return a
}

// Offset answers the end of what was written, in bytes from the start of the blob.
func (a *Attempt) Offset() int64 { return a.offset }

// randomName answers 32 lowercase hexadecimal digits, for uploads and attempts.
func randomName() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // it never fails (crypto/rand)
	return hex.EncodeToString(b[:])
}

// begin opens the writer. ctx must outlive the request: it ends with the attempt.
func (a *Attempt) begin(ctx context.Context) error {
	base := int32(0)
	if a.offset > 0 {
		res, err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_TakeUpload{TakeUpload: &metav1.TakeUpload{
			Id: a.id, Repository: a.repository, Revision: a.revision, Attempt: a.keys.Attempt,
			Reserve: a.cfg.Store.Reserve(a.saved, a.remaining(a.offset)),
		}}})
		if err != nil {
			return err
		}
		a.revision, base = res.GetUpload().GetRevision(), res.GetUpload().GetPartBase()
	}
	w, err := a.cfg.Store.Writer(ctx, blobs.Attempt{Name: a.keys, From: a.saved, PartBase: base, Length: a.remaining(a.offset), Chunk: a.Chunk})
	if err != nil {
		return lostUpload(a.id, fmt.Errorf("open writer of upload %s: %w", a.id, err))
	}
	a.out, a.next = w, a.cfg.Store.Boundary(a.offset)
	a.savedAt, a.savedTo = time.Now(), a.offset
	return nil
}

// remaining answers how many bytes come after offset, -1 when unknown.
func (a *Attempt) remaining(offset int64) int64 {
	if a.end < 0 {
		return -1
	}
	return a.end - offset
}

// Receive writes in to the store until it ends. Its own error comes as *ReadError. After an error, call Keep or Abandon.
func (a *Attempt) Receive(ctx context.Context, in io.Reader) error {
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

// atBoundary keeps the hash state where a save may end, and saves every
// SaveBytes, or sooner while parts are small: a store takes only so many unsaved ones.
func (a *Attempt) atBoundary(ctx context.Context) error {
	a.marks = append(a.marks, mark{a.offset, a.sum.state()})
	a.next = a.cfg.Store.Boundary(a.offset)
	if a.offset-a.savedTo < a.cfg.SaveBytes && len(a.marks) < blobs.MaxUnsaved/4 {
		return nil
	}
	return a.save(ctx)
}

// write passes bytes on and hashes them, keeping the hash state wherever a save may end.
func (a *Attempt) write(ctx context.Context, p []byte) error {
	if a.out == nil {
		if err := a.begin(ctx); err != nil {
			return err
		}
	}
	for len(p) > 0 {
		n := int64(len(p))
		if a.next > a.offset {
			n = min(n, a.next-a.offset)
		}
		if _, err := a.out.Write(p[:n]); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			return a.lost(fmt.Errorf("write upload %s: %w", a.id, err))
		}
		if a.sum != nil {
			_, _ = a.sum.Write(p[:n]) // a hash never fails
		}
		a.offset += n
		p = p[n:]
		if a.offset >= a.next {
			if err := a.atBoundary(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// save tells the ledger what is durable now, if that is more than before and saves are wanted.
func (a *Attempt) save(ctx context.Context) error {
	if !a.Saves {
		a.marks = nil // they serve saves only
		return nil
	}
	a.savedAt, a.savedTo = time.Now(), a.offset
	p, err := a.out.Save(ctx)
	if err != nil {
		return fmt.Errorf("save upload %s: %w", a.id, err)
	}
	if p.Size <= a.saved.Size {
		return nil
	}
	return a.record(ctx, p, a.cfg.Store.Reserve(p, a.remaining(p.Size)))
}

// closeOut makes all bytes durable and ends the writer; without one it answers what the ledger has.
func (a *Attempt) closeOut(ctx context.Context) (blobs.Progress, error) {
	if a.out == nil {
		return a.saved, nil
	}
	began := time.Now()
	p, err := a.out.Close(ctx)
	a.cfg.Timing(ctx, "store", time.Since(began))
	if err != nil {
		a.Abandon()
		return p, a.lost(fmt.Errorf("close upload %s: %w", a.id, err))
	}
	a.out, a.written = nil, p
	if p.Size != a.offset {
		return p, fmt.Errorf("close upload %s: the store has %d bytes of %d", a.id, p.Size, a.offset)
	}
	return p, nil
}

// lost says so if what is missing or wrong in the store is what the ledger has of the
// upload, such as a multipart upload that a PUT ended whose commit did not arrive: no repetition mends that.
func (a *Attempt) lost(err error) error {
	if a.saved.Size == 0 {
		return err
	}
	return lostUpload(a.id, err)
}

// Keep closes the writer and saves all of it, for a later attempt.
func (a *Attempt) Keep(ctx context.Context) error {
	if a.out == nil {
		return nil
	}
	p, err := a.closeOut(ctx)
	if err != nil {
		return err
	}
	return a.record(ctx, p, 0)
}

// Abandon ends the writer; what was not saved is garbage. Idempotent.
func (a *Attempt) Abandon() {
	if a.out != nil {
		a.out.Abandon()
		a.out = nil
	}
}

// record proposes the save of p.
func (a *Attempt) record(ctx context.Context, p blobs.Progress, reserve int32) error {
	a.written = p
	if err := a.admit(ctx, "", p.Size); err != nil {
		return err
	}
	res, err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_SaveUpload{SaveUpload: &metav1.SaveUpload{
		Id: a.id, Repository: a.repository, Revision: a.revision, Attempt: a.keys.Attempt,
		Offset: p.Size, HashState: a.stateAt(p.Size),
		MultipartKey: p.MultipartKey, MultipartId: p.MultipartID,
		Parts: newParts(a.saved.Parts, p.Parts), Pieces: pieces(p.Pieces), Reserve: reserve,
	}}})
	if err != nil {
		return a.endIfOver(ctx, err)
	}
	a.revision, a.saved = res.GetUpload().GetRevision(), p
	for len(a.marks) > 0 && a.marks[0].offset <= p.Size {
		a.marks = a.marks[1:]
	}
	return nil
}

// stateAt answers the hash state at offset; none means that the bytes are read again at the end.
func (a *Attempt) stateAt(offset int64) []byte {
	if offset == a.offset {
		return a.sum.state()
	}
	for _, m := range a.marks {
		if m.offset == offset {
			return m.state
		}
	}
	return nil
}
