package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestWritesPauseForMillisecondsWhenLeadershipIsHandedOver verifies that leadership transfers fail no write of clients
// that never retry. It logs the pause that the clients see, with and without a transfer.
func TestWritesPauseForMillisecondsWhenLeadershipIsHandedOver(t *testing.T) {
	transfers := 5
	if harness.Long {
		transfers = 40
	}
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{})
	const repo = "chaos/transfer"
	config := []byte("{}")
	if err := harness.NewClient(d.URL()).PushBlob(t.Context(), repo, config); err != nil {
		t.Fatal(err)
	}
	working, stop := context.WithCancel(t.Context())
	defer stop()
	var group sync.WaitGroup
	acks := &ackTimes{}
	for n := range rollingClients {
		c := &caller{addr: d.BalancerAddr, keep: true}
		group.Go(func() {
			defer c.close()
			for i := 0; working.Err() == nil; i++ {
				tag := fmt.Sprintf("t%02d-%05d", n, i)
				body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/transfer", Config: new(harness.Describe(harness.MediaEmpty, config)),
					Annotations: map[string]string{"tag": tag}}.Encode()
				began := time.Now()
				if _, err := c.want(t.Context(), http.StatusCreated, http.MethodPut, "/v2/"+repo+"/manifests/"+tag,
					http.Header{"Content-Type": {harness.MediaManifest}}, body); err != nil {
					if harness.Stalls.ExcusesError(t, began, err) {
						harness.Sleep(context.Background(), 30*time.Millisecond) // leave CPU time for the election
						continue
					}
					t.Errorf("writer %d: %v", n, err)
				}
				acks.add()
				harness.Sleep(working, harness.FullOrBrief(0, 20*time.Millisecond))
			}
		})
	}
	const window = 300 * time.Millisecond
	var gaps, without []time.Duration
	for range transfers {
		var leader *harness.Node
		var began time.Time
		for tries := 1; ; tries++ {
			leader, began = d.Leader(20*time.Second), time.Now()
			out, err := leader.CLI("cluster", "transfer")
			if err == nil {
				break
			}
			if tries == harness.TransferTries {
				t.Fatalf("transfer: %v\n%s", err, out)
			}
		}
		var at time.Time
		harness.Eventually(t, 10*time.Second, leader.Name+" to report that it lost leadership", func() error {
			if at = lastLedAt(leader); at.Before(began) {
				return fmt.Errorf("it led until %v", at)
			}
			return nil
		})
		harness.Sleep(working, window) // collect writes after the transfer
		gaps = append(gaps, acks.gap(at.Add(-window/2), at.Add(window/2)))
		without = append(without, acks.gap(at.Add(-3*window/2), at.Add(-window/2)))
	}
	stop()
	group.Wait()
	t.Logf("longest time without an acknowledged write around %d transfers: p50 %v, p90 %v, max %v; in as long a time before them: p50 %v, p90 %v, max %v",
		transfers, harness.Percentile(gaps, 50), harness.Percentile(gaps, 90), harness.Percentile(gaps, 100),
		harness.Percentile(without, 50), harness.Percentile(without, 90), harness.Percentile(without, 100))
	// An election takes about a second, but so can any request on a busy machine, so also compare with the baseline.
	if half, usual := harness.Percentile(gaps, 50), harness.Percentile(without, 50); half > max(500*time.Millisecond, 4*usual) {
		t.Errorf("half of the transfers paused writes for %v or longer (normally %v), which indicates elections", half, usual)
	}
	d.WaitConverged()
}

// ackTimes records when clients received acknowledgments of writes.
type ackTimes struct {
	mu  sync.Mutex // guards all
	all []time.Time
}

func (a *ackTimes) add() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = append(a.all, time.Now())
}

// gap returns the longest interval between consecutive acknowledgments that overlaps the period between from and to.
func (a *ackTimes) gap(from, to time.Time) (longest time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := 1; i < len(a.all); i++ {
		if a.all[i].After(from) && a.all[i-1].Before(to) {
			longest = max(longest, a.all[i].Sub(a.all[i-1]))
		}
	}
	return longest
}

// lastLedAt returns when the node last logged the loss of leadership, or the zero time if it never did.
func lastLedAt(n *harness.Node) (last time.Time) {
	n.T.Helper()
	log, err := os.ReadFile(n.Proc.Log.Name())
	if err != nil {
		n.T.Fatal(err)
	}
	for line := range strings.Lines(string(log)) {
		var entry struct {
			Time time.Time `json:"time"`
			Msg  string    `json:"msg"`
		}
		if json.Unmarshal([]byte(line), &entry) == nil && entry.Msg == "this node is no longer the leader" {
			last = entry.Time
		}
	}
	return last
}
