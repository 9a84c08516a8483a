package loadgen

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TagLoad writes and reads tags through the load balancer, and records acknowledged writes and wrong reads.
type TagLoad struct {
	t       testing.TB
	addr    string
	connect func(addr string, keepAlive bool) *harness.Client
	config  harness.Descriptor
	cancel  context.CancelFunc
	clients sync.WaitGroup

	mu         sync.Mutex // guards the fields below
	acks       []Ack
	wrongReads []string
}

const tagLoadRepo = "chaos/ledger"

// StartTagLoad starts four writers, and two readers of the acknowledged tags.
func StartTagLoad(t testing.TB, d *harness.Cluster) *TagLoad {
	t.Helper()
	return StartTagLoadWith(t, d, func(addr string, keepAlive bool) *harness.Client {
		client := harness.NewClient("http://" + addr)
		client.HTTP.Transport = &http.Transport{DisableKeepAlives: !keepAlive}
		return client
	})
}

// StartTagLoadWith is StartTagLoad with a function that creates the clients, for a cluster with TLS or logins.
func StartTagLoadWith(t testing.TB, d *harness.Cluster, connect func(addr string, keepAlive bool) *harness.Client) *TagLoad {
	t.Helper()
	l := &TagLoad{t: t, addr: d.BalancerAddr, connect: connect, config: harness.Describe(harness.MediaEmpty, []byte("{}"))}
	if err := connect(l.addr, false).PushBlob(t.Context(), tagLoadRepo, []byte("{}")); err != nil {
		t.Fatal(err)
	}
	working, end := context.WithCancel(context.Background())
	l.cancel = end
	for i := range 4 {
		l.clients.Go(func() { l.write(working, i) })
	}
	for range 2 {
		l.clients.Go(func() { l.read(working) })
	}
	t.Cleanup(l.Stop)
	return l
}

// Stop stops all clients and waits for them.
func (l *TagLoad) Stop() {
	l.cancel()
	l.clients.Wait()
}

// write pushes manifests under new tags, with a new connection for each request.
func (l *TagLoad) write(ctx context.Context, id int) {
	r := l.connect(l.addr, false)
	r.HTTP.Timeout = 5 * time.Second
	for i := 0; ctx.Err() == nil; i++ {
		tag := fmt.Sprintf("w%d-%06d", id, i)
		body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/ledger", Config: &l.config,
			Annotations: map[string]string{"tag": tag}}.Encode()
		if r.PutManifest(ctx, tagLoadRepo, tag, harness.MediaManifest, body) == nil {
			l.mu.Lock()
			l.acks = append(l.acks, Ack{tag: tag, digest: harness.DigestOf(body), at: time.Now()})
			l.mu.Unlock()
		}
		harness.Sleep(ctx, harness.FullOrBrief(10*time.Millisecond, 50*time.Millisecond))
	}
}

// read resolves acknowledged tags; half of the reads go to the newest. A response must be the acknowledged digest or a
// temporary error. A 404 is a violation.
func (l *TagLoad) read(ctx context.Context) {
	r := l.connect(l.addr, false)
	r.HTTP.Timeout = 5 * time.Second
	for ; ctx.Err() == nil; harness.Sleep(ctx, harness.FullOrBrief(5*time.Millisecond, 25*time.Millisecond)) {
		l.mu.Lock()
		if len(l.acks) == 0 {
			l.mu.Unlock()
			continue
		}
		w := l.acks[len(l.acks)-1]
		if rand.IntN(2) == 0 {
			w = l.acks[rand.IntN(len(l.acks))]
		}
		l.mu.Unlock()
		a, err := r.Do(ctx, http.MethodHead, "/v2/"+tagLoadRepo+"/manifests/"+w.tag, http.Header{"Accept": {harness.MediaManifest}}, nil)
		if err != nil || a.Status >= 500 || a.Status == http.StatusTooManyRequests {
			continue
		}
		if got := a.Header.Get("Docker-Content-Digest"); a.Status != http.StatusOK || got != w.digest {
			l.mu.Lock()
			l.wrongReads = append(l.wrongReads, fmt.Sprintf("at %s tag %s, acknowledged at %s as %s, got %d %q", time.Now().Format("15:04:05.000"),
				w.tag, w.at.Format("15:04:05.000"), w.digest, a.Status, got))
			l.mu.Unlock()
		}
	}
}

// WaitForProgress waits until 20 more writes are acknowledged.
func (l *TagLoad) WaitForProgress(within time.Duration) error {
	l.mu.Lock()
	from := len(l.acks)
	l.mu.Unlock()
	for end := time.Now().Add(within); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		l.mu.Lock()
		now := len(l.acks)
		l.mu.Unlock()
		if now >= from+20 {
			return nil
		}
	}
	return fmt.Errorf("no 20 writes were acknowledged within %v", within)
}

// LongestGap returns the longest time without an acknowledged write since a moment.
func (l *TagLoad) LongestGap(since time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	var acks []time.Time
	for _, w := range l.acks {
		acks = append(acks, w.at)
	}
	slices.SortFunc(acks, time.Time.Compare)
	return GapsAfter(acks, []time.Time{since}, time.Now())[0]
}

// Verify reports wrong reads and checks every acknowledged tag on one of the nodes. The clients must have stopped.
func (l *TagLoad) Verify(d *harness.Cluster) {
	l.t.Helper()
	for _, wrongRead := range l.wrongReads[:min(10, len(l.wrongReads))] {
		l.t.Error(wrongRead)
	}
	lost, clients := 0, map[*harness.Node]*harness.Client{}
	for _, n := range d.Nodes {
		clients[n] = l.connect(n.Addr, true)
		defer clients[n].HTTP.CloseIdleConnections()
	}
	for i, w := range l.acks {
		n := d.Nodes[i%len(d.Nodes)]
		digest, err := clients[n].ResolveRetrying(context.Background(), tagLoadRepo, w.tag)
		if err == nil && digest == w.digest {
			continue
		}
		if lost++; lost <= 10 {
			l.t.Errorf("tag %s was acknowledged as %s at %s; now %s returns %q, %v",
				w.tag, w.digest, w.at.Format("15:04:05.000"), n.Name, digest, err)
		}
	}
	l.t.Logf("%d acknowledged writes, %d lost", len(l.acks), lost)
	if len(l.acks) == 0 {
		l.t.Error("nothing was written, so the test proves nothing")
	}
}
