package blobstest

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

func testAnySize(t *testing.T, f Fixture) {
	ctx := testContext(t)
	all := Bytes(2 * f.Part)
	for _, size := range []int64{0, 1, f.Part - 1, f.Part, f.Part + 1, 2 * f.Part} {
		data := all[:size]
		for _, length := range []int64{size, -1} {
			l := NewLedger()
			put(ctx, t, f.Nodes[0], l, data, length)
			finish(ctx, t, f.Nodes[1], l, data)
		}
	}
}

// testAnyChunkSize resumes attempts that end in the first half, in the second half and at the end of a part. It also uses
// more than MaxUnsaved attempts.
func testAnyChunkSize(t *testing.T, f Fixture) {
	ctx := testContext(t)
	all := Bytes(3*f.Part + 9)
	for _, c := range []struct {
		total, chunk int64
		known        bool
	}{
		{blobs.MaxUnsaved + 8, 1, true},
		{blobs.MaxUnsaved + 8, 1, false},
		{2*f.Part + f.Part/2 + 5, f.Part/4 + 3, true},
		{2*f.Part + 5, f.Part/4 + 3, false},
		{2*f.Part + 17, f.Part * 7 / 8, true},
		{2*f.Part + 17, f.Part * 7 / 8, false},
		{3*f.Part + 9, f.Part + f.Part/2, true},
	} {
		t.Logf("%d bytes in chunks of %d, length known: %v", c.total, c.chunk, c.known)
		data := all[:c.total]
		l := NewLedger()
		for at, n := int64(0), 0; at < c.total; n++ {
			end := min(at+c.chunk, c.total)
			length := int64(-1)
			if c.known {
				length = end - at
			}
			put(ctx, t, f.Nodes[n%len(f.Nodes)], l, data[at:end], length)
			at = end
		}
		if n := len(l.Progress.Pieces); n > 8 || (c.chunk == 1 && n > 1) {
			t.Errorf("%d pieces for %d bytes: small chunks must not make many", n, c.total)
		}
		finish(ctx, t, f.Nodes[0], l, data)
	}
}

func testRanges(t *testing.T, f Fixture) {
	ctx := testContext(t)
	data := Bytes(f.Part + 100)
	size := int64(len(data))
	l := NewLedger()
	put(ctx, t, f.Nodes[0], l, data, size)
	done := finish(ctx, t, f.Nodes[0], l, data)
	for _, r := range []struct{ offset, length int64 }{
		{0, 0}, {0, 1}, {0, size}, {1, -1}, {f.Part - 1, 2}, {size - 1, 1}, {size - 1, -1}, {size, -1}, {size, 0}, {5, 1000},
	} {
		want := data[r.offset:]
		if r.length >= 0 {
			want = want[:r.length]
		}
		if err := compare(ctx, f.Nodes[1], done.Key, r.offset, r.length, want); err != nil {
			t.Error(err)
		}
	}
	if r, err := f.Nodes[0].Open(ctx, done.Key, size+1, -1); err == nil {
		_ = r.Close() // Open should have failed
		t.Errorf("Open beyond the end is no error")
	}
	r, err := f.Nodes[0].Open(ctx, done.Key, size-10, 20)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	got, err := io.ReadAll(r)
	if !errors.Is(err, io.ErrUnexpectedEOF) || len(got) > 10 {
		t.Errorf("a stream of 10 bytes where 20 were asked for ends with %d bytes and %v, want io.ErrUnexpectedEOF", len(got), err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}

func testAbsentKeys(t *testing.T, f Fixture) {
	ctx := testContext(t)
	key := NewLedger().Name().Key(0)
	if _, err := f.Nodes[0].Stat(ctx, key); !errors.Is(err, blobs.ErrNotFound) {
		t.Errorf("Stat of an absent key: %v, want ErrNotFound", err)
	}
	for _, length := range []int64{-1, 0, 10} {
		r, err := f.Nodes[0].Open(ctx, key, 0, length)
		if !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("Open of an absent key, length %d: %v, want ErrNotFound", length, err)
		}
		if err == nil {
			_ = r.Close() // Open should have failed
		}
	}
}

func testConcurrentUploads(t *testing.T, f Fixture) {
	ctx := testContext(t)
	var wg sync.WaitGroup
	for n := range 6 {
		wg.Go(func() {
			if err := upload(ctx, f.Nodes[n%len(f.Nodes)], Bytes(f.Part+int64(n)*101)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// upload stores data in one attempt and verifies the result.
func upload(ctx context.Context, s blobs.Store, data []byte) error {
	l := NewLedger()
	w, err := s.Writer(ctx, l.Take(s, int64(len(data))))
	if err != nil {
		return err
	}
	defer w.Abandon()
	if _, err := w.Write(data); err != nil {
		return err
	}
	p, err := w.Close(ctx)
	if err != nil {
		return err
	}
	l.Save(p, 0)
	done, err := s.Finish(ctx, l.Name(), l.Progress)
	if err != nil {
		return err
	}
	return compare(ctx, s, done.Key, 0, -1, data)
}
