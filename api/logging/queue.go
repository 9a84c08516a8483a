package logging

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"syscall"
	"time"
)

// Queue buffers log lines so that logging never blocks. A write to a pipe that is not read, or to a disk that hangs, does
// not return, and the goroutine that logs may be serving a request or leading the cluster. The queue therefore holds up
// to 4 MiB of lines, and a separate goroutine writes them whole and in order.
//
// A full queue drops lines and counts them. It drops debug lines first and errors last. Within a level it drops the
// newest lines, so that the gap in the log is next to the warning that reports it. A write that fails, for example
// because the disk is full or the reader has exited, is retried while new lines accumulate.
type Queue struct {
	out  io.Writer
	wake chan struct{} // signalled when idle changes to false
	done chan struct{} // closed when the writer goroutine has returned

	mu      sync.Mutex // guards the fields below
	lines   [numPriorities]lineList
	lastSeq uint64 // sequence number of the last queued line
	// size is the total size in bytes of the queued lines and of the write in progress.
	size    int
	idle    bool // the writer goroutine is waiting for a line
	closing bool
	// writeStarted is the start time of the write in progress, or zero. writeErr is the result of the last attempt.
	writeStarted time.Time
	writeErr     error
	// dropped counts dropped lines by priority. reported is the value of dropped at reportedAt, when reportDropped was
	// last called.
	dropped, reported [numPriorities]uint64
	reportedAt        time.Time
	reportDropped     func(lines, errs uint64)
}

const (
	// queueBytes is the capacity of the queue. It holds several seconds of a busy node's log, or a dump of all goroutine
	// stacks.
	queueBytes = 4 << 20
	// lineOverhead is the memory that a line uses in addition to its text.
	lineOverhead = 64
	// writeBytes is the normal size limit of one write. A write of up to this size (PIPE_BUF) is never interleaved with
	// another process's output to the same pipe. If more than backlogBytes are queued, the limit is backlogBytes instead,
	// because a busy node's log would otherwise fall behind.
	writeBytes, backlogBytes = 4 << 10, 64 << 10
	// batchDelay is how long after a write the next write waits for more lines. Without it, a busy node would write once
	// per request.
	batchDelay = 2 * time.Millisecond
	// retryInterval is the delay after a failed write.
	retryInterval = 50 * time.Millisecond
	// stuckAfter is how long a write may block before Check reports it and Close stops waiting for it.
	stuckAfter = time.Second
	// closeTimeout is the longest time that Close waits.
	closeTimeout = 5 * time.Second
	// reportInterval is the time between warnings about dropped lines while the queue stays more than half full.
	reportInterval = 10 * time.Second
)

// Lines with a lower priority are dropped first. Text without a level has the priority of an error.
const (
	priorityDebug = iota
	priorityInfo
	priorityWarn
	priorityError
	numPriorities
)

// OpenQueue returns a queue and starts the goroutine that writes to w. The caller must call Close.
func OpenQueue(w io.Writer) *Queue {
	q := &Queue{out: w, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go q.run()
	return q
}

// Write queues whole lines with the priority of errors. It never blocks and never returns an error.
func (q *Queue) Write(text []byte) (int, error) { return q.add(priorityError, text) }

// Send is like Write, for callers that keep the line and can retry. It waits until the queue is less than half full and
// the output is healthy. It returns an error if that takes more than a second, or if ctx is done.
func (q *Queue) Send(ctx context.Context, line []byte) error {
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < stuckAfter; time.Sleep(retryInterval) {
		q.mu.Lock()
		hasRoom := q.size < queueBytes/2
		q.mu.Unlock()
		if hasRoom && q.Check() == nil {
			_, err := q.Write(line)
			return err
		}
	}
	return errors.New("the output is not being read")
}

func (q *Queue) add(priority int, text []byte) (int, error) {
	size := len(text) + lineOverhead
	copied := append(make([]byte, 0, len(text)), text...)
	q.mu.Lock()
	defer q.mu.Unlock()
	for lower := 0; lower < priority && size <= queueBytes; lower++ {
		for q.size+size > queueBytes && q.lines[lower].len() > 0 {
			q.size -= len(q.lines[lower].popLast().text) + lineOverhead
			q.dropped[lower]++
		}
	}
	if q.size+size > queueBytes {
		q.dropped[priority]++
		return len(text), nil
	}
	q.lastSeq++
	q.size += size
	q.lines[priority].push(queuedLine{q.lastSeq, copied})
	if q.idle {
		q.idle = false
		q.wake <- struct{}{}
	}
	return len(text), nil
}

// Close waits for up to five seconds until the queued lines are written. It returns earlier if the output is blocked or
// failing. A blocked write leaves the writer goroutine behind. Lines that are logged after Close may be lost.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closing = true
	if q.idle {
		q.idle = false
		q.wake <- struct{}{}
	}
	q.mu.Unlock()
	tick := time.NewTicker(stuckAfter)
	defer tick.Stop()
	for end := time.Now().Add(closeTimeout); ; {
		select {
		case <-q.done:
			return
		case now := <-tick.C:
			if q.Check() != nil || !now.Before(end) {
				return
			}
		}
	}
}

// Check returns an error if the output is not being read or cannot be written.
func (q *Queue) Check() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	lost, _ := q.unreportedDrops()
	switch stuck := time.Since(q.writeStarted); {
	case q.writeStarted.IsZero():
		return nil
	case q.writeErr != nil:
		return fmt.Errorf("the log cannot be written; lines that were dropped: %d: %w", lost, q.writeErr)
	case stuck >= stuckAfter:
		return fmt.Errorf("the log has not been read for %v; lines that were dropped: %d", stuck.Round(time.Second), lost)
	}
	return nil
}

// Dropped returns the number of lines that were dropped since the queue was opened, for each of the four standard levels.
func (q *Queue) Dropped() map[slog.Level]uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return map[slog.Level]uint64{
		slog.LevelDebug: q.dropped[priorityDebug], slog.LevelInfo: q.dropped[priorityInfo],
		slog.LevelWarn: q.dropped[priorityWarn], slog.LevelError: q.dropped[priorityError],
	}
}

// unreportedDrops returns the number of dropped lines that the log has not reported yet, and the number of errors among
// them. The caller must hold mu.
func (q *Queue) unreportedDrops() (lines, errs uint64) {
	for priority := range numPriorities {
		lines += q.dropped[priority] - q.reported[priority]
	}
	return lines, q.dropped[priorityError] - q.reported[priorityError]
}

// run writes lines until the queue is closed and empty.
func (q *Queue) run() {
	defer close(q.done)
	buf := make([]byte, 0, backlogBytes) // a longer line causes a separate allocation
	for lastWrite := (time.Time{}); ; lastWrite = time.Now() {
		text, size := q.nextBatch(buf, lastWrite.Add(batchDelay))
		if size == 0 || !q.write(text) {
			return
		}
		q.finishBatch(size)
	}
}

// nextBatch waits for lines and removes the oldest, as many as fit in one write. It returns their text and their
// accounted size, which is 0 once the queue is closed and empty. If few lines are queued, it waits for more until
// batchEnd.
func (q *Queue) nextBatch(buf []byte, batchEnd time.Time) (text []byte, size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		if left := time.Until(batchEnd); left > 0 && q.size > 0 && q.size < writeBytes && !q.closing {
			q.mu.Unlock()
			time.Sleep(left)
			q.mu.Lock()
		}
		limit := writeBytes
		if q.size > backlogBytes {
			limit = backlogBytes
		}
		for list := q.oldest(); list != nil; list = q.oldest() {
			next := list.peek().text
			if size > 0 && len(buf)+len(next) > limit {
				break
			}
			list.pop()
			size += len(next) + lineOverhead
			buf = append(buf, next...)
		}
		if size > 0 {
			q.writeStarted = time.Now()
			return buf, size
		}
		if q.closing {
			return nil, 0
		}
		q.idle = true
		q.mu.Unlock()
		<-q.wake
		q.mu.Lock()
	}
}

// oldest returns the list that contains the oldest line, or nil if the queue is empty. The caller must hold mu.
func (q *Queue) oldest() (oldest *lineList) {
	for priority := range q.lines {
		if l := &q.lines[priority]; l.len() > 0 && (oldest == nil || l.peek().seq < oldest.peek().seq) {
			oldest = l
		}
	}
	return oldest
}

// write writes all of text and retries after errors. It returns false if a write fails after the queue was closed.
func (q *Queue) write(text []byte) bool {
	for {
		n, err := q.out.Write(text)
		text = text[min(n, len(text)):]
		q.mu.Lock()
		q.writeErr = err
		if errors.Is(err, syscall.EAGAIN) { // the pipe is full, and a process that shares it has made it non-blocking
			q.writeErr = nil
		}
		giveUp := q.closing && q.writeErr != nil
		q.mu.Unlock()
		if len(text) == 0 || giveUp {
			return !giveUp
		}
		if err != nil {
			time.Sleep(retryInterval)
		}
	}
}

// finishBatch releases the space of a written batch. It logs the number of dropped lines once the queue has room for the
// warning.
func (q *Queue) finishBatch(size int) {
	q.mu.Lock()
	q.size -= size
	q.writeStarted = time.Time{}
	lines, errs := q.unreportedDrops()
	report := q.reportDropped
	if lines == 0 || report == nil || (q.size > queueBytes/2 && time.Since(q.reportedAt) < reportInterval) {
		q.mu.Unlock()
		return
	}
	q.reported, q.reportedAt = q.dropped, time.Now()
	q.mu.Unlock()
	report(lines, errs)
}

// queuedLine is a line with its sequence number, which orders lines across priorities.
type queuedLine struct {
	seq  uint64
	text []byte
}

// lineList holds the lines of one priority, oldest first.
type lineList struct {
	items []queuedLine
	head  int // index of the oldest line in items
}

func (l *lineList) len() int          { return len(l.items) - l.head }
func (l *lineList) peek() *queuedLine { return &l.items[l.head] }

func (l *lineList) push(line queuedLine) {
	if len(l.items) == cap(l.items) && l.head >= l.len() { // reuse the space of popped lines
		kept := copy(l.items, l.items[l.head:])
		clear(l.items[kept:])
		l.items, l.head = l.items[:kept], 0
	}
	l.items = append(l.items, line)
}

func (l *lineList) pop() {
	l.items[l.head] = queuedLine{} // release the text
	l.head++
}

func (l *lineList) popLast() queuedLine {
	last := len(l.items) - 1
	line := l.items[last]
	l.items[last] = queuedLine{}
	l.items = l.items[:last]
	return line
}
