package audit

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/journal"
)

// Sink takes a copy of each line. If it is an io.Closer, it is closed when the trail ends.
type Sink interface {
	// Send takes one line with its end, within seconds. After an error the line comes again.
	Send(ctx context.Context, line []byte) error
}

// sender reads for a sink what was written, so that one which is slow or down holds nobody up, and misses nothing.
type sender struct {
	name   string
	sink   Sink
	folder folder
	// at is how far each stream was sent, saved what the file at path says of that.
	at, saved map[string]journal.Position
	path      string
}

// newSender goes on where the sink was. One that is new begins with what comes from now on.
func newSender(name string, sink Sink, dir string, f folder) *sender {
	s := &sender{name: name, sink: sink, folder: f, at: map[string]journal.Position{}, path: filepath.Join(dir, name+".position")}
	for stream, j := range f {
		s.at[stream] = j.End()
	}
	if disk.ReadJSON(s.path, &s.saved) == nil {
		maps.Copy(s.at, s.saved)
	}
	return s
}

// send takes the streams in turns, until each is in its open file: pulls may never end.
func (s *sender) send(ctx context.Context) (err error) {
	for behind := true; behind && err == nil; {
		behind = false
		for _, stream := range slices.Backward(streams) {
			if err = s.sendSegment(ctx, stream); err != nil {
				break
			}
			behind = behind || s.at[stream].First != s.folder[stream].End().First
		}
		if !maps.Equal(s.at, s.saved) {
			err, s.saved = errors.Join(err, disk.WriteJSON(s.path, s.at)), maps.Clone(s.at)
		}
	}
	return err
}

func (s *sender) sendSegment(ctx context.Context, stream string) error {
	lines, at, err := s.folder[stream].Tail(s.at[stream])
	defer func() { s.at[stream] = at }()
	for line := range bytes.Lines(lines) {
		if err = ctx.Err(); err == nil {
			err = s.sink.Send(ctx, line)
		}
		if err != nil {
			break
		}
		at.Offset += int64(len(line))
	}
	return err
}

func (s *sender) close() {
	if c, ok := s.sink.(io.Closer); ok {
		c.Close()
	}
}
