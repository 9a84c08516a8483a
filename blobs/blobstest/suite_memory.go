package blobstest

import (
	"errors"
	"hash/crc32"
	"io"
	"runtime"
	"runtime/debug"
	"testing"
)

// testMemory streams a large layer through the store and checks that the heap does not grow with it (BLOB-1).
func testMemory(t *testing.T, f Fixture) {
	if notRun(t, f.Stream == 0, "memory is not measured for this store") {
		return
	}
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // Fixture.Heap assumes the default
	ctx := testContext(t)
	s := f.Nodes[0]
	var before runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	peak, live := uint64(0), uint64(0)
	samplePeak := func() {
		var now runtime.MemStats
		runtime.ReadMemStats(&now)
		peak = max(peak, now.HeapInuse)
	}
	// Measure live data after a garbage collection, so that even a short stream reveals a few excess megabytes.
	sampleLive := func() {
		var now runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&now)
		live = max(live, now.HeapAlloc)
	}

	l := NewLedger()
	w, err := s.Writer(ctx, l.Take(s, f.Stream))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Abandon()
	source := randomStream(42)
	block := make([]byte, 1<<20)
	sum := uint32(0)
	for n := range f.Stream >> 20 {
		source.XORKeyStream(block, block)
		sum = crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), block)
		if _, err := w.Write(block); err != nil {
			t.Fatal(err)
		}
		samplePeak()
		if n%16 == 15 {
			sampleLive()
		}
	}
	p, err := w.Close(ctx)
	if err != nil {
		t.Fatal(err)
	}
	l.Save(p, 0)
	done, err := s.Finish(ctx, l.Name(), l.Progress)
	if err != nil {
		t.Fatal(err)
	}
	r, err := f.Nodes[1].Open(ctx, done.Key, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }() // read-only
	got := uint32(0)
	for {
		n, err := r.Read(block)
		got = crc32.Update(got, crc32.MakeTable(crc32.Castagnoli), block[:n])
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	samplePeak()
	if got != sum {
		t.Errorf("the stored bytes differ from those written")
	}
	if grown := int64(peak) - int64(before.HeapInuse); grown > f.Heap {
		t.Errorf("the heap grew by %d bytes while %d passed, want at most %d", grown, f.Stream, f.Heap)
	}
	if held := int64(live) - int64(before.HeapAlloc); held > f.Heap/2 {
		t.Errorf("%d bytes more were in use while %d passed, want at most %d", held, f.Stream, f.Heap/2)
	}
}
