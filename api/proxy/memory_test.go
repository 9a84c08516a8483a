package proxy_test

import (
	"fmt"
	"net/http"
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
