package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"syscall"
	"time"
)

const (
	// maxRetries is the maximum number of consecutive retries. For a stream, receiving any byte resets the count.
	maxRetries = 3
	// retryDelay is the maximum delay before the first retry. It doubles with each retry, and up to half of it is jitter.
	retryDelay = 200 * time.Millisecond
)

// Retry returns a Store whose streams survive a broken connection by reopening the key at the current offset (BLOB-5).
// This is safe because stored bytes never change (BLOB-6).
//
// All other retries are left to the driver, which knows which requests are safe to repeat:
//
//	Open, Stat, List*       retried: read-only
//	Writer's objects        retried: same bytes, under a key that belongs to the attempt
//	Writer's parts          retried: same bytes and part number
//	create multipart        retried: the orphan sweep aborts any duplicate
//	Finish                  retried: idempotent
//	Delete, AbortMultipart  retried: idempotent
//	Objects.PutIf*          not retried: the first try may have taken effect
//
// The s3 driver retries with exponential backoff, jitter and a budget shared by all calls, so that it does not add load
// to a store that is throttling. Retrying those calls here as well would multiply the number of requests.
func Retry(store Store, w Watcher) Store { return &retry{Store: store, watcher: w} }

type retry struct {
	Store
	watcher Watcher
}

func (r *retry) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	in, err := r.Store.Open(ctx, key, offset, length)
	if err != nil || length == 0 {
		return in, err
	}
	return &resumingReader{r: r, ctx: ctx, key: key, offset: offset, remaining: length, in: in}, nil
}

// resumingReader is a stream that reopens its key after a connection failure.
type resumingReader struct {
	r   *retry
	ctx context.Context // the context passed to Open
	key string
	// offset is the position of the next byte. remaining is the number of bytes left, or -1 when reading to the end.
	offset, remaining int64
	in                io.ReadCloser
	tries             int
}

// Read implements io.Reader.
func (s *resumingReader) Read(p []byte) (int, error) {
	for {
		n, err := s.in.Read(p)
		s.advance(int64(n))
		switch {
		case err == nil || !isConnectionError(err) || s.ctx.Err() != nil:
			return n, err
		case s.remaining == 0: // the connection broke after the last requested byte
			return n, io.EOF
		}
		if reopenErr := s.reopen(err); reopenErr != nil {
			return n, reopenErr
		}
		if n > 0 {
			return n, nil
		}
	}
}

// SendFile implements FileSender. It does not retry, because a broken connection here is that of w.
func (s *resumingReader) SendFile(w io.Writer, n int64) (int64, error) {
	n, err := SendFile(w, s.in, n)
	s.advance(n)
	return n, err
}

func (s *resumingReader) advance(n int64) {
	s.offset += n
	if s.remaining > 0 {
		s.remaining -= n
	}
	if n > 0 {
		s.tries = 0
	}
}

// reopen opens the remainder of the stream after the error cause. If it fails, the stream ends.
func (s *resumingReader) reopen(cause error) error {
	for {
		s.tries++
		if s.tries > maxRetries {
			return cause
		}
		if !sleepWithJitter(s.ctx, retryDelay<<(s.tries-1)) {
			return cause
		}
		s.r.watcher.Repeated("read")
		in, err := s.r.Store.Open(s.ctx, s.key, s.offset, s.remaining)
		if err == nil {
			_ = s.in.Close() // read-only, and already known to have failed
			s.in = in
			return nil
		}
		if !isConnectionError(err) || errors.Is(err, ErrRefused) {
			return fmt.Errorf("%w; reopen to read the rest: %w", cause, err)
		}
	}
}

func (s *resumingReader) Close() error { return s.in.Close() }

// isConnectionError reports whether err comes from the connection to the store rather than from the stored data.
func isConnectionError(err error) bool {
	var network net.Error
	return !errors.Is(err, ErrCorrupt) && (errors.Is(err, ErrUnavailable) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.As(err, &network) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE))
}

// sleepWithJitter sleeps for between d/2 and d. It returns false if ctx is done first.
func sleepWithJitter(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d/2 + rand.N(d/2+1))
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
