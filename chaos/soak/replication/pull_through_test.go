package replication

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// proxyCluster is a cluster whose proxy hub/** has a real registry as its upstream.
type proxyCluster struct {
	*harness.Cluster
	up *peerregistry.Registry
}

// stalledLayer is a new layer whose download from the upstream stalls partway.
type stalledLayer struct {
	*proxyCluster
	content []byte
	digest  string
	release func()
}

const stalledLayerSize, stallOffset = 24 << 20, 4 << 20

func (c *proxyCluster) newStalledLayer(name string) *stalledLayer {
	h := &stalledLayer{proxyCluster: c, content: harness.RandomBytes(name, stalledLayerSize)}
	h.digest = harness.DigestOf(h.content)
	harness.Must(c.T, c.up.DirectClient().PushBlob(c.T.Context(), "team/app", h.content))
	_, h.release = c.up.StallAt(h.digest, stallOffset)
	c.T.Cleanup(h.release)
	return h
}

// follow starts a pull on a node and reads up to the stall. The returned function reads and verifies the rest.
func (h *stalledLayer) follow(n *harness.Node) (end func() error) {
	res, err := http.Get(n.URL() + "/v2/hub/team/app/blobs/" + h.digest)
	harness.Must(h.T, err)
	h.T.Cleanup(func() { res.Body.Close() })
	got := make([]byte, stalledLayerSize)
	_, err = io.ReadFull(res.Body, got[:stallOffset])
	harness.Must(h.T, err)
	return func() error {
		if _, err := io.ReadFull(res.Body, got[stallOffset:]); err != nil {
			return err
		}
		if !bytes.Equal(got, h.content) {
			h.T.Errorf("%s sent the wrong content", n.Name)
		}
		return nil
	}
}

func (h *stalledLayer) fetchedOnce(what string, on *harness.Node) {
	harness.WaitCached(h.T, on, "hub/team/app", h.digest)
	if sent := h.up.BytesSent(h.digest); sent != stalledLayerSize {
		h.T.Errorf("%s: the upstream sent %d bytes for a layer of size %d", what, sent, stalledLayerSize)
	}
}

// TestAProxyFetchesOnce verifies that the pull-through cache fetches each layer once and loses nothing while nodes, the
// leader and the upstream are killed.
func TestAProxyFetchesOnce(t *testing.T) {
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		c, ctx := &proxyCluster{harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackProxyConfig}), peerregistry.Start(t, kind, peerregistry.Options{})}, t.Context()
		c.Nodes[0].MustCLI("remote", "add", "up", c.up.URL())
		c.Nodes[1].MustCLI("proxy", "add", "hub", "--remote", "up", "--allow", "team/*", "--fresh", "0")
		image, _ := clienttools.TwoPlatformImage(t, "image", 2, 1<<20)
		harness.Must(t, clienttools.NewCrane(t, c.up.DirectAddr).Push(ctx, image, "team/app:v1"))
		var pulls sync.WaitGroup
		for _, n := range c.Nodes {
			for _, one := range []clienttools.Copier{clienttools.NewCrane(t, n.Addr), clienttools.NewSkopeo(t, n.Addr)} {
				pulls.Go(func() { clienttools.ExpectPull(t, one, "hub/team/app:v1", image) })
			}
		}
		pulls.Wait()
		contents, err := image.Contents()
		harness.Must(t, err)
		for digest := range contents {
			if n := c.up.Requests(http.MethodGet, "/manifests/"+digest) + c.up.Requests(http.MethodGet, "/blobs/"+digest); n != 1 {
				t.Errorf("six clients on three nodes: %s was fetched %d times", digest, n)
			}
		}

		leader := c.Leader(time.Minute)
		others, first := c.Others(leader), c.newStalledLayer("first")
		first.follow(leader)
		ends := []func() error{first.follow(others[0]), first.follow(others[1])}
		leader.Proc.Kill()
		for _, end := range ends {
			harness.Must(t, end())
		}
		first.fetchedOnce("the leader died while it fetched", others[0])
		leader.Start()
		leader.WaitReady()

		leader = c.Leader(time.Minute)
		second, fetcher := c.newStalledLayer("second"), c.Others(leader)[0]
		end := second.follow(fetcher)
		leader.Proc.Kill()
		second.release()
		harness.Must(t, end())
		second.fetchedOnce("the leader died while another node fetched", fetcher)
		leader.Start()
		leader.WaitReady()

		third := c.newStalledLayer("third")
		end = third.follow(fetcher)
		c.up.Kill()
		c.up.Start()
		third.release()
		harness.Must(t, end())
		third.fetchedOnce("the upstream died", fetcher)

		c.up.Kill()
		for _, n := range c.Nodes {
			n.Proc.Kill()
		}
		c.Start()
		for _, n := range c.Nodes {
			client := harness.NewClient(n.URL())
			clienttools.ExpectPull(t, clienttools.NewCrane(t, n.Addr), "hub/team/app:v1", image)
			for _, h := range []*stalledLayer{first, second, third} {
				harness.Must(t, client.PullBlob(ctx, "hub/team/app", h.digest))
			}
			harness.Must(t, client.Check(ctx, http.StatusServiceUnavailable, http.MethodGet, "/v2/hub/team/app/manifests/v2"))
		}
		if list := c.Nodes[0].MustCLI("proxy", "list"); !strings.Contains(list, "hub/**: its upstream has failed") {
			t.Errorf("the list does not report the problem:\n%s", list)
		}
		c.Nodes[0].MustCLI("gc", "verify")
		c.WaitConverged()
	}, peerregistry.Distribution3, peerregistry.Zot2)
}
