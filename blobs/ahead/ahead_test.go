package ahead

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// size is the range size in these tests, and layer is the length of most reads.
	size  = 4 << 10
	layer = 64*size + 77
	ms    = time.Millisecond
)

// slowStore is a store with one object. Each request takes latency, and a stream takes pace to deliver one range.
type slowStore struct {
	blobs.Store
	content       []byte
	latency, pace time.Duration
	// fault, if set, wraps the store's nth stream.
	fault func(ctx context.Context, n int64, in io.Reader) (io.Reader, error)
	// noMemory makes Lend fail.
	noMemory bool

	requests, open, mostOpen, lent atomic.Int64
}

func (d *slowStore) Lend(bytes int64) bool {
	if !d.noMemory {
		d.lent.Add(bytes)
	}
	return !d.noMemory
}

func (d *slowStore) TakeBack(bytes int64) { d.lent.Add(-bytes) }

func newSlowStore() *slowStore {
	d := &slowStore{content: make([]byte, layer), latency: 50 * ms, pace: 100 * ms}
	_, _ = rand.NewChaCha8([32]byte{}).Read(d.content)
	return d
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

type countedStream struct {
	io.Reader
	open *atomic.Int64
}

func (c countedStream) Close() error { c.open.Add(-1); return nil }

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return ctx.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *slowStore) Open(ctx context.Context, _ string, offset, length int64) (_ io.ReadCloser, err error) {
	n := d.requests.Add(1)
	if err := sleep(ctx, d.latency); err != nil {
		return nil, err
	}
	all := bytes.NewReader(d.content[offset : offset+length])
	var in io.Reader = readerFunc(func(p []byte) (int, error) {
		n, err := all.Read(p[:min(len(p), size/3)])
		if late := sleep(ctx, d.pace*time.Duration(n)/size); late != nil {
			return 0, late
		}
		return n, err
	})
	if d.fault != nil {
		if in, err = d.fault(ctx, n, in); err != nil {
			return nil, err
		}
	}
	for open, most := d.open.Add(1), d.mostOpen.Load(); open > most && !d.mostOpen.CompareAndSwap(most, open); {
		most = d.mostOpen.Load()
	}
	return countedStream{in, &d.open}, nil
}

// singleStreamTime returns how long one stream takes to read the layer.
func (d *slowStore) singleStreamTime() time.Duration { return d.latency + d.pace*layer/size }

// wrap returns a read-ahead store with memory for the given number of ranges, and checks for leaks when the test ends.
func (d *slowStore) wrap(t *testing.T, ranges int) *store {
	s := newStore(d, d, int64(ranges)*size, size)
	t.Cleanup(func() {
		if s.free != ranges || d.lent.Load() != 0 || d.open.Load() != 0 {
			t.Errorf("%d of %d ranges are free, %d bytes are lent, %d streams are open", s.free, ranges, d.lent.Load(), d.open.Load())
		}
	})
	return s
}

// read simulates a client. pace returns the client's time per range, given the number of bytes read so far.
func read(ctx context.Context, s *store, offset, length int, pace func(has int) time.Duration) ([]byte, error) {
	in, err := s.Open(ctx, "key", int64(offset), int64(length))
	if err != nil {
		return nil, err
	}
	defer in.Close()
	var got []byte
	for p := make([]byte, 1500); ; {
		n, err := in.Read(p)
		got = append(got, p[:n]...)
		if err == io.EOF { // a wrapped EOF is a failure
			return got, nil
		} else if err != nil {
			return got, err
		}
		if pace != nil {
			time.Sleep(pace(len(got)) * time.Duration(n) / size)
		}
	}
}

// pull reads and checks a byte range, and returns how long that took.
func (d *slowStore) pull(t *testing.T, s *store, offset, length int, pace func(int) time.Duration) time.Duration {
	t.Helper()
	began := time.Now()
	if got, err := read(t.Context(), s, offset, length, pace); err != nil || !bytes.Equal(got, d.content[offset:offset+length]) {
		t.Errorf("%d bytes from %d: got %d that are not they: %v", length, offset, len(got), err)
	}
	return time.Since(began)
}

// runCases runs test for every case in a synctest bubble.
func runCases[T any](t *testing.T, cases map[string]T, test func(t *testing.T, c T)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, c) }) })
	}
}

func TestHighLatencyStoreIsReadInParallelRanges(t *testing.T) {
	runCases(t, map[string][2]int{"all": {0, layer}, "whole ranges": {0, 60 * size}, "a byte more": {5, 60*size + 1}, "the end": {size + 9, layer - size - 9}},
		func(t *testing.T, part [2]int) {
			d := newSlowStore()
			if took := d.pull(t, d.wrap(t, 16), part[0], part[1], nil); took > d.singleStreamTime()/4 {
				t.Errorf("it took %v, and one stream takes %v", took, d.singleStreamTime())
			}
			if got, want := d.requests.Load(), int64(part[1]-1)/size; got != want {
				t.Errorf("%d requests, expected %d", got, want)
			}
		})
}

func TestDefaultMemoryAllowsAllRangesOfOneStream(t *testing.T) {
	const defaultRanges = (240 << 20) / 4 / rangeSize
	synctest.Test(t, func(t *testing.T) {
		pull := func(ranges int) time.Duration {
			d := newSlowStore()
			return d.pull(t, d.wrap(t, ranges), 0, layer, nil)
		}
		if got, want := pull(defaultRanges), pull(100); got != want {
			t.Errorf("the pull took %v, and takes %v with ample memory", got, want)
		}
	})
}

func TestSingleRequestWhenRangesWouldNotHelp(t *testing.T) {
	type read struct {
		latency, pace, client time.Duration
		length, memory        int
	}
	runCases(t, map[string]read{
		"a small layer":             {50 * ms, 100 * ms, 0, minRanges*size - 1, 16},
		"a near store":              {lowLatency - 1, 100 * ms, 0, layer, 16},
		"a slow client":             {50 * ms, 100 * ms, 300 * ms, layer, 16},
		"a stream that is fast":     {50 * ms, 5 * ms, 0, layer, 16},
		"a way too narrow for more": {50 * ms, rangeTimeout + ms, 0, layer, 16},
		"a low bound":               {50 * ms, 100 * ms, 0, layer, 2},
	}, func(t *testing.T, c read) {
		d := newSlowStore()
		d.latency, d.pace = c.latency, c.pace
		d.pull(t, d.wrap(t, c.memory), 0, c.length, func(int) time.Duration { return c.client })
		if got := d.requests.Load(); got != 1 {
			t.Errorf("%d requests", got)
		}
	})
}

func TestSingleRequestWithoutMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowStore()
		d.noMemory = true
		if d.pull(t, d.wrap(t, 16), 0, layer, nil); d.requests.Load() != 1 {
			t.Errorf("%d requests", d.requests.Load())
		}
	})
}

func TestLowLatencyIsRememberedUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowStore()
		s := d.wrap(t, 16)
		d.latency = ms
		d.pull(t, s, 0, 1, nil)
		d.latency = 50 * ms
		if d.pull(t, s, 0, layer, nil); d.requests.Load() != 2 {
			t.Errorf("%d requests for two reads", d.requests.Load())
		}
		time.Sleep(lowLatencyTTL)
		if took := d.pull(t, s, 0, layer, nil); took > d.singleStreamTime()/4 {
			t.Errorf("later it took %v", took)
		}
	})
}

func TestOneSlowResponseOfANearbyStoreCausesFewRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowStore()
		d.latency = ms
		d.fault = func(ctx context.Context, n int64, in io.Reader) (io.Reader, error) {
			if n == 1 {
				return in, sleep(ctx, lowLatency)
			}
			return in, nil
		}
		d.pull(t, d.wrap(t, 16), 0, layer, nil)
		if got := d.requests.Load(); got > maxRanges+2 {
			t.Errorf("%d requests", got)
		}
	})
}

func TestSlowClientFallsBackToOneStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowStore()
		d.pull(t, d.wrap(t, 16), 0, layer, func(has int) time.Duration { return time.Duration(min(has/(10*size), 1)) * time.Second })
		if got := d.requests.Load(); got < 10 || got > 12+maxRanges {
			t.Errorf("%d requests", got)
		}
	})
}

func TestSlowRangesFallBackToOneStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowStore()
		d.fault = func(ctx context.Context, n int64, in io.Reader) (io.Reader, error) {
			if n == 1 {
				return in, nil
			}
			return in, sleep(ctx, 2*maxRanges*d.pace) // an overloaded store
		}
		s := d.wrap(t, 16)
		d.pull(t, s, 0, layer, nil)
		before := d.requests.Load()
		d.pull(t, s, 0, layer, nil)
		if second := d.requests.Load() - before; before > 2*maxRanges+2 || second != 1 {
			t.Errorf("two reads made %d and %d requests", before, second)
		}
	})
}

func TestReadSurvivesRangeFailure(t *testing.T) {
	faults := map[string]func(context.Context, io.Reader) (io.Reader, error){
		"refused": func(context.Context, io.Reader) (io.Reader, error) { return nil, blobs.ErrUnavailable },
		"cut":     func(_ context.Context, in io.Reader) (io.Reader, error) { return io.LimitReader(in, 50), nil },
		"late":    func(ctx context.Context, in io.Reader) (io.Reader, error) { return in, sleep(ctx, time.Hour) },
		"silent": func(ctx context.Context, in io.Reader) (io.Reader, error) {
			return io.MultiReader(io.LimitReader(in, 50), readerFunc(func([]byte) (int, error) { return 0, sleep(ctx, time.Hour) })), nil
		},
		"all of the object": func(context.Context, io.Reader) (io.Reader, error) {
			return bytes.NewReader(newSlowStore().content), nil
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			runCases(t, map[string]int64{"early": 2, "in the middle": 30, "last": layer / size}, func(t *testing.T, request int64) {
				d := newSlowStore()
				d.fault = func(ctx context.Context, n int64, in io.Reader) (io.Reader, error) {
					if n == request {
						return fault(ctx, in)
					}
					return in, nil
				}
				s := d.wrap(t, 16)
				if took := d.pull(t, s, 0, layer, nil); took > d.singleStreamTime()+rangeTimeout {
					t.Errorf("it took %v", took)
				}
				before := d.requests.Load()
				if d.pull(t, s, 0, layer, nil); d.requests.Load() != before+1 {
					t.Errorf("the next read made %d requests", d.requests.Load()-before)
				}
				time.Sleep(failureBackoff)
				d.fault = nil
				if took := d.pull(t, s, 0, layer, nil); took > d.singleStreamTime()/4 {
					t.Errorf("after the rest it took %v", took)
				}
			})
		})
	}
}

// deleteAfter makes the object disappear after the given number of requests.
func (d *slowStore) deleteAfter(requests int64) {
	d.fault = func(_ context.Context, n int64, in io.Reader) (io.Reader, error) {
		if n > requests {
			return nil, blobs.ErrNotFound
		}
		return in, nil
	}
}

func TestFirstStreamContinuesIfAllRangesFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowStore()
		d.deleteAfter(1)
		d.pull(t, d.wrap(t, 16), 0, layer, nil)
	})
}

func TestDeletedObjectFailsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newSlowStore()
		d.deleteAfter(20)
		got, err := read(t.Context(), d.wrap(t, 16), 0, layer, nil)
		if !errors.Is(err, blobs.ErrNotFound) || !errors.Is(err, io.ErrUnexpectedEOF) || !bytes.HasPrefix(d.content, got) {
			t.Errorf("got %d bytes: %v", len(got), err)
		}
	})
}

func TestRangesStopOnCancelOrClose(t *testing.T) {
	runCases(t, map[string]bool{"by its context": true, "by Close": false}, func(t *testing.T, cancels bool) {
		d := newSlowStore()
		s := d.wrap(t, 16)
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		in, err := s.Open(ctx, "key", 0, layer)
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		if _, err := io.CopyN(io.Discard, in, 2*size); err != nil || d.open.Load() < maxRanges {
			t.Fatalf("%d streams are open: %v", d.open.Load(), err)
		}
		began := time.Now()
		if cancels {
			leave()
			if _, err := io.Copy(io.Discard, in); !errors.Is(err, context.Canceled) {
				t.Errorf("got %v", err)
			}
		}
		if in.Close(); time.Since(began) > 0 || d.open.Load() > 0 {
			t.Errorf("after %v, %d streams are open", time.Since(began), d.open.Load())
		}
		if took := d.pull(t, s, 0, layer, nil); took > d.singleStreamTime()/4 {
			t.Errorf("the next read took %v", took)
		}
	})
}

func TestStreamsShareMemoryWithoutBlocking(t *testing.T) {
	runCases(t, map[string]struct {
		streams int64
		faster  float64
	}{"two": {2, 2.5}, "many": {30, 0.9}}, func(t *testing.T, c struct {
		streams int64
		faster  float64
	}) {
		d := newSlowStore()
		s := d.wrap(t, 16)
		var clients sync.WaitGroup
		for range c.streams {
			clients.Go(func() {
				if took := d.pull(t, s, 0, layer, nil); took.Seconds()*c.faster > d.singleStreamTime().Seconds() {
					t.Errorf("it took %v, and one stream takes %v", took, d.singleStreamTime())
				}
			})
		}
		clients.Wait()
		if most := d.mostOpen.Load(); most > c.streams+16 {
			t.Errorf("%d streams were open at once", most)
		}
	})
}
