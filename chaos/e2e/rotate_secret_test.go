package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestTheClusterSecretRotatesUnderLoad follows deploy/docs/runbooks/secret.md and the advice of `pontoon cluster trust`,
// while clients push and resolve tags through the balancer without retries. No request may fail.
func TestTheClusterSecretRotatesUnderLoad(t *testing.T) {
	t.Parallel()
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{})
	const repo, clients = "chaos/rotate", 6
	config := []byte("{}")
	if err := harness.NewClient(d.URL()).PushBlob(t.Context(), repo, config); err != nil {
		t.Fatal(err)
	}
	working, stop := context.WithCancel(t.Context())
	defer stop()
	var group sync.WaitGroup
	done := make([]int, clients)
	for c := range clients {
		group.Go(func() {
			r := harness.NewClient(d.URL())
			defer r.HTTP.CloseIdleConnections()
			for i := 0; working.Err() == nil && !t.Failed(); i++ {
				tag := fmt.Sprintf("c%d-%d", c, i)
				body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/rotate", Config: new(harness.Describe(harness.MediaEmpty, config)),
					Annotations: map[string]string{"tag": tag}}.Encode()
				began := time.Now()
				if err := r.PutManifest(t.Context(), repo, tag, harness.MediaManifest, body); err != nil {
					if harness.Stalls.ExcusesError(t, began, err) {
						harness.Sleep(context.Background(), 30*time.Millisecond) // leave CPU time for the election
						continue
					}
					t.Errorf("push of %s: %v", tag, err)
				}
				if digest, err := r.Resolve(t.Context(), repo, tag); err != nil && !harness.Stalls.ExcusesError(t, began, err) || err == nil && digest != harness.DigestOf(body) {
					t.Errorf("tag %s resolves to %q, %v; pushed as %s", tag, digest, err, harness.DigestOf(body))
				}
				done[c]++
				harness.Sleep(working, 5*time.Millisecond)
			}
		})
	}
	for i, step := range d.RotationSteps("rotated-" + strings.Repeat("fedcba9876543210", 4)) {
		d.ApplyRotationStep(step, d.Nodes[i%len(d.Nodes)])
		harness.Sleep(working, time.Second) // let requests run during every step
	}
	stop()
	group.Wait()
	sum := 0
	for _, n := range done {
		sum += n
	}
	t.Logf("%d pushes and as many reads while the secret was rotated", sum)
	d.WaitConverged()
}
