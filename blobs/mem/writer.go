package mem

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5" // an ETag as S3 makes it, not a safeguard
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// writer implements blobs.Writer. Parts end at multiples of the part size.
type writer struct {
	s         *Store
	attempt   blobs.Attempt
	progress  blobs.Progress // the stored parts, without the tail
	tail      []byte         // the bytes after the parts
	numbers   blobs.Numbers
	wrotePart bool // this attempt has stored a part
	ended     bool
}

// Writer implements blobs.Store.
func (s *Store) Writer(_ context.Context, a blobs.Attempt) (blobs.Writer, error) {
	if err := a.Validate(); err != nil {
		return nil, err
	}
	numbers, err := blobs.NewNumbers(a, s.Reserve(a.From, a.Length))
	if err != nil {
		return nil, err
	}
	w := &writer{s: s, attempt: a, progress: a.From, numbers: numbers}
	w.progress.Parts = slices.Clone(a.From.Parts)
	w.progress.Pieces = nil
	if w.tail, err = s.readPieces(a.From.Pieces); err != nil {
		return nil, fmt.Errorf("resume %s: %w", a.Key(0), err)
	}
	w.progress.Size -= int64(len(w.tail))
	return w, nil
}

// readPieces verifies the pieces (BLOB-6) and returns their concatenated bytes.
func (s *Store) readPieces(pieces []blobs.Piece) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []byte
	for _, p := range pieces {
		o, ok := s.objects[p.Key]
		if !ok {
			return nil, fmt.Errorf("piece %s: %w", p.Key, blobs.ErrNotFound)
		}
		if int64(len(o.data)) != p.Size || crc32.Checksum(o.data, castagnoli) != p.CRC32C {
			return nil, fmt.Errorf("piece %s: %w", p.Key, blobs.ErrCorrupt)
		}
		all = append(all, o.data...)
	}
	return all, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (w *writer) Write(b []byte) (int, error) {
	if w.ended {
		return 0, fmt.Errorf("write %s: the attempt has ended", w.attempt.Key(0))
	}
	w.tail = append(w.tail, b...)
	for int64(len(w.tail)) >= w.s.partSize {
		if err := w.upload(w.tail[:w.s.partSize]); err != nil {
			return 0, fmt.Errorf("write %s: %w", w.attempt.Key(0), err)
		}
		w.tail = w.tail[w.s.partSize:]
	}
	return len(b), nil
}

func (w *writer) upload(data []byte) error {
	number, err := w.numbers.Take()
	if err != nil {
		return err
	}
	if number > maxParts {
		return fmt.Errorf("part %d of at most %d: %w", number, maxParts, blobs.ErrNoRoom)
	}
	if w.progress.MultipartID == "" {
		w.progress.MultipartKey = cmp.Or(w.attempt.CopyKey, w.attempt.Key(0))
		w.progress.MultipartID = w.s.createMultipart(w.progress.MultipartKey)
	}
	p, err := w.s.uploadPart(w.progress.MultipartID, number, data)
	if err != nil {
		return err
	}
	w.progress.Parts = append(w.progress.Parts, p)
	w.progress.Size += p.Size
	w.wrotePart = true
	return nil
}

func (s *Store) createMultipart(key string) (id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counter++
	id = "multipart-" + strconv.Itoa(s.counter)
	s.multiparts[id] = &multipart{key: key, initiated: time.Now(), parts: map[int32]part{}}
	return id
}

func (s *Store) uploadPart(id string, number int32, data []byte) (blobs.Part, error) {
	sum := md5.Sum(data)
	etag := hex.EncodeToString(sum[:])
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.multiparts[id]
	if m == nil {
		return blobs.Part{}, fmt.Errorf("part %d of multipart upload %s: %w", number, id, blobs.ErrNotFound)
	}
	m.parts[number] = part{data: bytes.Clone(data), etag: etag}
	return blobs.Part{Number: number, Size: int64(len(data)), ETag: etag}, nil
}

func (w *writer) Save(context.Context) (blobs.Progress, error) {
	if w.ended {
		return blobs.Progress{}, fmt.Errorf("save %s: the attempt has ended", w.attempt.Key(0))
	}
	if !w.wrotePart {
		return w.attempt.From, nil
	}
	p := w.progress
	p.Parts = slices.Clone(w.progress.Parts)
	w.numbers.Saved(p.Parts[len(p.Parts)-1].Number)
	p.Next = w.numbers.Beyond()
	return p, nil
}

func (w *writer) Close(context.Context) (blobs.Progress, error) {
	if w.ended {
		return blobs.Progress{}, fmt.Errorf("close %s: the attempt has ended", w.attempt.Key(0))
	}
	w.ended = true
	p := w.progress
	p.Next = max(w.attempt.From.Next, w.numbers.Next())
	if w.attempt.CopyKey != "" && !w.attempt.Last {
		return p, nil
	}
	if p.Size+int64(len(w.tail)) == w.attempt.From.Size && !w.wrotePart {
		p.Pieces = w.attempt.From.Pieces // no new bytes were written
	} else if len(w.tail) > 0 {
		key := cmp.Or(w.attempt.CopyKey, w.attempt.Key(0))
		if w.progress.MultipartKey == key {
			key = w.attempt.Key(1)
		}
		w.s.putObject(key, w.tail)
		p.Pieces = []blobs.Piece{{Key: key, Size: int64(len(w.tail)), CRC32C: crc32.Checksum(w.tail, castagnoli)}}
	}
	p.Size += int64(len(w.tail))
	return p, nil
}

func (w *writer) Abandon() { w.ended = true }

func (s *Store) putObject(key string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[key] = object{data: bytes.Clone(data), modified: time.Now()}
}

// Finish implements blobs.Store.
func (s *Store) Finish(ctx context.Context, attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	f, err := s.finish(attempt, p)
	if err != nil {
		return blobs.Finished{}, fmt.Errorf("finish %s: %w", attempt.Key(0), err)
	}
	size, err := s.Stat(ctx, f.Key)
	if err != nil {
		return blobs.Finished{}, fmt.Errorf("finish %s: %w", attempt.Key(0), err)
	}
	if size != p.Size {
		return blobs.Finished{}, fmt.Errorf("finish %s: %s has %d bytes, the metadata records %d: %w",
			attempt.Key(0), f.Key, size, p.Size, blobs.ErrCorrupt)
	}
	return f, nil
}

func (s *Store) finish(attempt blobs.Name, p blobs.Progress) (blobs.Finished, error) {
	if err := p.Validate(); err != nil {
		return blobs.Finished{}, err
	}
	if err := attempt.Validate(); err != nil {
		return blobs.Finished{}, err
	}
	switch {
	case len(p.Parts) == 0 && p.Size == 0:
		s.putObject(attempt.Key(0), nil)
		return blobs.Finished{Key: attempt.Key(0)}, nil
	case len(p.Parts) == 0 && len(p.Pieces) == 1:
		return blobs.Finished{Key: p.Pieces[0].Key, Size: p.Size}, nil
	case len(p.Parts) == 0 || len(p.Pieces) > 1:
		return blobs.Finished{}, fmt.Errorf("%d parts and %d pieces: at most one piece after the parts", len(p.Parts), len(p.Pieces))
	}
	parts := p.Parts
	if s.hasMultipart(p.MultipartID) && len(p.Pieces) == 1 {
		tail, err := s.readPieces(p.Pieces)
		if err != nil {
			return blobs.Finished{}, err
		}
		last, err := s.uploadPart(p.MultipartID, p.Next, tail)
		if err != nil {
			return blobs.Finished{}, err
		}
		parts = append(slices.Clone(parts), last)
	}
	return blobs.Finished{Key: p.MultipartKey, Size: p.Size, Completed: true}, s.complete(p.MultipartKey, p.MultipartID, parts)
}

func (s *Store) hasMultipart(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.multiparts[id] != nil
}

// complete assembles the parts into one object. If the multipart upload no longer exists it returns nil, and the caller's
// check of the object's size determines the outcome.
func (s *Store) complete(key, id string, parts []blobs.Part) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.multiparts[id]
	if m == nil {
		return nil
	}
	var contents [][]byte
	for _, want := range parts {
		have, ok := m.parts[want.Number]
		if !ok || have.etag != want.ETag {
			return fmt.Errorf("part %d: %w", want.Number, blobs.ErrCorrupt)
		}
		contents = append(contents, have.data)
	}
	s.objects[key] = object{data: bytes.Join(contents, nil), modified: time.Now()}
	delete(s.multiparts, id)
	return nil
}
