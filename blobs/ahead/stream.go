package ahead

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// stream goes through a read in steps of one range, and decides after each how the next ones come. Not safe for concurrent use.
type stream struct {
	s   *store
	ctx context.Context // of the stream, as that of blobs.Store.Open is
	key string
	// at is the offset of the next byte, end that after the last.
	at, end int64
	err     error

	// plain has all bytes from at on; nil once a range has given some.
	plain io.ReadCloser
	// ranges follow each other. The first has the byte at, or begins with the next step.
	ranges []*fetched

	step step
	// latency is how long the store took to answer, alone how long the last step took that came by plain.
	latency, alone time.Duration
}

// step is the stretch that the reader is in.
type step struct {
	end   int64
	began time.Time
	// waited is the time that its reader has spent in Read.
	waited time.Duration
}

func (s *store) stepFrom(offset int64) step { return step{end: offset + s.size, began: time.Now()} }

// fetched is one range.
type fetched struct {
	offset int64
	buffer *[]byte
	bytes  []byte
	cancel context.CancelFunc
	// done is closed when bytes and err may be read.
	done chan struct{}
	err  error
}

// Read implements io.Reader.
func (r *stream) Read(p []byte) (n int, err error) {
	if r.err != nil {
		return 0, r.err
	}
	if r.at == r.step.end {
		r.decide()
	}
	began := time.Now()
	n, r.err = r.read(p[:min(int64(len(p)), r.step.end-r.at)])
	r.at += int64(n)
	r.step.waited += time.Since(began)
	return n, r.err
}

func (r *stream) read(p []byte) (int, error) {
	if len(r.ranges) > 0 && r.ranges[0].offset <= r.at {
		if first := r.ranges[0]; first.wait() == nil {
			return r.take(p, first), nil
		}
		r.drop()
		if r.ctx.Err() != nil {
			return 0, context.Cause(r.ctx)
		}
		r.s.rest()
	}
	if r.plain == nil {
		if r.at == r.end {
			return 0, io.EOF
		}
		in, err := r.s.Store.Open(r.ctx, r.key, r.at, r.end-r.at)
		if err != nil {
			return 0, fmt.Errorf("%w; reopen to read the rest: %w", io.ErrUnexpectedEOF, err)
		}
		r.plain = in
	}
	return r.plain.Read(p)
}

// take gives bytes of the first range. Only now is plain left: it goes on as it is where the store gives no ranges.
func (r *stream) take(p []byte, first *fetched) int {
	_ = r.leavePlain() // only read
	rest := first.bytes[r.at-first.offset:]
	n := copy(p, rest)
	if n == len(rest) {
		r.s.release(first.buffer)
		r.ranges = r.ranges[1:]
	}
	return n
}

// decide begins a step, and asks for further ranges if they would bring the bytes sooner.
func (r *stream) decide() {
	took := time.Since(r.step.began)
	reader := took - r.step.waited
	r.step = r.s.stepFrom(r.at)
	if r.plain != nil {
		r.alone = max(took, 1)
	}
	if 3*reader >= 2*r.alone || r.alone >= rangeTime {
		return
	}
	from := r.at
	if n := len(r.ranges); n > 0 {
		from = r.ranges[n-1].offset + r.s.size
	} else if r.plain != nil { // it gives this step, while the first ranges are on their way
		from = r.step.end
	}
	// Each range pays the latency anew, so it takes that many to be faster than one stream.
	least := 2 + int(min(r.latency/r.alone, mostRanges))
	left := int((r.end - from + r.s.size - 1) / r.s.size)
	if len(r.ranges) == 0 && left < least {
		return
	}
	for range r.s.grant(len(r.ranges), least, left) {
		r.ranges = append(r.ranges, r.fetch(from))
		from += r.s.size
	}
}

// fetch begins a range that was granted.
func (r *stream) fetch(offset int64) *fetched {
	ctx, cancel := context.WithTimeout(r.ctx, rangeTime)
	buffer := r.s.buffers.Get().(*[]byte)
	f := &fetched{offset: offset, buffer: buffer, bytes: (*buffer)[:min(r.s.size, r.end-offset)], cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(f.done)
		defer cancel()
		f.err = r.s.fill(ctx, r.key, offset, f.bytes)
	}()
	return f
}

// fill reads exactly p, and hears what the store says at the end.
func (s *store) fill(ctx context.Context, key string, offset int64, p []byte) error {
	in, err := s.Store.Open(ctx, key, offset, int64(len(p)))
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // only read
	if _, err := io.ReadFull(in, p); err != nil {
		return err
	}
	if _, err := io.ReadFull(in, make([]byte, 1)); !errors.Is(err, io.EOF) {
		return errors.Join(errors.New("the response is longer than the requested range"), err)
	}
	return nil
}

func (f *fetched) wait() error {
	<-f.done
	return f.err
}

// drop ends all ranges.
func (r *stream) drop() {
	for _, f := range r.ranges {
		f.cancel()
	}
	for _, f := range r.ranges {
		<-f.done
		r.s.release(f.buffer)
	}
	r.ranges = nil
}

func (r *stream) leavePlain() (err error) {
	if r.plain != nil {
		err, r.plain = r.plain.Close(), nil
	}
	return err
}

// Close implements io.Closer.
func (r *stream) Close() error {
	r.drop()
	r.err = os.ErrClosed
	return r.leavePlain()
}
