package audit

import (
	"context"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// Sink receives a copy of each line. If it implements io.Closer, it is closed when Trail.Run ends.
type Sink interface {
	// Send delivers one line, including its newline. It must return within seconds. After an error the line is sent
	// again.
	Send(ctx context.Context, line []byte) error
}

// sender feeds one sink from the journals, so that a slow or unavailable sink blocks nothing and misses no lines.
type sender struct {
	name     string
	sink     Sink
	journals journals
	// sent is the last line sent of each stream. saved is the copy of it in the file at path.
	sent, saved map[string]uint64
	path        string
	// caughtUp is a time before which every written line has been sent. It is initially the start time.
	caughtUp atomic.Pointer[time.Time]
}

// newSender resumes at the sink's saved position. A new sink starts with the next line that is written.
func newSender(name string, sink Sink, dir string, js journals) *sender {
	s := &sender{name: name, sink: sink, journals: js, sent: js.ends(), path: filepath.Join(dir, name+".position")}
	s.caughtUp.Store(new(time.Now()))
	if disk.ReadJSON(s.path, &s.saved) == nil {
		for stream, end := range s.sent {
			s.sent[stream] = min(s.saved[stream], end) // a power loss may have removed lines that were sent
		}
	}
	return s
}

// send alternates between the streams until each reaches the end that it had at the start of the call, because pulls may
// never pause.
func (s *sender) send(ctx context.Context) (err error) {
	began, ends := time.Now(), s.journals.ends()
	for behind := true; behind && err == nil; {
		behind = false
		for _, stream := range slices.Backward(streams) {
			if err = s.sendSegment(ctx, stream); err != nil {
				break
			}
			behind = behind || s.sent[stream] < ends[stream]
		}
		if !maps.Equal(s.sent, s.saved) {
			err, s.saved = errors.Join(err, disk.WriteJSON(s.path, s.sent)), maps.Clone(s.sent)
		}
	}
	if err == nil {
		s.caughtUp.Store(&began)
	}
	return err
}

// Lag returns how long ago the slowest sink last had every record. It is about a second while all sinks keep up, and 0
// without sinks.
func (t *Trail) Lag() (lag time.Duration) {
	for _, s := range t.senders {
		lag = max(lag, time.Since(*s.caughtUp.Load()))
	}
	return lag
}

func (s *sender) sendSegment(ctx context.Context, stream string) error {
	lines, end, err := s.journals[stream].Tail(s.sent[stream])
	for _, line := range lines {
		if err = ctx.Err(); err == nil {
			err = s.sink.Send(ctx, line.Text)
		}
		if err != nil {
			return err
		}
		s.sent[stream] = line.Seq
		health.Progress(ctx)
	}
	s.sent[stream] = end
	return err
}

func (s *sender) close() {
	if c, ok := s.sink.(io.Closer); ok {
		c.Close()
	}
}
