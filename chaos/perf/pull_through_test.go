package perf

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

var peerZotSync = harness.PeerProgram("PEER_ZOTSYNC")

// The simulated link to the upstream: the delay of each response, and the total bandwidth in bytes per second.
const farDelay, farRate = 20 * time.Millisecond, 125_000_000

// upstreamLink enforces the link's bandwidth.
type upstreamLink struct {
	mu sync.Mutex
	// free is when all data sent so far will have been transmitted.
	free time.Time
}

type throttledBody struct {
	io.ReadCloser
	line *upstreamLink
}

func (b throttledBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.line.mu.Lock()
	if since := time.Now().Add(-5 * time.Millisecond); b.line.free.Before(since) { // compensate for oversleeping
		b.line.free = since
	}
	b.line.free = b.line.free.Add(time.Duration(n) * time.Second / farRate)
	wait := time.Until(b.line.free)
	b.line.mu.Unlock()
	time.Sleep(wait)
	return n, err
}

func farAway(t *testing.T, addr string) (url string) {
	line := &upstreamLink{}
	server := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", addr }, FlushInterval: -1,
		ModifyResponse: func(res *http.Response) error {
			time.Sleep(farDelay)
			res.Body = throttledBody{res.Body, line}
			return nil
		},
	})
	t.Cleanup(server.Close)
	return server.URL
}

// peerAsProxy runs a peer with directory storage and an edited configuration, and returns its URL.
func peerAsProxy(t *testing.T, program string, configure func(bench.Peer) ([]string, error), edit *strings.Replacer) []string {
	peer := bench.Peer{Addr: harness.FreeAddr(t), Dir: harness.LogDir(t), Root: t.TempDir()}
	args, err := configure(peer)
	harness.Must(t, err)
	config, err := os.ReadFile(args[len(args)-1])
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(args[len(args)-1], []byte(edit.Replace(string(config))), 0o600))
	harness.StartProcess(t, peer.Dir, "proxy", bench.Environment(), program, args...)
	harness.Eventually(t, time.Minute, program+" to respond", func() error {
		return harness.NewClient("http://"+peer.Addr).Check(t.Context(), http.StatusOK, http.MethodGet, "/v2/")
	})
	return []string{"http://" + peer.Addr}
}

// coldPull pulls one platform of v1 with all layers in parallel, as containerd does. It returns the time at which the
// first layer byte arrived.
func coldPull(t *testing.T, base, repository string, platform harness.Descriptor) (first time.Time) {
	accept := http.Header{"Accept": {harness.MediaIndex, harness.MediaManifest}}
	var last harness.Response
	a, err := harness.NewClient(base).Expect(t.Context(), http.StatusOK, http.MethodHead, "/v2/"+repository+"/manifests/v1", accept, nil)
	for _, digest := range []string{a.Header.Get("Docker-Content-Digest"), platform.Digest} {
		if err == nil {
			last, err = harness.NewClient(base).Expect(t.Context(), http.StatusOK, http.MethodGet, "/v2/"+repository+"/manifests/"+digest, accept, nil)
		}
	}
	var image harness.Manifest
	if err != nil || json.Unmarshal(last.Body, &image) != nil || harness.DigestOf(last.Body) != platform.Digest {
		t.Errorf("the manifests of %s: %v", base, err)
		return first
	}
	var pulls sync.WaitGroup
	var once sync.Once
	for i, blob := range append(image.Layers, *image.Config) {
		pulls.Go(func() {
			res, err := http.Get(base + "/v2/" + repository + "/blobs/" + blob.Digest)
			if err != nil {
				t.Error(err)
				return
			}
			defer res.Body.Close()
			n, _ := io.CopyN(io.Discard, res.Body, 1)
			if i < len(image.Layers) {
				once.Do(func() { first = time.Now() })
			}
			if rest, err := io.Copy(io.Discard, res.Body); err != nil || n+rest != blob.Size {
				t.Errorf("%s of %s: %s with %d of %d bytes: %v", blob.Digest, base, res.Status, n+rest, blob.Size, err)
			}
		})
	}
	pulls.Wait()
	return first
}

// TestMeasurePullThroughCache compares cold pulls through three nodes, distribution's proxy and zot's on-demand sync, all
// with directory storage. Clients pull one of an image's two platforms.
func TestMeasurePullThroughCache(t *testing.T) {
	if !selected(t) {
		return
	}
	const layers, size, rounds = 3, 16 << 20, 3
	up := peerregistry.Start(t, peerregistry.Distribution2, peerregistry.Options{})
	far := farAway(t, up.Addr)
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoAccessLog: true, NoBalancer: true, DrainDelay: "0s", ExtraYAML: fmt.Sprintf("proxy: {remoteurl: %q}\ncache: {minfree: 0}\n", far)})
	names, sides := []string{"Pontoon, three nodes"}, [][]string{{d.Nodes[0].URL(), d.Nodes[1].URL(), d.Nodes[2].URL()}}
	if harness.PeerDistribution == "" {
		t.Log("NOT RUN: distribution; PEER_DISTRIBUTION names the program")
	} else {
		edit := strings.NewReplacer("storage:\n", fmt.Sprintf("proxy: {remoteurl: %q}\nstorage:\n", far))
		names, sides = append(names, "distribution's proxy"), append(sides, peerAsProxy(t, harness.PeerDistribution, bench.Peer.Distribution, edit))
	}
	if peerZotSync == "" {
		t.Log("NOT RUN: zot; PEER_ZOTSYNC names the program")
	} else {
		edit := strings.NewReplacer(`"http": {`, fmt.Sprintf(`"extensions": {"sync": {"registries": [{"urls": [%q], "onDemand": true, "tlsVerify": false, "preserveDigest": true}]}},
 "http": {"compat": ["docker2s2"], `, far))
		names, sides = append(names, "zot on demand"), append(sides, peerAsProxy(t, peerZotSync, bench.Peer.Zot, edit))
	}

	table := fmt.Sprintf("%d layers of %d MiB for each of two platforms; the upstream answers after %v, with %d MB/s; medians of %d\n\n"+
		"| clients | proxy | first byte of a layer | whole image, for all | MiB from the upstream |\n|---|---|---|---|---|\n", layers, size>>20, farDelay, farRate/1_000_000, rounds)
	for _, clients := range []int{1, 12} {
		turns := make([][3][]float64, len(sides))
		for round := range rounds {
			repository := fmt.Sprintf("cold/%d-%d", clients, round)
			image, platform := clienttools.TwoPlatformImage(t, repository, layers, size)
			harness.Must(t, clienttools.NewCrane(t, up.DirectAddr).Push(t.Context(), image, repository+":v1"))
			image.Remove()
			for turn := range sides {
				side, firsts := (turn+round)%len(sides), make([]float64, clients)
				up.ResetCounts()
				began := time.Now()
				var pulls sync.WaitGroup
				for i := range clients {
					pulls.Go(func() {
						firsts[i] = coldPull(t, sides[side][(round+i)%len(sides[side])], repository, platform).Sub(began).Seconds()
					})
				}
				pulls.Wait()
				whole := time.Since(began).Seconds()
				for sent := int64(-1); sent != up.BytesSent(""); time.Sleep(time.Second) { // include background fetches
					sent = up.BytesSent("")
				}
				for i, value := range []float64{slices.Max(firsts), whole, float64(up.BytesSent("")) / (1 << 20)} {
					turns[side][i] = append(turns[side][i], value)
				}
			}
		}
		for side, name := range names {
			middle := func(i int) float64 { return slices.Sorted(slices.Values(turns[side][i]))[rounds/2] }
			table += fmt.Sprintf("| %d | %s | %.2f s | %.2f s | %.0f |\n", clients, name, middle(0), middle(1), middle(2))
		}
	}
	t.Log(table)
}
