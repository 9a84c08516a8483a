package blobstest

import (
	"errors"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

// newIncrementalLedger returns the record of a new upload that may use the incremental layouts.
func newIncrementalLedger() *Ledger {
	l := NewLedger()
	l.Progress.Incremental = true
	return l
}

// testIncrementalChunks sends each chunk to another node, and finishes with a partial part, with only pieces, and after
// chunks that were written without Progress.Incremental. It deletes each piece as soon as a save drops it.
func testIncrementalChunks(t *testing.T, f Fixture) {
	ctx := testContext(t)
	all := Bytes(2*f.Part + f.Part/2 + 3)
	for _, c := range []struct{ total, chunk, incrementalFrom int64 }{
		{int64(len(all)), f.Part/4 + 1, 0},
		{f.Part / 2, f.Part / 8, 0},
		{f.Part + f.Part/2, f.Part / 4, f.Part / 2},
	} {
		data, l := all[:c.total], NewLedger()
		for at, n := int64(0), 0; at < c.total; at, n = at+c.chunk, n+1 {
			s, chunk := f.Nodes[n%len(f.Nodes)], data[at:min(at+c.chunk, c.total)]
			l.Progress.Incremental = at >= c.incrementalFrom
			dropped := map[string]bool{}
			for _, p := range l.Progress.Pieces {
				dropped[p.Key] = true
			}
			put(ctx, t, s, l, chunk, int64(len(chunk)))
			for _, p := range l.Progress.Pieces {
				delete(dropped, p.Key)
			}
			for key := range dropped {
				if err := s.Delete(ctx, key); err != nil {
					t.Fatal(err)
				}
			}
		}
		for i, p := range l.Progress.Parts {
			if p.Number != int32(i+1) {
				t.Errorf("chunks of %d: part %d has the number %d, so the upload would not reach the maximum size", c.chunk, i+1, p.Number)
			}
		}
		first := finish(ctx, t, f.Nodes[0], l, data)
		again := finish(ctx, t, f.Nodes[1], l, data) // as after a lost response
		for _, p := range l.Progress.Pieces {
			if p.Key != first.Key && p.Key != again.Key {
				if err := f.Nodes[0].Delete(ctx, p.Key); err != nil {
					t.Fatal(err)
				}
			}
		}
		checkStored(ctx, t, f.Nodes[1], first.Key, data)
	}
}

// testIncrementalPausedWriter pauses a writer that has continued an upload. It writes other bytes after another writer has
// continued the upload, and again after the upload was finished.
func testIncrementalPausedWriter(t *testing.T, f Fixture) {
	ctx := testContext(t)
	chunk := f.Part / 4
	data, other := Bytes(3*chunk), Bytes(chunk+1)
	for _, finishAt := range []int64{chunk, 3 * chunk} {
		l := newIncrementalLedger()
		put(ctx, t, f.Nodes[0], l, data[:chunk], chunk)
		late := l.Take(f.Nodes[0], -1)
		paused, err := f.Nodes[0].Writer(ctx, l.Take(f.Nodes[0], -1))
		if err != nil {
			t.Fatal(err)
		}
		defer paused.Abandon()
		for l.Progress.Size < finishAt {
			put(ctx, t, f.Nodes[1], l, data[l.Progress.Size:][:chunk], chunk)
			write(t, paused, other)
		}
		done := finish(ctx, t, f.Nodes[1], l, data[:finishAt])

		// These calls may fail or succeed, but must not change the stored bytes.
		_, _ = paused.Write(other)
		_, _ = paused.Close(ctx)
		if w, err := f.Nodes[0].Writer(ctx, late); err == nil {
			_, _ = w.Write(other)
			_, _ = w.Close(ctx)
		}
		checkStored(ctx, t, f.Nodes[1], done.Key, data[:finishAt])
	}
}

// testDamagedKeptPiece damages a piece that later attempts do not read until it becomes part of the layer.
func testDamagedKeptPiece(t *testing.T, f Fixture) {
	if !f.Multipart || notRun(t, f.Damage == nil, cannotDamage) {
		return
	}
	ctx, l, chunk := testContext(t), newIncrementalLedger(), Bytes(f.Part/4)
	put(ctx, t, f.Nodes[0], l, Bytes(f.Part+1), -1)
	put(ctx, t, f.Nodes[0], l, chunk, -1)
	put(ctx, t, f.Nodes[0], l, chunk, -1)
	f.Damage(t, l.Progress.Pieces[0].Key)
	if _, err := f.Nodes[1].Finish(ctx, l.Name(), l.Progress); !errors.Is(err, blobs.ErrCorrupt) {
		t.Errorf("Finish with a damaged piece: %v, want ErrCorrupt", err)
	}
}
