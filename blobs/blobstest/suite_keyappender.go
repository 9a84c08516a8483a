package blobstest

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/pontoon-registry/pontoon/blobs"
)

// testAppendKey tests blobs.KeyAppender on the last node, which is a driver without decorators.
func testAppendKey(t *testing.T, f Fixture) {
	store, ctx := f.Nodes[len(f.Nodes)-1], t.Context()
	appender, ok := store.(blobs.KeyAppender)
	if !ok {
		return // the interface is optional
	}
	content, broken := Bytes(2*f.Part+100), errors.New("broken connection")
	s := blobs.Segment{Key: "e/u/a", Size: int64(len(content)), Length: f.Part}
	for s.From.Size < s.Size {
		if _, err := store.Stat(ctx, s.Key); !errors.Is(err, blobs.ErrNotFound) {
			t.Fatalf("after %d bytes, Stat = %v", s.From.Size, err)
		}
		rest := content[s.From.Size:]
		failing := make([]byte, min(len(rest), 1000)) // in the last segment, only io.EOF is missing
		brokenBody := io.MultiReader(bytes.NewReader(failing), iotest.ErrReader(broken))
		if _, err := appender.AppendKey(ctx, s, brokenBody); !errors.Is(err, broken) {
			t.Fatalf("from %d, with a failing reader: AppendKey = %v", s.From.Size, err)
		}
		in := bytes.NewReader(rest)
		p, err := appender.AppendKey(ctx, s, in)
		read := int64(len(rest) - in.Len())
		if err != nil || p.Size != s.From.Size+read || read < min(s.Length, int64(len(rest))) || read == s.Size {
			t.Fatalf("from %d: AppendKey read %d bytes, and returned %d, %v", s.From.Size, read, p.Size, err)
		}
		s.From = p
		if p.Size < s.Size {
			continue
		}
		if err := appender.DiscardKey(ctx, s.Key, p); err != nil {
			t.Errorf("DiscardKey of a published object = %v", err)
		}
	}
	r, err := f.Nodes[0].Open(ctx, s.Key, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil || !bytes.Equal(got, content) {
		t.Errorf("read %d other bytes: %v", len(got), err)
	}
}
