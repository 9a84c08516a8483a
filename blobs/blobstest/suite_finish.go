package blobstest

import (
	"cmp"
	"context"
	"errors"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

func testWrongETag(t *testing.T, f Fixture) {
	if !f.Multipart {
		return
	}
	ctx := testContext(t)
	data := Bytes(2 * f.Part)
	for n := range 2 {
		l := NewLedger()
		put(ctx, t, f.Nodes[0], l, data, -1)
		l.Progress.Parts[n].ETag = "0123456789abcdef0123456789abcdef"
		if _, err := f.Nodes[1].Finish(ctx, l.Name(), l.Progress); !errors.Is(err, blobs.ErrCorrupt) {
			t.Errorf("Finish with a wrong ETag of part %d: %v, want ErrCorrupt", n, err)
		}
	}
}

func testDamagedTail(t *testing.T, f Fixture) {
	if notRun(t, f.Damage == nil, cannotDamage) {
		return
	}
	ctx := testContext(t)
	for _, size := range []int64{1000, f.Part + 1000} {
		l := NewLedger()
		data := Bytes(size)
		if f.Multipart {
			put(ctx, t, f.Nodes[0], l, data, -1)
		} else { // use two attempts, so that the last piece is a tail
			put(ctx, t, f.Nodes[0], l, data[:size-900], -1)
			put(ctx, t, f.Nodes[0], l, data[size-900:], -1)
		}
		pieces := l.Progress.Pieces
		if len(pieces) == 0 {
			t.Fatalf("%d bytes have no tail", size)
		}
		f.Damage(t, pieces[len(pieces)-1].Key)
		for _, s := range f.Nodes {
			if err := resume(ctx, s, l); !errors.Is(err, blobs.ErrCorrupt) {
				t.Errorf("resuming a damaged tail: %v, want ErrCorrupt", err)
			}
		}
		if len(pieces) > 1 || len(l.Progress.Parts) > 0 {
			if _, err := f.Nodes[0].Finish(ctx, l.Name(), l.Progress); !errors.Is(err, blobs.ErrCorrupt) {
				t.Errorf("Finish of a damaged tail: %v, want ErrCorrupt", err)
			}
		}
		if err := f.Nodes[0].Delete(ctx, pieces[len(pieces)-1].Key); err != nil {
			t.Fatal(err)
		}
		if err := resume(ctx, f.Nodes[1], l); !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("resuming without the tail: %v, want ErrNotFound", err)
		}
		if _, err := f.Nodes[0].Finish(ctx, l.Name(), l.Progress); !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("Finish without the tail: %v, want ErrNotFound", err)
		}
	}
}

// resume starts and abandons an attempt, and returns the error from starting it.
func resume(ctx context.Context, s blobs.Store, l *Ledger) error {
	w, err := s.Writer(ctx, l.Take(s, -1))
	if err == nil {
		w.Abandon()
	}
	return err
}

func testWrongProgress(t *testing.T, f Fixture) {
	ctx := testContext(t)
	l := NewLedger()
	put(ctx, t, f.Nodes[0], l, Bytes(100), 100)
	good := l.Progress
	for description, change := range map[string]func(*blobs.Progress){
		"a size that is not the sum": func(p *blobs.Progress) { p.Size++ },
		"a key that is none":         func(p *blobs.Progress) { p.Pieces[0].Key = "../../etc/passwd" },
		"another length": func(p *blobs.Progress) {
			p.Pieces[0].Size, p.Size = 101, 101
		},
	} {
		p := good
		p.Pieces = append([]blobs.Piece(nil), good.Pieces...)
		change(&p)
		if done, err := f.Nodes[0].Finish(ctx, l.Name(), p); err == nil {
			t.Errorf("Finish with %s returned %q", description, done.Key)
		}
	}
	finish(ctx, t, f.Nodes[0], l, Bytes(100))
}

func testFinishTwice(t *testing.T, f Fixture) {
	ctx := testContext(t)
	for _, size := range []int64{0, 10, f.Part + 10} {
		data := Bytes(size)
		l := NewLedger()
		put(ctx, t, f.Nodes[0], l, data[:size/2], -1)
		put(ctx, t, f.Nodes[0], l, data[size/2:], -1)
		name := l.Name()
		first, err := f.Nodes[0].Finish(ctx, name, l.Progress)
		if err != nil {
			t.Fatal(err)
		}
		second, err := f.Nodes[0].Finish(ctx, name, l.Progress)
		if err != nil {
			t.Fatalf("second Finish: %v", err)
		}
		if first != second {
			t.Errorf("Finish twice: %+v, then %+v", first, second)
		}
		checkStored(ctx, t, f.Nodes[0], second.Key, data)
	}
}

// testFinishOnOtherNode loses the response to the first Finish. The client retries with another attempt on another node.
func testFinishOnOtherNode(t *testing.T, f Fixture) {
	ctx := testContext(t)
	for _, size := range []int64{0, 10, 2 * f.Part, f.Part + 10} {
		data := Bytes(size)
		l := NewLedger()
		put(ctx, t, f.Nodes[0], l, data, -1)
		lost := NewFaulty(f.Nodes[0], Fault{Action: "finish", After: blobs.ErrUnavailable})
		if _, err := lost.Finish(ctx, l.Name(), l.Progress); !errors.Is(err, blobs.ErrUnavailable) {
			t.Fatal(err)
		}
		done := finish(ctx, t, f.Nodes[1], l, data)
		if f.Multipart && size > f.Part && done.Key != l.Progress.MultipartKey {
			t.Errorf("the second Finish returned %q, want the multipart upload's key %q", done.Key, l.Progress.MultipartKey)
		}
	}
}

// testAbortAfterFinish aborts an upload that has become a layer, as garbage collection may.
func testAbortAfterFinish(t *testing.T, f Fixture) {
	ctx, l, data := testContext(t), NewLedger(), Bytes(f.Part+10)
	put(ctx, t, f.Nodes[0], l, data, -1)
	done := finish(ctx, t, f.Nodes[0], l, data)
	if err := f.Nodes[1].AbortMultipart(ctx, done.Key, cmp.Or(l.Progress.MultipartID, "no-such-id")); err != nil {
		t.Errorf("AbortMultipart: %v", err)
	}
	checkStored(ctx, t, f.Nodes[0], done.Key, data)
}

func testAbort(t *testing.T, f Fixture) {
	ctx := testContext(t)
	s := f.Nodes[0]
	l := NewLedger()
	if err := s.AbortMultipart(ctx, l.Name().Key(0), "no-such-id"); err != nil {
		t.Errorf("AbortMultipart of an absent one: %v", err)
	}
	put(ctx, t, s, l, Bytes(f.Part+10), -1)
	if l.Progress.MultipartID == "" {
		if f.Multipart {
			t.Fatal("no multipart upload was made")
		}
		return
	}
	for range 2 {
		if err := s.AbortMultipart(ctx, l.Progress.MultipartKey, l.Progress.MultipartID); err != nil {
			t.Fatalf("AbortMultipart: %v", err)
		}
	}
	if f.KeepsParts {
		return
	}
	if done, err := s.Finish(ctx, l.Name(), l.Progress); !errors.Is(err, blobs.ErrNotFound) && !errors.Is(err, blobs.ErrCorrupt) {
		t.Errorf("Finish of an aborted upload: %+v, %v, want ErrNotFound or ErrCorrupt", done, err)
	}
	w, err := s.Writer(ctx, l.Take(s, -1))
	if err == nil {
		_, err = w.Write(Bytes(2 * f.Part))
		if err == nil {
			l.Progress, err = w.Close(ctx)
		}
		w.Abandon()
	}
	if err == nil { // SeaweedFS 4.09 accepts further parts.
		_, err = s.Finish(ctx, l.Name(), l.Progress)
	}
	if err == nil {
		t.Error("an aborted upload can be continued and finished")
	}
}
