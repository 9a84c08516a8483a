package transfer

import (
	"bufio"
	"context"
	"encoding"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// bufferSize is the size of the buffer for reading a blob.
	bufferSize = 256 << 10
	// A download is resumed without a delay maxResumes times, and once more for each bytesPerResume that have arrived.
	maxResumes, bytesPerResume = 100, 64 << 10
	// minResumeTimeout is the least time for which the Source of a partly read blob is retried.
	minResumeTimeout = 10 * time.Second
)

// Sized adds the total size of a blob to the stream that Source.OpenBlob returns. The Copier prefers it to the size in the
// manifest, which a push does not verify. Sized returns in unchanged if it is nil or size is negative.
func Sized(in io.ReadCloser, size int64) io.ReadCloser {
	if in == nil || size < 0 {
		return in
	}
	return sizedStream{in, size}
}

type sizedStream struct {
	io.ReadCloser
	size int64
}

// blobReader reads a blob from the Source, and reopens it at the current offset after an interruption. It returns the last
// bytes only if the digest matches.
type blobReader struct {
	digest meta.Digest
	size   int64
	open   func(offset int64) (io.ReadCloser, error)
	// retry repeats a step after transient errors, for at least the given time.
	retry  func(atLeast time.Duration, step func() error) error
	sent   func(int64)
	cancel func()

	mu sync.Mutex // guards the fields below, because a Target may still be reading when it returns
	// stream is nil until the next read opens it at offset.
	stream io.Closer
	buffer *bufio.Reader
	// sum covers the first hashed bytes. offset is lower while bytes are sent again.
	sum            hash.Hash
	offset, hashed int64
	resumes        int64
	// err is the error that ended reading.
	err error
}

// newBlobReader opens a blob. The caller must close the reader.
func (ic *imageCopy) newBlobReader(ctx context.Context, d meta.Digest, declared int64) (*blobReader, error) {
	ctx, cancel := context.WithCancel(ctx)
	in, err := ic.open(ctx, d, 0)
	if err != nil {
		cancel()
		return nil, err
	}
	r := &blobReader{
		digest: d, size: declared, sent: ic.config.Sent, cancel: cancel, stream: in, sum: algorithm(d).Hash(),
		open: func(offset int64) (io.ReadCloser, error) { return ic.open(ctx, d, offset) },
		retry: func(atLeast time.Duration, step func() error) error {
			return Insist(ctx, max(ic.config.Patience, atLeast), step)
		},
	}
	if sized, ok := in.(sizedStream); ok {
		r.size = sized.size
	}
	r.buffer = bufio.NewReaderSize(in, int(min(r.size, bufferSize)))
	if r.size == 0 { // a Target need not read an empty blob
		if err := r.verify(); err != nil {
			_ = r.close() // nothing was read
			return nil, err
		}
	}
	return r, nil
}

// close releases the Source, and returns the error that the Source had caused before, if any.
func (r *blobReader) close() error {
	r.cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closeStream()
	if errors.Is(r.err, context.Canceled) {
		return nil
	}
	return r.err
}

func (r *blobReader) closeStream() {
	if r.stream != nil {
		_ = r.stream.Close() // read-only, so the error does not matter
		r.stream = nil
	}
}

// Read implements io.Reader.
func (r *blobReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, err := r.next(p)
	r.sent(int64(n))
	return n, err
}

// next reads and hashes the next bytes.
func (r *blobReader) next(p []byte) (n int, err error) {
	switch {
	case r.err != nil, len(p) == 0:
		return 0, r.err
	case r.offset == r.size:
		return 0, io.EOF
	}
	var timeout time.Duration
	if r.offset > 0 {
		timeout = minResumeTimeout
	}
	p = p[:min(int64(len(p)), r.size-r.offset)]
	r.err = r.retry(timeout, func() (err error) { n, err = r.receive(p); return err })
	if r.err != nil {
		return 0, r.err
	}
	r.offset += int64(n)
	if r.offset > r.hashed {
		_, _ = r.sum.Write(p[n-int(r.offset-r.hashed) : n]) // never fails
		r.hashed = r.offset
	}
	if r.offset == r.size {
		r.err = r.verify()
		if r.err != nil {
			return 0, r.err
		}
	}
	return n, nil
}

// receive reads from the stream. It reopens a stream that broke after delivering bytes without a delay.
func (r *blobReader) receive(p []byte) (int, error) {
	for {
		fresh := r.stream == nil || r.offset == 0
		if r.stream == nil {
			in, err := r.open(r.offset)
			if err != nil {
				return 0, err
			}
			r.stream = in
			r.buffer.Reset(in)
		}
		if _, err := r.buffer.Peek(1); err == io.EOF { // A wrapped EOF comes from a broken connection.
			return 0, fmt.Errorf("%w: got %d bytes, expected %d", remote.ErrCorrupt, r.offset, r.size)
		} else if err != nil {
			r.closeStream()
			r.resumes++
			if fresh || !Passing(err) {
				return 0, err
			}
			if r.resumes > maxResumes+r.offset/bytesPerResume {
				return 0, fmt.Errorf("the download was interrupted %d times: %s", r.resumes, err.Error()) // not retried
			}
			continue
		}
		return r.buffer.Read(p)
	}
}

// verify checks the digest once all bytes are hashed.
func (r *blobReader) verify() error {
	if r.stream != nil {
		if _, err := r.buffer.Peek(1); err == nil {
			return fmt.Errorf("%w: got more than the %d bytes that were expected", remote.ErrCorrupt, r.size)
		}
	}
	if actual := godigest.NewDigest(algorithm(r.digest), r.sum); actual.String() != r.digest.String() {
		return fmt.Errorf("%w: the received content has digest %s", remote.ErrCorrupt, actual)
	}
	return nil
}

// from positions the reader at offset and returns it. It first hashes any bytes that it skips.
func (r *blobReader) from(offset int64) (io.Reader, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if start := min(offset, r.hashed); start != r.offset {
		r.closeStream()
		r.offset = start
	}
	if offset == 0 {
		r.sum.Reset()
		r.hashed = 0
	}
	for skipped := make([]byte, min(offset-r.offset, bufferSize)); r.offset < offset && r.err == nil; {
		_, _ = r.next(skipped[:min(offset-r.offset, bufferSize)]) // sets r.err
	}
	if r.err == nil && offset == r.size {
		r.err = r.verify()
	}
	return r, r.err
}

// checkpoint is the state of the hash after Length bytes. With it, another node can verify a blob without reading those
// bytes again.
type checkpoint struct {
	Length int64
	State  []byte
}

func (r *blobReader) checkpoint() (c checkpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, ok := r.sum.(encoding.BinaryMarshaler); ok {
		if state, err := m.MarshalBinary(); err == nil {
			c = checkpoint{r.hashed, state}
		}
	}
	return c
}

// restore continues from a checkpoint before the first read. It ignores an unusable checkpoint.
func (r *blobReader) restore(c checkpoint) {
	r.mu.Lock()
	defer r.mu.Unlock()
	sum := algorithm(r.digest).Hash()
	if u, ok := sum.(encoding.BinaryUnmarshaler); ok && c.Length <= r.size && u.UnmarshalBinary(c.State) == nil {
		r.sum, r.hashed = sum, c.Length
	}
}
