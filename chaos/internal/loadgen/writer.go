package loadgen

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Ack is one acknowledged write.
type Ack struct {
	tag, digest string
	at          time.Time
	Took        time.Duration // from the first attempt to the response
}

// Writer pushes manifests under new tags, retries each until it succeeds, and records the acknowledgments.
type Writer struct {
	ID     int
	Repo   string
	Config harness.Descriptor
	Client *harness.Client
	Acks   []Ack // read only after Run has returned
	Failed int
	count  atomic.Int64
}

// Run writes until ctx is done.
func (w *Writer) Run(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		tag := fmt.Sprintf("w%02d-%06d", w.ID, i)
		body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/write", Config: &w.Config,
			Annotations: map[string]string{"write": tag}}.Encode()
		began := time.Now()
		for ctx.Err() == nil {
			attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
			err := w.Client.PutManifest(attempt, w.Repo, tag, harness.MediaManifest, body)
			cancel()
			if err == nil {
				now := time.Now()
				w.Acks = append(w.Acks, Ack{tag, harness.DigestOf(body), now, now.Sub(began)})
				w.count.Add(1)
				break
			}
			w.Failed++
			select {
			case <-ctx.Done():
			case <-time.After(20 * time.Millisecond):
			}
		}
		harness.Sleep(ctx, harness.FullOrBrief(0, 100*time.Millisecond))
	}
	w.Client.HTTP.CloseIdleConnections()
}

// WaitForProgress waits until every writer has had ten more writes acknowledged.
func WaitForProgress(t *testing.T, writers []*Writer) {
	t.Helper()
	before := make([]int64, len(writers))
	for i, w := range writers {
		before[i] = w.count.Load()
	}
	harness.Eventually(t, time.Minute, "every writer to go on", func() error {
		for i, w := range writers {
			if w.count.Load() < before[i]+10 {
				return fmt.Errorf("writer %d had %d writes acknowledged since", i, w.count.Load()-before[i])
			}
		}
		return nil
	})
}

// AckTimes returns the sorted times of all acknowledgments. The writers must have stopped.
func AckTimes(writers []*Writer) (acks []time.Time) {
	for _, w := range writers {
		for _, a := range w.Acks {
			acks = append(acks, a.at)
		}
	}
	slices.SortFunc(acks, time.Time.Compare)
	return acks
}

// GapsAfter returns, for each kill, the longest time without an acknowledged write before the next kill or the end.
func GapsAfter(acks, killed []time.Time, end time.Time) []time.Duration {
	gaps := make([]time.Duration, len(killed))
	for i, from := range killed {
		until := end
		if i+1 < len(killed) {
			until = killed[i+1]
		}
		last := from
		for _, at := range acks {
			if at.Before(from) {
				continue
			}
			if at.After(until) {
				break
			}
			gaps[i] = max(gaps[i], at.Sub(last))
			last = at
		}
		gaps[i] = max(gaps[i], until.Sub(last))
	}
	return gaps
}

// VerifyTags checks that every acknowledged tag still resolves to its digest. It spreads the writers over the nodes.
func VerifyTags(t *testing.T, d *harness.Cluster, repo string, writers []*Writer) {
	t.Helper()
	var lost atomic.Int64
	var group sync.WaitGroup
	for i, w := range writers {
		client := harness.NewClient(d.Nodes[i%len(d.Nodes)].URL())
		group.Go(func() {
			for _, a := range w.Acks {
				ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
				digest, err := client.ResolveRetrying(ctx, repo, a.tag)
				cancel()
				if err == nil && digest == a.digest {
					continue
				}
				if lost.Add(1) <= 10 {
					t.Errorf("tag %s was acknowledged as %s at %s; now %q, %v",
						a.tag, a.digest, a.at.Format("15:04:05.000"), digest, err)
				}
			}
			client.HTTP.CloseIdleConnections()
		})
	}
	group.Wait()
	t.Logf("%d acknowledged writes lost", lost.Load())
}
