package e2e

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// countWrites puts a proxy in front of a bucket. The function returns the number of successful writes to each key so far.
func countWrites(t *testing.T, b *harness.Bucket) func() map[string]int {
	var mu sync.Mutex
	writes := map[string]int{}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: b.Addr()})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(res *http.Response) error {
		mu.Lock()
		defer mu.Unlock()
		if res.Request.Method == http.MethodPut && res.StatusCode == http.StatusOK {
			writes[res.Request.URL.Path]++
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	b.Endpoint = server.URL
	return func() map[string]int {
		mu.Lock()
		defer mu.Unlock()
		return maps.Clone(writes)
	}
}

// OWNER-6. The first round creates the markers, and moves them to their series.
func TestPushesCollectionsAndRestartsRewriteNoKey(t *testing.T) {
	t.Parallel()
	primary, replica := harness.NewBucket(t), harness.NewBucket(t)
	stores := []func() map[string]int{countWrites(t, primary), countWrites(t, replica)}
	const settings = "gc: {unsafeshort: true, grace: 2s, delay: 1s, schedule: never}\ntrash: {keep: 0}\n" +
		"backup: {schedule: \"@every 1s\", keep: 1, keepfor: 0s}\n"
	options := harness.Options{InitialNodes: 1, NoBalancer: true, ExtraYAML: settings + harness.ReplicaYAML(replica)}
	n := harness.NewCluster(t, primary, options).Nodes[0]
	round := func(i int) {
		client, layer := harness.NewClient(n.URL()), harness.RandomBytes(fmt.Sprint(i), 1000)
		harness.Eventually(t, time.Minute, "an image to be pushed and deleted", func() error {
			digest, err := harness.PushLayers(t.Context(), client, "team/app", "v1", fmt.Sprint(i), layer)
			if err != nil {
				return err
			}
			return client.Check(t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/team/app/manifests/"+digest)
		})
		harness.Eventually(t, time.Minute, "its layer to be deleted", func() error {
			out, err := n.CLI("gc", "run", "--wait")
			if (&harness.Directory{Root: primary.Root}).Contains(t, layer) {
				return errors.New(out)
			}
			return err
		})
		n.MustCLI("storage", "status", "--wait", "50s")
		n.Proc.Kill()
	}
	round(0)
	before := []map[string]int{stores[0](), stores[1]()}
	n.Start()
	round(1)
	for i, writes := range stores {
		for key, count := range writes() {
			if earlier := before[i][key]; earlier > 0 && count > earlier {
				t.Errorf("store %d: %s was written %d times in the first round, and %d times in the second", i, key, earlier, count-earlier)
			}
		}
	}
}
