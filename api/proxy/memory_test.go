package proxy_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/meta"
)

func TestFetchesReserveMemory(t *testing.T) {
	run(t, func(w *testCluster) {
		index := func(padding int) []byte {
			return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[]%*s}`, meta.MediaTypeIndex, padding, "")
		}
		// Both responses are within the allowance, so only their fetches need the pools.
		w.up.AddManifest("app", "large", meta.MediaTypeIndex, index(100<<10))
		for i := range 1000 {
			w.up.AddManifest("app", fmt.Sprintf("%0100d", i), meta.MediaTypeIndex, index(0))
		}
		for path, pool := range map[string]*budget.Pool{"manifests/large": w.memory.LargeManifests, "tags/list?n=1": w.memory.Listings} {
			others := pool.Reserve()
			others.Resize(1 << 30)
			w.nodes[0].want(http.StatusTooManyRequests, http.MethodGet, "hub/app/"+path)
			w.nodes[0].get(fmt.Sprintf("hub/app/manifests/%0100d", 0))
			others.Release()
			time.Sleep(time.Minute) // errors are cached
			w.nodes[0].get("hub/app/" + path)
		}
		time.Sleep(time.Minute)
		for _, s := range w.memory.Stats() {
			w.equal("reserved bytes of "+s.Pool, s.Reserved, int64(0))
		}
	}, func(w *testCluster) { w.memory = budget.New(5 << 20) })
}

func TestSlowUpstreamCannotKeepMemory(t *testing.T) {
	for _, path := range []string{"app/tags/list", "paged/tags/list", fmt.Sprintf("app/manifests/sha256:%064d", 0)} {
		run(t, func(w *testCluster) {
			w.up.Fail(http.MethodGet, path, 0, func(out http.ResponseWriter, r *http.Request, _ http.Handler) {
				if !r.URL.Query().Has("last") {
					out.Header().Set("Link", `</v2/`+path+`?last=a>; rel="next"`)
					fmt.Fprintf(out, `{"tags":["a"]%999999s}`, "")
					if path == "paged/tags/list" {
						return
					}
				}
				<-r.Context().Done()
			})
			var request sync.WaitGroup
			defer request.Wait()
			request.Go(func() { w.nodes[0].want(http.StatusTooManyRequests, http.MethodGet, "hub/"+path) })
			time.Sleep(time.Second)
			for _, pool := range []*budget.Pool{w.memory.Listings, w.memory.LargeManifests} {
				other := pool.Reserve()
				w.must(other.Grow(w.Context(), 1<<20))
			}
		}, func(w *testCluster) { w.memory = budget.New(5 << 20) })
	}
}
