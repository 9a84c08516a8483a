package cache

import (
	"context"
	"errors"
	"io"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestAClusterReadsEachColdLayerOnce(t *testing.T) {
	runCases(t, map[string]int{"three nodes": 3, "seven": 7}, func(t *testing.T, nodes int) {
		var all []*source
		for i := range 10 {
			all = append(all, newSource(byte(i), 1+i*blockSize/2))
			all[i].delay = time.Duration(i) * tick
		}
		var clients sync.WaitGroup
		for _, n := range newMesh(t, nodes, all...).nodes {
			for _, s := range append(all, all...) {
				clients.Go(func() { n.pull(s) })
			}
		}
		clients.Wait()
		for _, s := range all {
			equal(t, "reads of the source", s.opens.Load(), 1)
		}
	})
}

func TestOpenWithoutPeersFillsFromTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(1, layerSize)
		order := newMesh(t, 2, s).order(s)
		order[0].pull(s)
		in, err := order[1].OpenWithoutPeers(t.Context(), s.layer(), 0, layerSize)
		if err != nil {
			t.Fatal(err)
		}
		n, _ := io.Copy(io.Discard, in)
		in.Close()
		equal(t, "bytes", n, layerSize)
		order[1].pull(s)
		equal(t, "reads of the source", s.opens.Load(), 2)
		equal(t, "bytes from peers", order[1].Figures().FromPeers, 0)
	})
}

func TestNextPeerReplacesUnavailablePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(1, layerSize)
		s.delay = tick
		order := newMesh(t, 3, s).order(s)
		order[0].stop()
		var clients sync.WaitGroup
		for _, n := range order[1:] {
			clients.Go(func() { n.pull(s) })
		}
		clients.Wait()
		order[0].start(order[0].cfg)
		order[0].pull(s)
		equal(t, "reads of the source", s.opens.Load(), 1)
	})
}

func TestPullSurvivesPeerFaults(t *testing.T) {
	const size, piece = 3 * pieceBlocks * blockSize, pieceBlocks * blockSize
	type harm struct {
		// do replaces the peer's responses from the second piece on.
		do       func(ctx context.Context, piece []byte) ([]byte, error)
		from     int64
		took     time.Duration
		backoffs uint64
	}
	runCases(t, map[string]harm{
		"dead":    {func(context.Context, []byte) ([]byte, error) { return nil, syscall.ECONNREFUSED }, piece, 0, 1},
		"refuses": {func(context.Context, []byte) ([]byte, error) { return nil, ErrNotHere }, piece, 0, 0},
		"hangs":   {func(ctx context.Context, _ []byte) ([]byte, error) { return nil, sleep(ctx, time.Hour) }, piece, callTimeout, 1},
		"trickles": {func(ctx context.Context, p []byte) ([]byte, error) {
			return p[:blockSize], sleep(ctx, slowPeerTimeout/6)
		}, piece + 6*blockSize, slowPeerTimeout, 1},
		"is slow": {func(ctx context.Context, p []byte) ([]byte, error) {
			return p[:blockSize], sleep(ctx, time.Second/2)
		}, size, 4 * time.Second, 0},
		"says nothing":  {func(context.Context, []byte) ([]byte, error) { return nil, nil }, piece, 0, 1},
		"says too much": {func(context.Context, []byte) ([]byte, error) { return make([]byte, size), nil }, piece, 0, 1},
		"lies": {func(ctx context.Context, p []byte) ([]byte, error) {
			p[0] ^= 1
			return p, sleep(ctx, tick)
		}, 0, 2 * tick, 1},
	}, func(t *testing.T, h harm) {
		s := newSource(1, size)
		m := newMesh(t, 2, s)
		order := m.order(s)
		order[0].warm(s)
		s.sent.Store(0)
		m.intercept = func(ctx context.Context, q Question, answer func() ([]byte, error)) ([]byte, error) {
			p, err := answer()
			if q.Offset == 0 || err != nil {
				return p, err
			}
			return h.do(ctx, p)
		}
		equal(t, "time of the pull", order[1].pull(s), h.took)
		equal(t, "bytes from the source", s.sent.Load(), size-h.from)
		equal(t, "peers that are left alone", order[1].Figures().PeerFailures, h.backoffs)
		equal(t, "peers that are asked", len(order[1].newPeerReader(layout{}).candidates), 1-int(h.backoffs))
		time.Sleep(corruptPeerBackoff + tick)
		equal(t, "peers that are asked later", len(order[1].newPeerReader(layout{}).candidates), 1)
	})
}

func TestFillsOnSlowLinkKeepTheirPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all []*source
		for i := range 16 {
			all = append(all, newSource(byte(i), 8*blockSize))
			all[i].delay = time.Second / 2 // 4 MiB/s in total
		}
		var clients sync.WaitGroup
		for _, n := range newMesh(t, 2, all...).nodes {
			for _, s := range all {
				clients.Go(func() { n.pull(s) })
			}
		}
		clients.Wait()
		for _, s := range all {
			equal(t, "reads of the source", s.opens.Load(), 1)
		}
	})
}

func TestBusyPeerIsRetried(t *testing.T) {
	runCases(t, map[string]struct{ late, reads int64 }{"it comes": {maxPeerRetries, 0}, "it never does": {maxPeerRetries + 1, 1}}, func(t *testing.T, c struct{ late, reads int64 }) {
		s := newSource(1, layerSize)
		m := newMesh(t, 2, s)
		order := m.order(s)
		order[0].warm(s)
		lender, _ := order[0].cfg.Peers.Nodes()
		var asked int64
		m.intercept = func(ctx context.Context, _ Question, answer func() ([]byte, error)) ([]byte, error) {
			if asked++; asked > c.late {
				return answer()
			}
			order[1].locked(func() { order[1].received[lender]++ }) // simulates progress of another fill
			return nil, sleep(ctx, time.Hour)
		}
		equal(t, "time of the pull", order[1].pull(s), time.Duration(c.late)*callTimeout)
		equal(t, "further reads of the source", s.opens.Load()-1, c.reads)
	})
}

// TestBusyPeerIsRetriedAfterPrefetch lets the peer supply another fill only while this fill is writing its previous piece.
func TestBusyPeerIsRetriedAfterPrefetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(1, 2*pieceBlocks*blockSize)
		m := newMesh(t, 2, s)
		order := m.order(s)
		order[0].warm(s)
		lender, _ := order[0].cfg.Peers.Nodes()
		order[1].injectFault("write", 0, func() error { time.Sleep(tick); return nil })
		var asked int
		m.intercept = func(ctx context.Context, _ Question, answer func() ([]byte, error)) ([]byte, error) {
			if asked++; asked != 2 {
				return answer()
			}
			order[1].locked(func() { order[1].received[lender]++ })
			return nil, sleep(ctx, time.Hour)
		}
		order[1].warm(s)
		equal(t, "reads of the source", s.opens.Load(), 1)
	})
}

func TestHungPeerDoesNotPreventSharing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(1, layerSize)
		m := newMesh(t, 3, s)
		m.intercept = func(ctx context.Context, q Question, answer func() ([]byte, error)) ([]byte, error) {
			if !q.Fill {
				return nil, sleep(ctx, time.Hour)
			}
			return answer()
		}
		order := m.order(s)
		equal(t, "time of the pull", order[1].pull(s), copySearchTimeout)
		order[0].pull(s)
		equal(t, "reads of the source", s.opens.Load(), 1)
	})
}

func TestPeersShareOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(1, layerSize)
		m := newMesh(t, 4, s)
		m.intercept = func(ctx context.Context, _ Question, _ func() ([]byte, error)) ([]byte, error) {
			return nil, sleep(ctx, time.Hour)
		}
		n := m.order(s)[3]
		equal(t, "time of the pull", n.pull(s), callTimeout)
		equal(t, "peers that are left alone", n.Figures().PeerFailures, 1)
	})
}

func TestCorruptPeerDataFailsOnlyCurrentRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(1, 2*pieceBlocks*blockSize)
		m := newMesh(t, 2, s)
		order := m.order(s)
		order[0].warm(s)
		m.intercept = func(ctx context.Context, _ Question, answer func() ([]byte, error)) ([]byte, error) {
			p, err := answer()
			p[0] ^= 1
			return p, errors.Join(err, sleep(ctx, holdBack))
		}
		if got, err := order[1].read(s, 0, len(s.content)); !errors.Is(err, blobs.ErrCorrupt) || len(got) == len(s.content) {
			t.Errorf("got %d bytes: %v", len(got), err)
		}
		order[1].pull(s)
	})
}

func TestPeersReceiveOnlyVerifiedData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cold := newSource(1, layerSize), newSource(2, 10)
		n := newMesh(t, 1, s, cold).order(s)[0]
		n.warm(s)
		flip(t, n.files()[0], 5)
		for _, q := range []Question{
			{Digest: s.digest, Offset: -1, Fill: true}, {Digest: s.digest, Offset: layerSize, Fill: true}, {Digest: "../x", Fill: true},
			{Digest: cold.digest}, {Digest: cold.digest, Offset: 1, Fill: true}, {Digest: cold.digest, File: "x"},
			{Digest: s.digest, Fill: true, Arrival: "not lent"}, {Digest: s.digest, Fill: true},
		} {
			if piece, err := n.Answer(t.Context(), q); !errors.Is(err, ErrNotHere) {
				t.Errorf("%v: got %d bytes: %v", q, len(piece), err)
			}
		}
		equal(t, "reads of a layer that was not to be filled", cold.opens.Load(), 0)
	})
}

// TestFirstPullThroughPeerKeepsUpWithSource uses simulated time. The source, the link to the peer, the disk and the client
// each take one tick per block, so the pull is only fast if all four work at the same time.
func TestFirstPullThroughPeerKeepsUpWithSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const blocks = 120
		s := newSource(1, blocks*blockSize)
		s.delay = tick
		m := newMesh(t, 2, s)
		n := m.order(s)[1]
		m.intercept = func(ctx context.Context, _ Question, answer func() ([]byte, error)) ([]byte, error) {
			p, err := answer()
			return p, errors.Join(err, sleep(ctx, time.Duration(len(p)/blockSize)*tick))
		}
		n.injectFault("write", 0, func() error { time.Sleep(tick); return nil })
		began, in := time.Now(), n.open(s)
		for range blocks {
			if _, err := io.CopyN(io.Discard, in, blockSize); err != nil {
				t.Fatal(err)
			}
			time.Sleep(tick)
		}
		if took, direct := time.Since(began), blocks*tick; 9*took > 10*direct {
			t.Errorf("the pull took %v, and would take %v without a cache", took, direct)
		}
		equal(t, "bytes from the source", s.sent.Load(), blocks*blockSize)
	})
}
