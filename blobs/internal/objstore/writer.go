package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// MaxConcurrentParts limits the concurrent part uploads of one attempt.
	MaxConcurrentParts = 4
	// cleanupTimeout limits the removal of an attempt's temporary objects. The orphan sweep removes whatever remains.
	cleanupTimeout = 5 * time.Second
	// minKeptPiece is the size from which an incremental attempt keeps the last piece instead of copying it. It limits a tail
	// to about a hundred pieces.
	minKeptPiece = mib
)

// writer implements blobs.Writer.
//
//	Write: fills pending; when the part is full and more bytes arrive, uploads it in a goroutine
//	Save:  returns the longest prefix of finished parts
//	Close: stores the remainder as a part or as the tail, then waits for the uploads
//
// Close and Abandon wait for all goroutines.
type writer struct {
	u       *Uploader
	attempt blobs.Attempt
	numbers blobs.Numbers
	account *account
	// The part that is being filled begins at the offset start. It consists of kept, the pieces of earlier attempts that stay
	// in the store and have keptSize bytes, and of pending.
	start    int64
	kept     []blobs.Piece
	keptSize int64
	pending  pending
	key      string // key of the multipart upload
	id       string
	ended    bool
	// target is the key that the finished object must have, or empty; see Uploader.PutKey.
	target string
	// copySize is the object's size if it is copied from another store. reserved is then the pending part's reservation, in slabs.
	copySize int64
	reserved int

	// ctx lasts for the whole attempt, because parts are uploaded between calls.
	ctx         context.Context
	cancel      context.CancelCauseFunc
	partUploads sync.WaitGroup
	slots       chan struct{}

	// mu guards the results of the upload goroutines.
	mu    sync.Mutex
	parts []blobs.Part // this attempt's parts, in order; ETag is empty until a part is finished
	err   error
	// spills is the number of objects that the attempt has spilled.
	spills int
	saved  bool // Save has returned this attempt's multipart upload
}

// MaxCorruptReads is how many times an object that fails verification is read before giving up.
const MaxCorruptReads = 3

// errEnded is the cancellation cause when the attempt ends.
var errEnded = errors.New("the attempt has ended")

// Writer implements blobs.Store.Writer. The tail of a.From becomes the start of the next part, and is verified when it is
// read (BLOB-6).
func (u *Uploader) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	w, err := u.newWriter(ctx, a)
	if err != nil {
		return nil, err
	}
	return w, nil
}

func (u *Uploader) newWriter(ctx context.Context, a blobs.Attempt) (*writer, error) {
	if err := a.Validate(); err != nil {
		return nil, err
	}
	numbers, err := blobs.NewNumbers(a, u.Layout.Reserve(a.From, a.Length))
	if err != nil {
		return nil, fmt.Errorf("resume %s: %w", a.Key(0), err)
	}
	if n := len(a.From.Parts); u.Gapless && n > 0 && a.PartBase != a.From.Parts[n-1].Number+1 {
		return nil, fmt.Errorf("resume %s: part %d would follow %d: %w", a.Key(0), a.PartBase, a.From.Parts[n-1].Number, blobs.ErrTakeover)
	}
	w := &writer{
		u: u, attempt: a, numbers: numbers, start: PartsSize(a.From.Parts), key: a.From.MultipartKey, id: a.From.MultipartID,
		slots: make(chan struct{}, MaxConcurrentParts),
	}
	if a.CopyKey != "" {
		w.target = a.CopyKey
		w.numbers, _ = blobs.NewNumbers(a, MaxParts) // the base was validated above
	}
	w.ctx, w.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	w.account = u.Pool.openAccount(w.spill)
	if err := w.resume(ctx); err != nil {
		w.Abandon()
		return nil, fmt.Errorf("resume %s: %w", a.Key(0), err)
	}
	return w, nil
}

// resume starts the next part with the previous attempts' tail. Unless it keeps the last piece, it loads it into pending.
func (w *writer) resume(ctx context.Context) error {
	from := w.attempt.From
	if len(from.Pieces) == 0 {
		return nil
	}
	w.kept, w.keptSize = from.Pieces, from.Size-w.start
	if w.room() < 0 {
		return fmt.Errorf("the tail has %d bytes, a part at most %d: %w", w.keptSize, w.keptSize+w.room(), blobs.ErrTakeover)
	}
	tail := from.Pieces[len(from.Pieces)-1]
	if from.Incremental && tail.Size >= minKeptPiece {
		return nil
	}
	w.kept, w.keptSize = w.kept[:len(w.kept)-1], w.keptSize-tail.Size
	size, err := w.u.Store.Stat(ctx, tail.Key)
	if err != nil {
		return err
	}
	if size != tail.Size {
		return fmt.Errorf("tail %s has %d bytes, the metadata records %d: %w", tail.Key, size, tail.Size, blobs.ErrCorrupt)
	}
	// This deadline also covers waiting for slabs, although that has its own limit (slabTimeout).
	limit := w.u.TailTimeout + time.Duration(MaxCorruptReads*size/MinBytesPerSecond)*time.Second
	ctx, cancel := context.WithTimeoutCause(ctx, limit, ErrCallTimeout)
	defer cancel()
	for reads := 1; ; reads++ {
		err := w.loadTail(ctx, tail)
		if reads == MaxCorruptReads || !errors.Is(err, blobs.ErrCorrupt) {
			return err
		}
		w.discardPending() // the tail may have been corrupted in transit
	}
}

// loadTail reads the tail and verifies its checksum. The caller has checked its size.
func (w *writer) loadTail(ctx context.Context, tail blobs.Piece) error {
	r, err := w.u.Store.Open(ctx, tail.Key, 0, tail.Size)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = w.fail(w.u.TranslateError(ctx, context.Cause(ctx))) }) // interrupts a wait for a slab
	defer stop()
	buf := make([]byte, StageSize)
	for rest := tail.Size; rest > 0 && err == nil; {
		var n int
		n, err = io.ReadFull(r, buf[:min(rest, StageSize)])
		if err = w.u.TranslateError(ctx, err); err == nil {
			err = w.fill(buf[:n])
		}
		rest -= int64(n)
	}
	if err := errors.Join(err, r.Close()); err != nil {
		return err
	}
	if w.pending.crc != tail.CRC32C {
		return fmt.Errorf("tail %s: CRC-32C is %08x, the metadata records %08x: %w", tail.Key, w.pending.crc, tail.CRC32C, blobs.ErrCorrupt)
	}
	return nil
}

func (w *writer) Write(b []byte) (int, error) {
	total := 0
	for len(b) > 0 {
		if err := w.failure(); err != nil {
			return total, fmt.Errorf("write %s: %w", w.attempt.Key(0), err)
		}
		room := w.room()
		if room == 0 { // upload only when more bytes arrive, so that a one-part body needs no multipart upload
			if err := w.startPart(w.ctx); err != nil {
				return total, fmt.Errorf("write %s: %w", w.attempt.Key(0), w.fail(err))
			}
			continue
		}
		n := int(min(int64(len(b)), room))
		if err := w.fill(b[:n]); err != nil {
			return total, fmt.Errorf("write %s: %w", w.attempt.Key(0), w.fail(err))
		}
		total += n
		b = b[n:]
	}
	return total, nil
}

// room returns the number of bytes that the part that is being filled still needs.
func (w *writer) room() int64 { return w.u.Layout.end(w.start) - w.start - w.keptSize - w.pending.size }

// fill appends b to the pending part, which must have room for it.
func (w *writer) fill(b []byte) error {
	for len(b) > 0 {
		n := w.pending.add(b)
		b = b[n:]
		if n == 0 {
			if err := w.reservePart(); err != nil {
				return err
			}
			slab, err := w.u.Pool.get(w.ctx, w.account, w.room())
			if err != nil {
				return err
			}
			w.pending.grow(slab)
		}
	}
	w.u.Pool.touch(w.account, w.room())
	return nil
}

// startPart starts uploading the pending part. It blocks while MaxConcurrentParts uploads are running.
func (w *writer) startPart(ctx context.Context) error {
	number, err := w.numbers.Take()
	if err != nil {
		return err
	}
	if number > MaxParts {
		return errTooLarge
	}
	if w.id == "" {
		key := w.resultKey()
		id, err := w.u.CreateMultipart(ctx, key)
		if err != nil {
			return err
		}
		w.key, w.id = key, id
	}
	select {
	case w.slots <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	own := w.pending.take()
	c := own.after(w.kept)
	w.u.Pool.markInFlight(w.account, len(c.slabs))
	w.start, w.kept, w.keptSize = w.start+c.Size, nil, 0
	w.mu.Lock()
	index := len(w.parts)
	w.parts = append(w.parts, blobs.Part{Number: number, Size: c.Size})
	w.mu.Unlock()
	reserved := w.reserved
	w.reserved = 0
	w.partUploads.Go(func() {
		defer w.u.Pool.unreserve(reserved)
		defer func() { <-w.slots }()
		w.sendPart(index, number, c, own.spilled)
	})
	return nil
}

// sendPart uploads one part and releases its slabs and the objects that this attempt spilled.
func (w *writer) sendPart(index int, number int32, c Content, spilled []blobs.Piece) {
	part, err := w.u.UploadPart(w.ctx, w.key, w.id, number, c)
	w.u.Pool.releaseInFlight(w.account, c.slabs)
	w.deleteSpilled(spilled)
	if err == nil && part.ETag == "" {
		err = fmt.Errorf("part %d: the response has no ETag: %w", number, blobs.ErrUnavailable)
	}
	if err != nil {
		_ = w.fail(err) // the next call returns the error
		return
	}
	w.mu.Lock()
	w.parts[index] = part
	w.mu.Unlock()
}

// spill frees the slabs of the pending part by writing them to an object.
func (w *writer) spill(ctx context.Context) error {
	slabs, err := w.pending.spill(func(c Content) (blobs.Piece, error) {
		return w.u.PutPiece(ctx, w.spillKey(), c)
	})
	w.u.Pool.releaseFilling(w.account, slabs)
	return err
}

// deleteSpilled deletes spilled objects that are no longer needed. Objects that it fails to delete are left to the orphan
// sweep.
func (w *writer) deleteSpilled(spilled []blobs.Piece) {
	if len(spilled) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), cleanupTimeout)
	defer cancel()
	keys := make([]string, len(spilled))
	for n, p := range spilled {
		keys[n] = p.Key
	}
	_ = w.u.Store.Delete(ctx, keys...) // best effort
}

// spillKey returns an unused key of the attempt. The numbers 0 and 1 are for resultKey.
func (w *writer) spillKey() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.spills++
	return w.attempt.Key(1 + w.spills)
}

// resultKey returns the key for a multipart upload or tail, which may become the finished object. It does not depend on spills, so
// that two stores which get the same attempts finish under the same key.
func (w *writer) resultKey() string {
	if w.target != "" {
		return w.target
	}
	if w.key == w.attempt.Key(0) {
		return w.attempt.Key(1)
	}
	return w.attempt.Key(0)
}

// fail records the first error, cancels the running uploads, and returns the first error.
func (w *writer) fail(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
		w.cancel(err)
	}
	return w.err
}

func (w *writer) failure() error {
	if w.ended {
		return errEnded
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// finishedParts returns the longest prefix of this attempt's parts that are durable.
func (w *writer) finishedParts() []blobs.Part {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := slices.IndexFunc(w.parts, func(p blobs.Part) bool { return p.ETag == "" })
	if n < 0 {
		n = len(w.parts)
	}
	return slices.Clone(w.parts[:n])
}

// progress returns From with parts appended in place of its tail.
func (w *writer) progress(parts []blobs.Part) blobs.Progress {
	p := blobs.Progress{MultipartKey: w.key, MultipartID: w.id, Parts: slices.Concat(w.attempt.From.Parts, parts)}
	p.Size = PartsSize(p.Parts)
	return p
}

func (w *writer) Save(context.Context) (blobs.Progress, error) {
	if err := w.failure(); err != nil {
		return blobs.Progress{}, fmt.Errorf("save %s: %w", w.attempt.Key(0), err)
	}
	parts := w.finishedParts()
	if len(parts) == 0 {
		return w.attempt.From, nil
	}
	w.saved = true
	w.numbers.Saved(parts[len(parts)-1].Number)
	p := w.progress(parts)
	p.Next = w.numbers.Beyond()
	return p, nil
}

func (w *writer) Close(ctx context.Context) (blobs.Progress, error) {
	if err := w.failure(); err != nil {
		return blobs.Progress{}, fmt.Errorf("close %s: %w", w.attempt.Key(0), err)
	}
	stop := context.AfterFunc(ctx, func() { _ = w.fail(context.Cause(ctx)) })
	defer stop()
	tail, err := w.flushPending()
	if err != nil {
		_ = w.fail(err)
	}
	w.partUploads.Wait()
	err = w.failure()
	w.end()
	if err != nil {
		return blobs.Progress{}, fmt.Errorf("close %s: %w", w.attempt.Key(0), err)
	}
	if len(w.parts) == 0 && tail == nil {
		return w.attempt.From, nil
	}
	p := w.progress(w.parts)
	p.Next = w.numbers.Next()
	if w.id == w.attempt.From.MultipartID { // From.Next does not apply to a new multipart upload
		p.Next = max(p.Next, w.attempt.From.Next)
	}
	if tail != nil {
		p.Pieces = append(slices.Clone(w.kept), *tail)
		p.Size += w.keptSize + tail.Size
	}
	return p, nil
}

// flushPending stores the pending bytes, either by starting a part upload or as a tail, which it returns.
func (w *writer) flushPending() (tail *blobs.Piece, err error) {
	size := w.keptSize + w.pending.size
	if size == 0 || w.start+size == w.attempt.From.Size { // no new bytes were written
		return nil, nil
	}
	dropsTail := w.attempt.CopyKey != "" && !w.attempt.Last
	endsTarget := w.target != "" && !dropsTail
	if w.id != "" && (endsTarget || w.u.Layout.isPart(w.start, size, w.needsEvenParts())) {
		return nil, w.startPart(w.ctx)
	}
	if dropsTail {
		return nil, nil
	}
	c := w.pending.take()
	w.u.Pool.markInFlight(w.account, len(c.slabs))
	defer w.u.Pool.releaseInFlight(w.account, c.slabs)
	defer w.deleteSpilled(c.spilled)
	piece, err := w.u.PutPiece(w.ctx, w.resultKey(), c)
	return &piece, err
}

// needsEvenParts reports whether Close may end a part only at a grid point. A shorter part lowers the maximum layer size,
// so an incremental upload allows it only in its first and last attempts.
func (w *writer) needsEvenParts() bool {
	a := w.attempt
	resumesIncremental := a.From.Incremental && a.From.Size > 0 && !a.Last
	return a.Chunk || resumesIncremental || (w.u.EvenParts != nil && w.u.EvenParts())
}

// Abandon implements blobs.Writer.
func (w *writer) Abandon() {
	if w.ended {
		return
	}
	_ = w.fail(errEnded) // keeps any earlier error
	w.partUploads.Wait()
	w.end()
	if w.id != "" && w.id != w.attempt.From.MultipartID && !w.saved { // no other attempt knows the upload's ID
		ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), cleanupTimeout)
		defer cancel()
		_ = w.u.Store.AbortMultipart(ctx, w.key, w.id) // on failure, the orphan sweep aborts it
	}
}

// end ends the attempt and releases its resources.
func (w *writer) end() {
	w.ended = true
	w.cancel(errEnded)
	w.discardPending()
	w.u.Pool.unreserve(w.reserved)
	w.u.Pool.closeAccount(w.account)
}

// discardPending releases the pending part's slabs and spilled objects.
func (w *writer) discardPending() {
	c := w.pending.take()
	w.u.Pool.releaseFilling(w.account, c.slabs)
	w.deleteSpilled(c.spilled)
}
