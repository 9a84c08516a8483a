package fs

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestAPausedAppenderPreventsPublication(t *testing.T) {
	ctx := t.Context()
	s, err := Open(ctx, Config{Root: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	segment := blobs.Segment{Key: "e/u/a", Size: 4, Length: 2}
	if segment.From, err = s.AppendKey(ctx, segment, strings.NewReader("abcd")); err != nil {
		t.Fatal(err)
	}
	paused, resume := io.Pipe()
	ended := make(chan error)
	go func() { _, err := s.AppendKey(ctx, segment, paused); ended <- err }()
	_, _ = resume.Write([]byte("X"))
	if _, err := s.AppendKey(ctx, segment, strings.NewReader("cd")); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("while another writer has the file: %v", err)
	}
	_ = resume.Close()
	if err := <-ended; !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the paused writer: %v", err)
	}
	if _, err := s.AppendKey(ctx, segment, strings.NewReader("cd")); err != nil {
		t.Errorf("after the other writer has ended: %v", err)
	}
}

func TestARepeatedSegmentNeverChangesTheBytesOfAnotherWriter(t *testing.T) {
	for name, test := range map[string]struct {
		repeated string
		want     error
	}{"same bytes": {"cd", nil}, "other bytes": {"cX", blobs.ErrNotFound}, "other bytes, then a failure": {"X", blobs.ErrNotFound}} {
		t.Run(name, func(t *testing.T) {
			s, err := Open(t.Context(), Config{Root: t.TempDir()})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = s.Close() }()
			write := func(from blobs.Progress, content string) (blobs.Progress, error) {
				return s.AppendKey(t.Context(), blobs.Segment{Key: "e/u/a", Size: 6, From: from, Length: 2}, strings.NewReader(content))
			}
			first, firstErr := write(blobs.Progress{}, "ab")
			second, err := write(first, "cd")
			if err = errors.Join(firstErr, err); err != nil {
				t.Fatal(err)
			}
			if _, err := write(first, test.repeated); (err == nil) != (len(test.repeated) == 2) {
				t.Fatalf("the repeated segment: %v", err)
			}
			if _, err := write(second, "ef"); !errors.Is(err, test.want) {
				t.Errorf("the last segment: got %v, want %v", err, test.want)
			}
			if left, err := s.readNames(archiveTempDir + "/"); len(test.repeated) < 2 && (len(left) > 0 || err != nil) {
				t.Errorf("the failed writer has left %q, %v", left, err)
			}
		})
	}
}

// A region may copy a layer while the upload's own write to that region hangs.
func TestAnAbandonedWriterKeepsTheCopyThatReplacedItsFile(t *testing.T) {
	ctx := t.Context()
	s, err := Open(ctx, Config{Root: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	name := blobs.Name{Epoch: "e", Upload: "u", Attempt: "a"}
	w, err := s.Writer(ctx, blobs.Attempt{Name: name, PartBase: 1, Length: 4})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.PutKey(ctx, name.Key(0), 4, strings.NewReader("abcd")); err != nil {
		t.Fatal(err)
	}
	w.Abandon()
	if size, err := s.Stat(ctx, name.Key(0)); size != 4 {
		t.Errorf("the copy has %d bytes: %v", size, err)
	}
}
