package ahead

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// stream reads in steps of one range, and decides after each step how to fetch the next ones. It is not safe for
// concurrent use.
type stream struct {
	s   *store
	ctx context.Context // the context passed to Open
	key string
	// pos is the offset of the next byte, and end the offset after the last.
	pos, end int64
	err      error

	// sequential is a stream of all bytes from pos on. It is nil once a range has supplied bytes.
	sequential io.ReadCloser
	// ranges are contiguous. The first contains pos or starts at the next step.
	ranges []*prefetch

	step step
	// latency is the store's response time. sequentialTime is the duration of the last step that was read sequentially.
	latency, sequentialTime time.Duration
	// rangeSteps counts the latest steps that were read from ranges, and rangeWait is the time that they waited.
	rangeSteps int
	rangeWait  time.Duration
}

// step is the range-sized section that the consumer is currently reading.
type step struct {
	end   int64
	began time.Time
	// waited is the time that the consumer has spent in Read.
	waited time.Duration
}

func (s *store) stepFrom(offset int64) step { return step{end: offset + s.size, began: time.Now()} }

// prefetch is one range request.
type prefetch struct {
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
	if r.pos == r.step.end {
		r.startStep()
	}
	began := time.Now()
	n, r.err = r.read(p[:min(int64(len(p)), r.step.end-r.pos)])
	r.pos += int64(n)
	r.step.waited += time.Since(began)
	return n, r.err
}

func (r *stream) read(p []byte) (int, error) {
	if len(r.ranges) > 0 && r.ranges[0].offset <= r.pos {
		if first := r.ranges[0]; first.wait() == nil {
			return r.copyFromRange(p, first), nil
		}
		r.cancelRanges()
		if r.ctx.Err() != nil {
			return 0, context.Cause(r.ctx)
		}
		r.s.suspend()
	}
	if r.sequential == nil {
		if r.pos == r.end {
			return 0, io.EOF
		}
		in, err := r.s.Store.Open(r.ctx, r.key, r.pos, r.end-r.pos)
		if err != nil {
			return 0, fmt.Errorf("%w; reopen to read the rest: %w", io.ErrUnexpectedEOF, err)
		}
		r.sequential = in
	}
	return r.sequential.Read(p)
}

// copyFromRange copies bytes from the first range. The sequential stream is closed only now, so that it can continue if
// range requests fail.
func (r *stream) copyFromRange(p []byte, first *prefetch) int {
	_ = r.closeSequential() // read-only
	rest := first.bytes[r.pos-first.offset:]
	n := copy(p, rest)
	if n == len(rest) {
		r.s.release(first.buffer)
		r.ranges = r.ranges[1:]
	}
	return n
}

// startStep starts the next step, and prefetches more ranges if that would deliver the bytes sooner.
func (r *stream) startStep() {
	took := time.Since(r.step.began)
	consumerTime := took - r.step.waited
	if r.sequential != nil {
		r.sequentialTime = max(took, 1)
	} else {
		r.checkGain(r.step.waited)
	}
	r.step = r.s.stepFrom(r.pos)
	if 3*consumerTime >= 2*r.sequentialTime || r.sequentialTime >= rangeTimeout {
		return
	}
	from := r.pos
	if n := len(r.ranges); n > 0 {
		from = r.ranges[n-1].offset + r.s.size
	} else if r.sequential != nil { // read this step sequentially while the first ranges are fetched
		from = r.step.end
	}
	// Each range incurs the latency again, so this many are needed to outperform one stream.
	minShare := 2 + int(min(r.latency/r.sequentialTime, maxRanges))
	left := int((r.end - from + r.s.size - 1) / r.s.size)
	if len(r.ranges) == 0 && left < minShare {
		return
	}
	for range r.s.grant(len(r.ranges), minShare, left) {
		r.ranges = append(r.ranges, r.fetch(from))
		from += r.s.size
	}
}

// checkGain suspends prefetching if a series of ranges was no faster than the sequential stream. The limit is then the store or
// the link, not the connection, and ranges only add requests.
func (r *stream) checkGain(waited time.Duration) {
	r.rangeSteps++
	r.rangeWait += waited
	if r.rangeSteps < maxRanges {
		return
	}
	if r.rangeWait >= maxRanges*r.sequentialTime {
		r.s.suspend()
	}
	r.rangeSteps, r.rangeWait = 0, 0
}

// fetch starts the request for a granted range.
func (r *stream) fetch(offset int64) *prefetch {
	ctx, cancel := context.WithTimeout(r.ctx, rangeTimeout)
	buffer := r.s.buffers.Get().(*[]byte)
	f := &prefetch{
		offset: offset,
		buffer: buffer,
		bytes:  (*buffer)[:min(r.s.size, r.end-offset)],
		cancel: cancel,
		done:   make(chan struct{}),
	}
	go func() {
		defer close(f.done)
		defer cancel()
		f.err = r.s.readRange(ctx, r.key, offset, f.bytes)
	}()
	return f
}

// readRange reads exactly len(p) bytes and then reads to EOF, to receive any error that the store reports at the end.
func (s *store) readRange(ctx context.Context, key string, offset int64, p []byte) error {
	began := time.Now()
	in, err := s.Store.Open(ctx, key, offset, int64(len(p)))
	if err != nil {
		return err
	}
	if s.isLowLatency(time.Since(began)) { // the stream's own response was slow only by chance
		s.suspend()
	}
	defer func() { _ = in.Close() }() // read-only
	if _, err := io.ReadFull(in, p); err != nil {
		return err
	}
	if _, err := io.ReadFull(in, make([]byte, 1)); !errors.Is(err, io.EOF) {
		return errors.Join(errors.New("the response is longer than the requested range"), err)
	}
	return nil
}

func (f *prefetch) wait() error {
	<-f.done
	return f.err
}

// cancelRanges cancels all ranges, waits for them and frees their buffers.
func (r *stream) cancelRanges() {
	for _, f := range r.ranges {
		f.cancel()
	}
	for _, f := range r.ranges {
		<-f.done
		r.s.release(f.buffer)
	}
	r.ranges = nil
}

func (r *stream) closeSequential() (err error) {
	if r.sequential != nil {
		err, r.sequential = r.sequential.Close(), nil
	}
	return err
}

// Close implements io.Closer.
func (r *stream) Close() error {
	r.cancelRanges()
	r.err = os.ErrClosed
	return r.closeSequential()
}
