package agent

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

const roomy = 1 << 30

func (f *fixture) checkCopies(want int64) {
	f.t.Helper()
	f.await("the node's count", func() bool { return f.sent.Load() >= want*f.layer.Size })
	if got := f.sent.Load(); got != want*f.layer.Size {
		f.t.Errorf("the node sent %.2f copies, want %d", float64(got)/float64(f.layer.Size), want)
	}
}

func TestLayersOfAnySizeAreSharedAndCached(t *testing.T) {
	for _, size := range []int{1, 32 << 10, 32<<10 + 1, 1<<20 + 77} {
		f := newFixture(t, size)
		close(f.secondHalf)
		hosts := []*host{f.startHost(roomy), f.startHost(roomy), f.startHost(roomy)}
		f.pull(hosts...)()
		f.pull(hosts...)()
		f.checkCopies(1)
		f.await("the count of cached bytes", func() bool { return hosts[0].Status().FromCache == int64(size) })
	}
}

func TestChunksAreRelayedWhileTheLayerArrives(t *testing.T) {
	f := newFixture(t, 2<<20)
	var hosts []*host
	for range 8 {
		hosts = append(hosts, f.startHost(roomy))
	}
	wait := f.pull(hosts...)
	for _, h := range hosts {
		f.awaitBytes(h, f.layer.Size/2)
	}
	close(f.secondHalf)
	wait()
	f.checkCopies(1)
}

func TestALateHostCatchesUpFromAPeersCache(t *testing.T) {
	f := newFixture(t, 2*windowBytes+8<<20)
	first, second, third := f.startHost(roomy), f.startHost(roomy), f.startHost(roomy)
	waitFirst := f.pull(first)
	f.awaitBytes(first, f.layer.Size/2)
	waitSecond := f.pull(second)
	f.awaitBytes(second, f.layer.Size/2)
	close(f.secondHalf)
	waitFirst()
	waitSecond()
	f.awaitIdle(first, second)
	f.pull(third)()
	f.checkCopies(1)
}

func TestALayerLargerThanTheCacheAndTheWindowIsRelayed(t *testing.T) {
	f := newFixture(t, windowBytes+8<<20)
	close(f.secondHalf)
	hosts := []*host{f.startHost(1 << 20), f.startHost(1 << 20), f.startHost(0)}
	f.pull(hosts...)()
	f.checkCopies(1)
	if err := hosts[0].Preheat(t.Context(), f.ticket(hosts[0]), func(int64) {}); !errors.Is(err, ErrNotCached) {
		t.Errorf("Preheat: got %v", err)
	}
}

func TestADownloadResumesAfterItsParentStops(t *testing.T) {
	for _, trackerDown := range []bool{false, true} {
		f := newFixture(t, 2<<20)
		parent, child := f.startHost(roomy), f.startHost(roomy)
		go parent.get(f.ticket(parent))
		f.awaitBytes(parent, f.layer.Size/2)
		wait := f.pull(child)
		f.awaitBytes(child, f.layer.Size/2)
		f.trackerDown.Store(trackerDown)
		parent.stop()
		close(f.secondHalf)
		wait()
		f.awaitIdle(child)
		if s := child.Status(); s.FromPeers != f.layer.Size/2 || s.FromRegistry != f.layer.Size/2 || s.PeerFailures != 2 {
			t.Errorf("tracker down: %v: got %+v, want half from each", trackerDown, s.Stats)
		}
	}
}

func TestADownloadLeavesAParentThatHangs(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 2<<20)
	parent, child := f.startHost(roomy), f.startHost(roomy)
	waitParent := f.pull(parent)
	f.awaitBytes(parent, f.layer.Size/2)
	parent.mu.Lock() // blocks all its handlers
	wait := f.pull(child)
	close(f.secondHalf)
	wait()
	parent.mu.Unlock()
	waitParent()
	if s := child.Status(); s.PeerFailures == 0 {
		t.Errorf("got %+v", s.Stats)
	}
}

func TestWrongBytesAreRejectedAndTheirSenderIsAvoided(t *testing.T) {
	f := newFixture(t, 2<<20)
	liar, child, later := f.startHost(roomy), f.startHost(roomy), f.startHost(roomy)
	go liar.get(f.ticket(liar))
	f.awaitBytes(liar, f.layer.Size/2)
	var w *window
	liar.locked(func() { w = liar.transfers[f.layer].window })
	w.update(func() { w.frames[7] = bytes.Clone(w.frames[7]); w.frames[7].Data()[0] ^= 1 })
	waitChild := f.pull(child)
	f.awaitBytes(child, f.layer.Size/2)
	waitLater := f.pull(later)
	f.awaitBytes(later, f.layer.Size/2)
	close(f.secondHalf)
	waitChild()
	waitLater()
	if a, b := child.Status().CorruptChunks, later.Status().CorruptChunks; a != 1 || b != 0 {
		t.Errorf("the first host got %d corrupt chunks and the second %d, want 1 and 0", a, b)
	}
}

func TestACorruptStoreNeverGivesACompleteResponse(t *testing.T) {
	for _, cacheSize := range []int64{roomy, 0} {
		f := newFixture(t, 1<<20)
		close(f.secondHalf)
		f.content[5] ^= 1
		h := f.startHost(cacheSize)
		if status, body, err := h.get(f.ticket(h)); err == nil && status == http.StatusOK {
			t.Errorf("cache of %d bytes: got a complete response of %d bytes", cacheSize, len(body))
		}
	}
}

func TestNewLayersReplacePopularOnes(t *testing.T) {
	f := newFixture(t, 1<<20)
	close(f.secondHalf)
	h := f.startHost(5 << 19)
	for range 4 {
		f.content[0]++
		f.layer.Digest = fmt.Sprintf("sha256:%x", sha256.Sum256(f.content))
		if err := h.Preheat(t.Context(), f.ticket(h), func(int64) {}); err != nil {
			t.Fatal(err)
		}
		f.awaitIdle(h)
		for range 3 {
			f.pull(h)()
		}
	}
	f.checkCopies(4)
}

func TestNoByteIsSentWithoutAValidGrant(t *testing.T) {
	f := newFixture(t, 1<<20)
	close(f.secondHalf)
	holder, other := f.startHost(roomy), f.startHost(roomy)
	f.pull(holder)()
	foreign := grant.NewSigner(func() [][]byte { return [][]byte{[]byte("another cluster")} })
	sign := func(s *grant.Signer, kind grant.Kind, h *host, age time.Duration) string {
		token, _ := s.Sign(kind, &agentv1.Grant{Agent: &agentv1.Agent{Id: h.ID()}, Digest: f.layer.Digest, Size: f.layer.Size, Issued: time.Now().Add(-age).Unix()})
		return token
	}
	peer := &http.Client{Transport: &http.Transport{TLSClientConfig: other.clientTLS(holder.ID()), DisableKeepAlives: true}}
	stripe := grant.StripePath + "?first=0"
	node := &http.Client{Transport: roundTripper{other.Client().Do}}
	for name, c := range map[string]struct {
		kind, wrongKind grant.Kind
		user, wrongUser *host
		get             func(token string) (int, []byte, error)
	}{
		"runtime": {grant.Ticket, grant.Pass, holder, other, holder.get},
		"peer": {grant.Pass, grant.Ticket, other, holder, func(token string) (int, []byte, error) {
			return get(peer, "https://"+holder.cfg.Address+stripe, token)
		}},
		"node": {grant.Ticket, grant.Credential, other, holder, func(token string) (int, []byte, error) { return get(node, f.url+stripe, token) }},
	} {
		valid := sign(f.signer, c.kind, c.user, 0)
		if status, body, err := c.get(valid); status != http.StatusOK || !bytes.Contains(body, f.content[:64]) {
			t.Errorf("%s, with a valid grant: got status %d: %v", name, status, err)
		}
		for problem, token := range map[string]string{
			"missing": "", "altered": valid[:100] + valid[101:], "expired": sign(f.signer, c.kind, c.user, 7*time.Hour),
			"of another cluster": sign(foreign, c.kind, c.user, 0), "of another agent": sign(f.signer, c.kind, c.wrongUser, 0),
			"of another kind": sign(f.signer, c.wrongKind, c.user, 0),
		} {
			if status, body, err := c.get(token); status != http.StatusForbidden || bytes.Contains(body, f.content[:8]) {
				t.Errorf("%s, with a grant that is %s: got status %d: %v", name, problem, status, err)
			}
		}
	}
	if status, _, _ := get(http.DefaultClient, f.url+stripe, f.ticket(other)); status != http.StatusUnauthorized {
		t.Errorf("the node, without a credential: got status %d", status)
	}
	wrongPeer := &http.Client{Transport: &http.Transport{TLSClientConfig: other.clientTLS(other.ID())}}
	if _, _, err := get(wrongPeer, "https://"+holder.cfg.Address+stripe, ""); err == nil {
		t.Error("a peer with an unexpected key was accepted")
	}
}

// roundTripper moves the bearer token to the ticket header before it calls do.
type roundTripper struct {
	do func(*http.Request) (*http.Response, error)
}

func (r roundTripper) RoundTrip(req *http.Request) (*http.Response, error) {
	req.Header.Set(grant.TicketHeader, req.Header.Get("Authorization")[len("Bearer "):])
	return r.do(req)
}
