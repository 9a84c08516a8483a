package leader

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var renameImages = flag.Int("rename.images", 2000, "number of images in TestRenameUnderPullsAndCollectionSurvivesLeaderCrashes, at least 1000")

// TestRenameUnderPullsAndCollectionSurvivesLeaderCrashes renames a repository twice while clients pull by the old name
// from every node and garbage collection runs without a pause. The leader exits during the first copy and the second cleanup.
func TestRenameUnderPullsAndCollectionSurvivesLeaderCrashes(t *testing.T) {
	t.Parallel()
	const from, between, to = harness.TeamRepo, "team/renamed", harness.OtherRepo
	b := newInterrupter(t, harness.GCConfig{Grace: 10 * time.Second, Delay: time.Second, BackupYAML: []string{"  enabled: false"}}.YAML())
	grid := newImageGrid(*renameImages)
	grid.push(t, b.n, from)

	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	var pulls, unavailable, cycles atomic.Int64
	for _, n := range b.d.Nodes {
		r := harness.NewClient(n.URL())
		load.Go(func() {
			defer r.HTTP.CloseIdleConnections()
			for ; ctx.Err() == nil; harness.Sleep(ctx, 10*time.Millisecond) {
				i := rand.IntN(grid.images)
				want := harness.DigestOf(grid.manifest(i))
				got, err := r.PullImage(ctx, from, []string{fmt.Sprint("t", i), want}[rand.IntN(2)])
				rejection, responded := errors.AsType[*harness.StatusError](err)
				switch {
				case got == want:
					pulls.Add(1)
				case err == nil, responded && rejection.Status != http.StatusServiceUnavailable:
					t.Errorf("pull of image %d from %s: got %q, %v", i, n.Name, got, err)
					return
				default: // the node has exited, or there is no leader
					unavailable.Add(1)
				}
			}
		})
	}
	load.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if _, err := b.d.Nodes[i%len(b.d.Nodes)].CLI("gc", "run", "--wait"); err == nil {
				cycles.Add(1)
			}
		}
	})

	// A step handles 300 rows. The copy of an image takes 7 rows, and its cleanup 6.
	stepsPerRow := grid.images / 300
	r := harness.NewClient(b.n.URL())
	defer r.HTTP.CloseIdleConnections()
	for _, c := range []struct {
		from, to string
		steps    int
	}{{from, between, 3 * stepsPerRow}, {between, to, 10 * stepsPerRow}} {
		began := time.Now()
		leader, others := b.d.Roles()
		leader.Proc.AllowExit()
		_, err := b.ps[leader].Arm(ctx, harness.FaultRule{Point: "state.apply.after", Match: "ContinueRename", Action: "exit", Skip: c.steps})
		harness.Must(t, err)
		args := []string{"repo", "rename", c.from, c.to, "--yes", "--config", others[0].ConfigFile} // Node.CLI has a short timeout
		harness.Must(t, harness.Launch(t, true, t.TempDir(), "rename", nil, harness.Binary(t), args...).WaitExit(30*time.Minute))
		t.Logf("renamed %d images from %s to %s in %v", grid.images, c.from, c.to, time.Since(began).Round(time.Second))
		harness.Must(t, harness.WaitFaultExit(leader))
		leader.Start()
		// The node has to apply the steps that it missed, which can take as long as the rename.
		harness.Eventually(t, harness.SettleTimeout+time.Since(began), leader.Name+" to catch up", leader.Ready)
		b.d.WaitVoters()
	}
	collected := cycles.Load()
	harness.Eventually(t, 10*time.Minute, "two more cycles of garbage collection", func() error {
		if cycles.Load() < collected+2 {
			return errors.New("they have not ended")
		}
		return nil
	})
	stop()
	load.Wait()
	t.Logf("%d pulls, %d more to an unavailable node; %d cycles of garbage collection", pulls.Load(), unavailable.Load(), cycles.Load())
	if pulls.Load() == 0 {
		t.Error("no pull has succeeded")
	}

	b.n.WaitForOutput(between, "audit", "--action", "manifest.pull", "--repository", between) // nobody has pulled by that name
	for i := range grid.side {
		_, err := r.PullImage(t.Context(), to, fmt.Sprint("t", i)) // these images have all blobs
		harness.Must(t, err)
	}
	tags, err := r.Expect(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+from+"/tags/list", nil, nil)
	if n := strings.Count(string(tags.Body), ","); err != nil || n != grid.images {
		t.Errorf("the old name lists %d tags: %v", n, err)
	}
	b.n.VerifyStoreAndAudit("repository.rename")
	b.d.WaitConverged()
}

// imageGrid describes distinct images that need few uploads. Each has the base layer and its own pair of a config and a layer.
type imageGrid struct{ images, side int }

func newImageGrid(images int) imageGrid {
	return imageGrid{images, 1 + int(math.Sqrt(float64(images)))}
}

func (g imageGrid) blobs(i int) [][]byte {
	return [][]byte{fmt.Appendf(nil, `{"config":{},"n":%d}`, i%g.side), []byte("base"), fmt.Append(nil, "layer", (i+i/g.side)%g.side)}
}

func (g imageGrid) manifest(i int) []byte {
	blobs := g.blobs(i)
	layers := []harness.Descriptor{harness.Describe(harness.MediaLayer, blobs[1]), harness.Describe(harness.MediaLayer, blobs[2])}
	return harness.Manifest{MediaType: harness.MediaManifest, Config: new(harness.Describe(harness.MediaConfig, blobs[0])), Layers: layers}.Encode()
}

func (g imageGrid) push(t *testing.T, n *harness.Node, repo string) {
	r := harness.NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	pushes, ctx := errgroup.WithContext(t.Context())
	pushes.SetLimit(48)
	for i := 0; i < g.images && ctx.Err() == nil; i++ {
		if i < g.side {
			for _, blob := range g.blobs(i) {
				harness.Must(t, r.PushBlob(ctx, repo, blob))
			}
		}
		pushes.Go(func() error {
			return r.PutManifest(ctx, repo, fmt.Sprint("t", i), harness.MediaManifest, g.manifest(i))
		})
	}
	harness.Must(t, pushes.Wait())
}
