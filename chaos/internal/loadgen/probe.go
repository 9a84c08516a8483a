package loadgen

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// ProbeRepo is the repository that a Probe pushes to.
const ProbeRepo = "bench/million"

// SignedRepo is the repository that Probe.Pull reads. It sorts before ProbeRepo, so that signature verification reaches it
// first.
const SignedRepo = "all/signed"

// NumberedManifest returns a manifest of about 500 bytes that is unique to i.
func NumberedManifest(i int) []byte {
	return harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/million", Config: new(harness.Describe(harness.MediaEmpty, []byte("{}"))),
		Annotations: map[string]string{"number": fmt.Sprint(i), "padding": strings.Repeat("x", 150)}}.Encode()
}

// Probe sends requests at a moderate rate and records every latency.
type Probe struct {
	mu   sync.Mutex // guards the fields below
	Done []Ack
	Err  error
}

// run pushes manifests with eight writers until ctx is done.
func (p *Probe) run(ctx context.Context, addr string, name string) {
	const probers = 8
	var group sync.WaitGroup
	for c := range probers {
		group.Go(func() {
			r := harness.NewClient("http://" + addr)
			defer r.HTTP.CloseIdleConnections()
			for i := 0; ctx.Err() == nil; i++ {
				tag := fmt.Sprintf("%s-%d-%d", name, c, i)
				body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/probe", Config: new(harness.Describe(harness.MediaEmpty, []byte("{}"))),
					Annotations: map[string]string{"tag": tag}}.Encode()
				began := time.Now()
				err := r.PutManifest(context.WithoutCancel(ctx), ProbeRepo, tag, harness.MediaManifest, body)
				p.mu.Lock()
				p.Err = errors.Join(p.Err, err)
				p.Done = append(p.Done, Ack{tag: tag, at: time.Now(), Took: time.Since(began)})
				p.mu.Unlock()
				harness.Sleep(ctx, 20*time.Millisecond)
			}
		})
	}
	group.Wait()
}

// Pull reads manifests of SignedRepo until ctx is done. Every second read is of the tag prod-0.
func (p *Probe) Pull(ctx context.Context, n *harness.Node, client, images int) {
	r := harness.NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	for i := client; ctx.Err() == nil; i += 7 {
		began := time.Now()
		_, err := r.Expect(context.WithoutCancel(ctx), http.StatusOK, http.MethodGet, fmt.Sprint("/v2/"+SignedRepo+"/manifests/prod-", i%2*(i%images)),
			http.Header{"Accept": {harness.MediaManifest}}, nil)
		p.mu.Lock()
		if p.Done = append(p.Done, Ack{at: time.Now(), Took: time.Since(began)}); err != nil {
			p.Err = err
		}
		p.mu.Unlock()
		harness.Sleep(ctx, 10*time.Millisecond)
	}
}

// Merge adds the results of another probe.
func (p *Probe) Merge(other *Probe) {
	p.Done, p.Err = append(p.Done, other.Done...), errors.Join(p.Err, other.Err)
}

// LatenciesDuring returns the latencies of the requests that overlap the interval.
func (p *Probe) LatenciesDuring(from, until time.Time) (took []time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.Done {
		if a.at.After(from) && a.at.Add(-a.Took).Before(until) {
			took = append(took, a.Took)
		}
	}
	return took
}

func (p *Probe) String() string {
	took := p.LatenciesDuring(time.Time{}, time.Now())
	return fmt.Sprintf("%d writes, p50 %v, p99 %v, longest %v", len(took), harness.Percentile(took, 50), harness.Percentile(took, 99), harness.Percentile(took, 100))
}

// WithProbe runs a Probe against the leader for the duration of a function, and returns it.
func WithProbe(t *testing.T, leader *harness.Node, name string, description func(p *Probe)) *Probe {
	t.Helper()
	p := &Probe{}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var group sync.WaitGroup
	group.Go(func() { p.run(ctx, leader.Addr, name) })
	description(p)
	stop()
	group.Wait()
	if p.Err != nil {
		t.Errorf("writes while %s: %.500v", name, p.Err)
	}
	return p
}
