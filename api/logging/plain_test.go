package logging

import (
	"bytes"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// FuzzALineIsTheSameThroughTheQueue compares the output with that of slog's own handlers, on and off the fast path.
func FuzzALineIsTheSameThroughTheQueue(f *testing.F) {
	for _, text := range []string{"", "a", "a b", "a=b", "850µs", "1 µs", "\xc2", "é", "<&>", "\x7f", "\u2028", "Secret", "pontoonrobotABCDEFGHIJ"} {
		f.Add("key", text, 200)
		f.Add(text, "value", -1)
	}
	for c := range byte(128) {
		f.Add("key", string([]byte{'a', c}), 0)
	}
	f.Fuzz(func(t *testing.T, key, value string, n int) {
		at := time.Date(2026, 1, 2, 3, 4, 5, n%1e9, time.FixedZone("", n%2*3600))
		for _, c := range []Config{{}, {Formatter: "json"}, {Fields: map[string]string{key: value}}, {Formatter: "json", Fields: map[string]string{"a": "b"}}} {
			var got, want bytes.Buffer
			q, through := newQueuedLogger(t, &got, c)
			direct, _ := New(&want, c)
			for _, log := range []*slog.Logger{through, direct} {
				for _, log := range []*slog.Logger{log, log.With("with", n), log.WithGroup("group")} {
					for _, message := range []string{"two words", value} {
						r := slog.NewRecord(at, slog.LevelWarn, message, 0)
						r.AddAttrs(slog.String(key, value), slog.Int("n", n))
						_ = log.Handler().Handle(t.Context(), r)
					}
				}
			}
			if q.Close(); got.String() != want.String() {
				t.Errorf("got\n%swant\n%s", &got, &want)
			}
		}
	})
}

type countedWrites struct{ writes, bytes atomic.Int64 }

func (c *countedWrites) Write(p []byte) (int, error) {
	c.writes.Add(1)
	c.bytes.Add(int64(len(p)))
	return len(p), nil
}

func TestFirstLineIsImmediateAndLaterLinesAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var to countedWrites
		q := OpenQueue(&to)
		defer q.Close()
		for range 10 {
			_, _ = q.Write([]byte("line\n"))
			if synctest.Wait(); to.writes.Load() != 1 {
				t.Fatalf("%d writes at once", to.writes.Load())
			}
		}
		time.Sleep(batchDelay)
		if synctest.Wait(); to.writes.Load() != 2 || to.bytes.Load() != 50 {
			t.Errorf("ten lines came as %d writes of %d bytes", to.writes.Load(), to.bytes.Load())
		}
	})
}
