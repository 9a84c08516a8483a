package s3

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs"
)

// stageSize is the size of each upload's private buffer outside the pool, in bytes. It keeps a client that trickles data
// from occupying a slab.
const stageSize = 32 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// pending is the part that is being filled. Its bytes are, in order, the spilled objects, the slabs and the stage. Write
// appends to it; any goroutine may spill the slabs to an object.
type pending struct {
	// mu guards the fields below. It is not held while waiting for a slab.
	mu      sync.Mutex
	spilled []blobs.Piece
	slabs   [][]byte
	stage   []byte
	size    int64
	crc     uint32
}

// content holds the bytes of a complete part or piece. It is immutable.
type content struct {
	spilled []blobs.Piece
	slabs   [][]byte
	stage   []byte
	size    int64
	crc     uint32
}

// add appends a prefix of b and returns its length. It returns 0 if another slab is needed.
func (p *pending) add(b []byte) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.slabs) - 1
	switch {
	case last >= 0 && len(p.slabs[last]) < cap(p.slabs[last]):
		n = min(len(b), cap(p.slabs[last])-len(p.slabs[last]))
		p.slabs[last] = append(p.slabs[last], b[:n]...)
	case len(p.stage)+len(b) <= stageSize:
		n = len(b)
		p.stage = append(p.stage, b...)
	default:
		return 0
	}
	p.size += int64(n)
	p.crc = crc32.Update(p.crc, castagnoli, b[:n])
	return n
}

// grow appends an empty slab and moves the staged bytes into it.
func (p *pending) grow(slab []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.slabs = append(p.slabs, append(slab, p.stage...))
	p.stage = p.stage[:0]
}

// take returns the buffered content and resets p.
func (p *pending) take() content {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := content{spilled: p.spilled, slabs: p.slabs, stage: p.stage, size: p.size, crc: p.crc}
	p.spilled, p.slabs, p.stage, p.size, p.crc = nil, nil, nil, 0, 0
	return c
}

// errBusy means that the upload cannot be spilled now.
var errBusy = errors.New("the upload is busy")

// spill passes the slabs to put and replaces them with the resulting piece. It returns the slabs, which the caller must
// release.
func (p *pending) spill(put func(content) (blobs.Piece, error)) ([][]byte, error) {
	if !p.mu.TryLock() {
		return nil, errBusy
	}
	defer p.mu.Unlock()
	if len(p.slabs) == 0 {
		return nil, errBusy
	}
	c := content{slabs: p.slabs}
	for _, slab := range p.slabs {
		c.size += int64(len(slab))
		c.crc = crc32.Update(c.crc, castagnoli, slab)
	}
	if c.size == 0 {
		return nil, errBusy
	}
	piece, err := put(c)
	if err != nil {
		return nil, err
	}
	p.spilled = append(p.spilled, piece)
	slabs := p.slabs
	p.slabs = nil
	return slabs, nil
}

// body is a seekable request body for a content. The SDK rewinds it to hash, send and retry. Spilled objects are read
// back from the store and verified (BLOB-6).
type body struct {
	ctx context.Context // the context of the call that sends this body
	s   *Store
	c   content
	pos int64
	r   io.ReadCloser // the spilled object that is being read, or nil
	crc uint32        // checksum of the bytes read from r
	err error         // errors from the store, which the SDK may hide
}

// newBody returns a request body for c. The body has its own concurrency limit: it is read inside a call, and calls that
// all waited for a second slot would deadlock.
func (s *Store) newBody(ctx context.Context, c content) *body {
	reader := *s
	reader.calls = make(chan struct{}, 1)
	return &body{ctx: ctx, s: &reader, c: c}
}

func (b *body) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	offset := b.pos
	for _, piece := range b.c.spilled {
		if offset < piece.Size {
			n, err := b.readPiece(p[:min(int64(len(p)), piece.Size-offset)], piece, offset)
			if err != nil {
				b.err = errors.Join(b.err, err)
			}
			return n, err
		}
		offset -= piece.Size
	}
	from := b.c.stage
	for _, slab := range b.c.slabs {
		if offset < int64(len(slab)) {
			from = slab
			break
		}
		offset -= int64(len(slab))
	}
	if offset >= int64(len(from)) {
		return 0, io.EOF
	}
	n := copy(p, from[offset:])
	b.pos += int64(n)
	return n, nil
}

// readPiece continues reading a spilled object. It returns the final bytes only if the checksum matches.
func (b *body) readPiece(p []byte, piece blobs.Piece, offset int64) (int, error) {
	if b.r == nil {
		if offset != 0 { // the SDK only seeks to the start
			return 0, fmt.Errorf("piece %s: cannot be read from an offset", piece.Key)
		}
		size, err := b.s.Stat(b.ctx, piece.Key)
		if err == nil && size != piece.Size {
			err = fmt.Errorf("piece %s has %d bytes, the metadata records %d: %w", piece.Key, size, piece.Size, blobs.ErrCorrupt)
		}
		if err != nil {
			return 0, err
		}
		if b.r, err = b.s.openResuming(b.ctx, piece.Key, piece.Size); err != nil {
			return 0, err
		}
		b.crc = 0
	}
	n, err := io.ReadFull(b.r, p)
	if err != nil {
		return 0, fmt.Errorf("piece %s: %w", piece.Key, err)
	}
	b.crc = crc32.Update(b.crc, castagnoli, p)
	b.pos += int64(n)
	if offset+int64(n) < piece.Size {
		return n, nil
	}
	b.closePiece()
	if b.crc != piece.CRC32C {
		return 0, fmt.Errorf("piece %s: CRC-32C is %08x, want %08x: %w", piece.Key, b.crc, piece.CRC32C, blobs.ErrCorrupt)
	}
	return n, nil
}

func (b *body) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += b.pos
	case io.SeekEnd:
		offset += b.c.size
	}
	if offset < 0 || offset > b.c.size {
		return 0, fmt.Errorf("seek to %d of %d bytes", offset, b.c.size)
	}
	if offset != b.pos {
		b.closePiece()
	}
	b.pos = offset
	return offset, nil
}

func (b *body) Close() error {
	b.closePiece()
	return nil
}

func (b *body) closePiece() {
	if b.r != nil {
		_ = b.r.Close() // read-only, and read errors were already returned
		b.r = nil
	}
}
