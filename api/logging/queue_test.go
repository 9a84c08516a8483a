package logging

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// blockedWriter blocks all writes until unblock is closed.
type blockedWriter struct {
	logBuffer
	unblock chan struct{}
}

func (r *blockedWriter) Write(p []byte) (int, error) {
	<-r.unblock
	return r.logBuffer.Write(p)
}

func newQueuedLogger(t *testing.T, w io.Writer, c Config) (*Queue, *slog.Logger) {
	t.Helper()
	q := OpenQueue(w)
	log, err := New(q, c)
	if err != nil {
		t.Fatal(err)
	}
	return q, log
}

// TestBlockedOutputDropsLinesWithoutBlocking verifies that a blocked output only drops lines, starting with the lowest
// level. Once the output is unblocked, the log reports the loss.
func TestBlockedOutputDropsLinesWithoutBlocking(t *testing.T) {
	r := &blockedWriter{unblock: make(chan struct{})}
	q, log := newQueuedLogger(t, r, Config{Level: "debug", Fields: map[string]string{"site": "lab"}})
	const each = 3000 // Lines per level. One level fits in the queue, but all levels together do not.
	fill := strings.Repeat("x", 1000)
	for i := range each {
		log.Debug("d", "i", i, "fill", fill)
		log.Info("i", "i", i, "fill", fill)
		log.Warn("w", "i", i, "fill", fill)
		if i%10 == 0 {
			log.Error("e", "i", i, "fill", fill)
		}
	}
	if q.size > queueBytes {
		t.Errorf("%d bytes are held, at most %d may be", q.size, queueBytes)
	}
	dropped := q.Dropped()
	if got := [3]uint64{dropped[slog.LevelDebug], dropped[slog.LevelInfo], dropped[slog.LevelError]}; got[0] < each-500 || got[1] < each-500 || got[2] != 0 {
		t.Errorf("dropped of debug, info and error: %v, want nearly all, nearly all, none", got)
	}
	lost := dropped[slog.LevelDebug] + dropped[slog.LevelInfo] + dropped[slog.LevelWarn]

	close(r.unblock)
	q.Close()
	out := r.String()
	if n := strings.Count(out, "level=ERROR msg=e site=lab"); n != each/10 {
		t.Errorf("%d errors are in the log, want %d", n, each/10)
	}
	last := -1
	for line := range strings.Lines(out) {
		var i int
		if _, after, ok := strings.Cut(line, "level=WARN msg=w site=lab i="); ok {
			if _, err := fmt.Sscan(after, &i); err != nil || i <= last || !strings.HasSuffix(line, fill+"\n") {
				t.Fatalf("after warning %d came %q", last, line)
			}
			last = i
		}
	}
	notice := fmt.Sprintf(`level=WARN msg="log lines were dropped: the output was not read in time" site=lab lines=%d errors=0`, lost)
	if strings.Count(out, notice) != 1 {
		t.Errorf("the log does not say once %q; its end: %s", notice, out[max(0, len(out)-500):])
	}
}

// TestPartialWritesLoseNoLines verifies that each line is written once, whole and in order, despite partial writes and
// errors.
func TestPartialWritesLoseNoLines(t *testing.T) {
	const workers, each = 8, 2000
	w := &flakyWriter{}
	q, log := newQueuedLogger(t, w, Config{Formatter: "json"})
	var all sync.WaitGroup
	for id := range workers {
		all.Go(func() {
			for i := range each {
				log.Log(context.Background(), []slog.Level{slog.LevelInfo, slog.LevelWarn, slog.LevelError}[i%3], "line", "id", id, "i", i)
			}
		})
	}
	all.Wait()
	long := strings.Repeat("long", backlogBytes)
	log.Info(long)
	for waits := true; waits; time.Sleep(time.Millisecond) { // Wait for the queue to empty, because Close drops lines that cannot be written.
		q.mu.Lock()
		waits = q.size > 0
		q.mu.Unlock()
	}
	q.Close()
	next := map[int]int{}
	for line := range strings.Lines(w.String()) {
		var id, i int
		_, after, _ := strings.Cut(line, `"msg":"line","id":`)
		if n, _ := fmt.Sscanf(after, `%d,"i":%d}`, &id, &i); n != 2 {
			if !strings.Contains(line, long) {
				t.Fatalf("a line is torn: %.200q", line)
			}
			continue
		}
		if i != next[id] {
			t.Fatalf("of %d came %d, want %d", id, i, next[id])
		}
		next[id]++
	}
	for id := range workers {
		if next[id] != each {
			t.Errorf("of %d are %d lines in the log, want %d", id, next[id], each)
		}
	}
	if !strings.Contains(w.String(), long) {
		t.Error("a long line is missing")
	}
}

// flakyWriter occasionally writes only a part of its input and returns an error, such as a full pipe or disk.
type flakyWriter struct {
	logBuffer
	calls int
}

func (m *flakyWriter) Write(p []byte) (int, error) {
	m.calls++
	err := map[int]error{20: syscall.EAGAIN, 40: syscall.ENOSPC, 60: syscall.EIO}[m.calls]
	if err != nil {
		p = p[:len(p)/3]
	}
	n, _ := m.logBuffer.Write(p)
	return n, err
}

// slowWriter delays each write and then returns err, which may be nil.
type slowWriter struct {
	after time.Duration
	err   error
}

func (b slowWriter) Write(p []byte) (int, error) {
	time.Sleep(b.after)
	if b.err != nil {
		return 0, b.err
	}
	return len(p), nil
}

// TestCloseWaitsForLimitedTime verifies that Close waits while the output makes progress, but only for a limited time.
func TestCloseWaitsForLimitedTime(t *testing.T) {
	for name, c := range map[string]struct {
		w          slowWriter
		at         time.Duration // delay before Close
		least      time.Duration
		most       time.Duration
		checkError string // expected error of Check just before Close
	}{
		"read":                      {most: 0},
		"read slowly":               {w: slowWriter{after: 100 * time.Millisecond}, least: closeTimeout, most: closeTimeout},
		"stands still":              {w: slowWriter{after: time.Hour}, at: time.Minute, least: stuckAfter, most: stuckAfter, checkError: "the log has not been read for 1m0s"},
		"stands still from then on": {w: slowWriter{after: time.Hour}, least: stuckAfter, most: 2 * stuckAfter},
		"gone":                      {w: slowWriter{err: syscall.EPIPE}, at: time.Minute, most: retryInterval, checkError: "cannot be written"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q, log := newQueuedLogger(t, c.w, Config{})
				for range 1000 {
					log.Info(strings.Repeat("x", writeBytes))
				}
				time.Sleep(c.at)
				err := QueueOf(log).Check()
				if (err == nil) != (c.checkError == "") || err != nil && !strings.Contains(err.Error(), c.checkError) {
					t.Errorf("the check says %v, want %q", err, c.checkError)
				}
				if c.w.err != nil && !errors.Is(err, c.w.err) {
					t.Errorf("the check does not say why: %v", err)
				}
				begin := time.Now()
				q.Close()
				if took := time.Since(begin); took < c.least || took > c.most {
					t.Errorf("it took %v, want %v to %v", took, c.least, c.most)
				}
				begin = time.Now()
				log.Info("afterwards")
				if took := time.Since(begin); took > 0 {
					t.Errorf("a line after the end took %v", took)
				}
				<-q.done // synctest requires the goroutine to end. A real process does not wait for it.
			})
		})
	}
}

func TestOversizedLineDropsNoOtherLines(t *testing.T) {
	var out logBuffer
	q, log := newQueuedLogger(t, &out, Config{})
	log.Info("before")
	_, _ = q.Write(bytes.Repeat([]byte("x"), queueBytes))
	log.Info("after")
	q.Close()
	if got := out.String(); !strings.Contains(got, "before") || !strings.Contains(got, "after") || !strings.Contains(got, "lines=1 errors=1") {
		t.Errorf("the log says %.300q", got)
	}
}
