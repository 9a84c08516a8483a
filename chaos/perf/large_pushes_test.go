package perf

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"hash"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var pushSize = flag.Int64("perf.pushsize", 1024, "MiB of each layer in TestMeasureHundredLargePushes")

// TestMeasureHundredLargePushes checks that no node uses more than 400 MiB while 100 layers of 1 GiB are pushed at once. All
// go to one follower, which is the worst that a balancer can do. The store is an s3Sink, which discards them.
func TestMeasureHundredLargePushes(t *testing.T) {
	if !selected(t) {
		return
	}
	const pushes, bound, repo = 100, 400 * harness.MiB, "bench/hundred"
	s := newS3Sink(t)
	d := harness.NewCluster(t, s, harness.Options{NoAccessLog: true, DrainDelay: "0s"})
	door := d.Others(d.Leader(20 * time.Second))[0]
	r := &harness.Client{BaseURL: door.URL(), HTTP: &http.Client{Transport: &http.Transport{}}}
	defer r.HTTP.CloseIdleConnections()

	// The layers differ only in their last bytes, so the clients hash the content once. The nodes still hash every layer.
	const last = 8
	size, block, common := *pushSize*harness.MiB, harness.RandomBytes("hundred", harness.MiB+1), sha256.New()
	_, err := io.CopyN(common, &endless{block: block}, size-last)
	harness.Must(t, err)
	push := func(i int) error {
		end := fmt.Appendf(nil, "%0*d", last, i)
		sum, err := common.(hash.Cloner).Clone()
		if err != nil {
			return err
		}
		sum.Write(end)
		location, err := r.OpenUpload(t.Context(), repo)
		if err != nil {
			return err
		}
		a, err := r.Do(t.Context(), http.MethodPatch, location, http.Header{"Content-Type": {"application/octet-stream"}},
			io.MultiReader(io.LimitReader(&endless{block: block}, size-last), bytes.NewReader(end)))
		if err != nil {
			return err
		}
		if a.Status != http.StatusAccepted {
			return &harness.StatusError{Request: "PATCH", Response: a}
		}
		return r.CommitUpload(t.Context(), a.Header.Get("Location"), fmt.Sprintf("sha256:%x", sum.Sum(nil)))
	}

	began := time.Now()
	var clients sync.WaitGroup
	for i := range pushes {
		clients.Go(func() {
			if err := push(i); err != nil {
				t.Errorf("push %d: %v", i, err)
			}
		})
	}
	clients.Wait()
	took := time.Since(began)

	s.mu.Lock()
	defer s.mu.Unlock()
	t.Logf("%d pushes of %d MiB at once through %s, to %v: %v, %.0f MB/s; %d MiB came as parts, %d MiB as plain objects",
		pushes, *pushSize, door.Name, s, took.Round(time.Second), rate(pushes*size, took), s.discarded/harness.MiB, s.kept/harness.MiB)
	if s.discarded+s.kept < pushes*size {
		t.Errorf("the store received %d of %d bytes", s.discarded+s.kept, pushes*size)
	}
	for _, n := range d.Nodes {
		peak := n.Proc.PeakMemory()
		t.Logf("%s: peak resident memory %d MiB", n.Name, peak/harness.MiB)
		if peak > bound {
			t.Errorf("%s used more than %d MiB", n.Name, bound/harness.MiB)
		}
	}
}

// endless is a reader that repeats a block forever.
type endless struct {
	block []byte
	at    int
}

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, e.block[e.at:])
	e.at = (e.at + n) % len(e.block)
	return n, nil
}
