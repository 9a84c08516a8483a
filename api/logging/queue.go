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

// Queue stands between those who log and whoever takes the log. A write to a pipe that nobody reads, or to a disk that
// hangs, does not return, and who logs holds what others wait for: a request, or the leadership of the cluster. So lines
// wait here, and one goroutine writes them, in their order and each whole.
//
//	any goroutine ─► lines by level, at most queueBytes ─► one goroutine ─► pipe, file, terminal
//
// When it is full lines are dropped and counted: those of debug first, errors last, and of one level the newest, so that the
// log has its gap where it says that it has one. What cannot be written for another reason, such as a full disk or a reader
// that has gone, is tried again and waits like the rest. Lines of the last moment before a kill or a crash are lost.
type Queue struct {
	to    io.Writer
	wake  chan struct{} // has one when idle was taken back
	ended chan struct{} // closed when the goroutine has returned

	mu    sync.Mutex // guards what follows
	lines [logRanks]logLines
	count uint64 // of all lines that ever came: their order
	// held are the bytes of lines, and of what is being written.
	held    int
	idle    bool // the goroutine waits for a line
	closing bool
	// since is when the write in progress began, zero without one; failed how it went last.
	since  time.Time
	failed error
	// dropped counts lines by level; told are those of them that the log has, told at toldAt by tell.
	dropped, told [logRanks]uint64
	toldAt        time.Time
	tell          func(lines, errs uint64)
}

const (
	// queueBytes bounds what waits: seconds of a busy node's requests, and the stacks of all goroutines (lastresort.go of cmd).
	queueBytes = 4 << 20
	// lineCost is what a line takes beside its text.
	lineCost = 64
	// writeBytes is how much is written at once: so much (PIPE_BUF) is never mixed with what another process writes to the same
	// pipe. With more than backlogBytes waiting, as much as that is written at once, or a busy node's log would fall behind.
	writeBytes, backlogBytes = 4 << 10, 64 << 10
	// gatherTime is how long after a write the next waits for lines to fill it: else a busy node makes one for each request.
	gatherTime = 2 * time.Millisecond
	// retryEvery is the pause after a write that failed.
	retryEvery = 50 * time.Millisecond
	// stuckAfter is how long a write may take before operators are told, and how long Close waits for a reader that takes nothing.
	stuckAfter = time.Second
	// closeTime bounds Close.
	closeTime = 5 * time.Second
	// tellEvery is how often the log says of itself that lines are missing while it never catches up.
	tellEvery = 10 * time.Second
)

// The ranks of lines: what is lower is dropped first. Text without a level counts as an error.
const (
	rankDebug = iota
	rankInfo
	rankWarn
	rankError
	logRanks
)

// OpenQueue starts the goroutine that writes to w. It pairs with Close.
func OpenQueue(w io.Writer) *Queue {
	q := &Queue{to: w, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	go q.run()
	return q
}

// Write queues whole lines that have no level. It never waits and never fails.
func (q *Queue) Write(text []byte) (int, error) { return q.add(rankError, text) }

// Send is Write for who keeps the line, and can offer it again: it waits a second at most until half of the queue is free
// and its reader is well.
func (q *Queue) Send(ctx context.Context, line []byte) error {
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < stuckAfter; time.Sleep(retryEvery) {
		q.mu.Lock()
		room := q.held < queueBytes/2
		q.mu.Unlock()
		if room && q.Check() == nil {
			_, err := q.Write(line)
			return err
		}
	}
	return errors.New("the output is not being read")
}

func (q *Queue) add(rank int, text []byte) (int, error) {
	size := len(text) + lineCost
	kept := append(make([]byte, 0, len(text)), text...)
	q.mu.Lock()
	defer q.mu.Unlock()
	for lower := 0; lower < rank && size <= queueBytes; lower++ {
		for q.held+size > queueBytes && q.lines[lower].len() > 0 {
			q.held -= len(q.lines[lower].popLast().text) + lineCost
			q.dropped[lower]++
		}
	}
	if q.held+size > queueBytes {
		q.dropped[rank]++
		return len(text), nil
	}
	q.count++
	q.held += size
	q.lines[rank].push(logLine{q.count, kept})
	if q.idle {
		q.idle = false
		q.wake <- struct{}{}
	}
	return len(text), nil
}

// Close lets what is queued be written for as long as somebody takes it, at most closeTime. A reader that stands still keeps
// the goroutine and nobody else. What is logged afterwards may be lost.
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
	for end := time.Now().Add(closeTime); ; {
		select {
		case <-q.ended:
			return
		case now := <-tick.C:
			if q.Check() != nil || !now.Before(end) {
				return
			}
		}
	}
}

// Check answers what is wrong with the log: nobody takes it, or it cannot be written.
func (q *Queue) Check() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	lost, _ := q.untold()
	switch stuck := time.Since(q.since); {
	case q.since.IsZero():
		return nil
	case q.failed != nil:
		return fmt.Errorf("the log cannot be written; lines that were dropped: %d: %w", lost, q.failed)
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
		slog.LevelDebug: q.dropped[rankDebug], slog.LevelInfo: q.dropped[rankInfo],
		slog.LevelWarn: q.dropped[rankWarn], slog.LevelError: q.dropped[rankError],
	}
}

// untold counts the lines that are missing in the log without a word; with mu.
func (q *Queue) untold() (lines, errs uint64) {
	for rank := range logRanks {
		lines += q.dropped[rank] - q.told[rank]
	}
	return lines, q.dropped[rankError] - q.told[rankError]
}

// run writes until the queue is closed and empty.
func (q *Queue) run() {
	defer close(q.ended)
	buf := make([]byte, 0, backlogBytes) // a longer line has one of its own
	for wrote := (time.Time{}); ; wrote = time.Now() {
		text, size := q.take(buf, wrote.Add(gatherTime))
		if size == 0 || !q.write(text) {
			return
		}
		q.wrote(size)
	}
}

// take waits for lines and answers the oldest, as many as are written at once, and what they hold; 0 is the end. Few lines wait
// for more until gathered.
func (q *Queue) take(buf []byte, gathered time.Time) (text []byte, size int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		if left := time.Until(gathered); left > 0 && q.held > 0 && q.held < writeBytes && !q.closing {
			q.mu.Unlock()
			time.Sleep(left)
			q.mu.Lock()
		}
		most := writeBytes
		if q.held > backlogBytes {
			most = backlogBytes
		}
		for first := q.first(); first != nil; first = q.first() {
			next := first.peek().text
			if size > 0 && len(buf)+len(next) > most {
				break
			}
			first.pop()
			size += len(next) + lineCost
			buf = append(buf, next...)
		}
		if size > 0 {
			q.since = time.Now()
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

// first is the level that has the oldest line, nil without one; with mu.
func (q *Queue) first() (first *logLines) {
	for rank := range q.lines {
		if l := &q.lines[rank]; l.len() > 0 && (first == nil || l.peek().number < first.peek().number) {
			first = l
		}
	}
	return first
}

// write writes all of the text, however long that takes. It gives up only where the log is closed and cannot be written.
func (q *Queue) write(text []byte) bool {
	for {
		n, err := q.to.Write(text)
		text = text[min(n, len(text)):]
		q.mu.Lock()
		q.failed = err
		if errors.Is(err, syscall.EAGAIN) { // somebody has made a pipe that we share non-blocking: it is full
			q.failed = nil
		}
		over := q.closing && q.failed != nil
		q.mu.Unlock()
		if len(text) == 0 || over {
			return !over
		}
		if err != nil {
			time.Sleep(retryEvery)
		}
	}
}

// wrote lets go of what was written, and says in the log how many lines it lacks once there is room for that.
func (q *Queue) wrote(size int) {
	q.mu.Lock()
	q.held -= size
	q.since = time.Time{}
	lines, errs := q.untold()
	tell := q.tell
	if lines == 0 || tell == nil || q.held > queueBytes/2 && time.Since(q.toldAt) < tellEvery {
		q.mu.Unlock()
		return
	}
	q.told, q.toldAt = q.dropped, time.Now()
	q.mu.Unlock()
	tell(lines, errs)
}

// logLine is text that came as the number-th.
type logLine struct {
	number uint64
	text   []byte
}

// logLines are those of one level, the oldest first.
type logLines struct {
	all  []logLine
	gone int // of all, from the beginning
}

func (l *logLines) len() int       { return len(l.all) - l.gone }
func (l *logLines) peek() *logLine { return &l.all[l.gone] }

func (l *logLines) push(line logLine) {
	if len(l.all) == cap(l.all) && l.gone >= l.len() { // room is behind us
		kept := copy(l.all, l.all[l.gone:])
		clear(l.all[kept:])
		l.all, l.gone = l.all[:kept], 0
	}
	l.all = append(l.all, line)
}

func (l *logLines) pop() {
	l.all[l.gone] = logLine{} // its text is free
	l.gone++
}

func (l *logLines) popLast() logLine {
	last := len(l.all) - 1
	line := l.all[last]
	l.all[last] = logLine{}
	l.all = l.all[:last]
	return line
}
