package containerd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// host pulls and unpacks an image, and returns a text that contains its digest.
type host func(reference string) (string, error)

// runtimes holds, for each container runtime, a function that returns a host with an empty image store.
var runtimes = map[string]func(*testing.T) host{
	"containerd": func(t *testing.T) host {
		ctr := clienttools.Ctr{Program: clienttools.NewProgram(t, "ctr"), Daemons: clienttools.StartContainerd(t)}
		return func(reference string) (string, error) {
			return ctr.Exec(t.Context(), "images", "pull", "--plain-http", "--snapshotter", "native", "--platform", "linux/amd64", reference)
		}
	},
	"podman": func(t *testing.T) host {
		podman := clienttools.NewPodman(t)
		return func(reference string) (string, error) {
			if _, err := podman.Exec(t.Context(), "pull", "--quiet", "--tls-verify=false", "--platform", "linux/amd64", reference); err != nil {
				return "", err
			}
			return podman.Exec(t.Context(), "image", "inspect", "--format", "{{.RepoDigests}}", reference)
		}
	},
}

// cacheOfDistribution is a cluster of three nodes whose proxy hub/** has a real distribution as its upstream.
type cacheOfDistribution struct {
	*harness.Cluster
	up *peerregistry.Registry
}

func startCache(t *testing.T) cacheOfDistribution {
	c := cacheOfDistribution{
		harness.NewCluster(t, harness.NewDirectory(t), harness.Options{NoBalancer: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackProxyConfig}),
		peerregistry.Start(t, peerregistry.Distribution2, peerregistry.Options{}),
	}
	c.Nodes[0].MustCLI("remote", "create", "up", c.up.URL())
	c.Nodes[0].MustCLI("proxy", "create", "hub", "--remote", "up", "--allow", "**", "--tag-ttl", "0")
	return c
}

// killUpstream kills the upstream and restarts the nodes, which clears their in-memory state.
func (c cacheOfDistribution) killUpstream() {
	c.up.Kill()
	c.RollingRestart(func(*harness.Node) {})
}

// upstreamImage is the tag v1 of an upstream repository: an index with one platform.
type upstreamImage struct {
	repository, digest string
	layers             []harness.Descriptor
}

// push adds an image with one layer for each name.
func (c cacheOfDistribution) push(t *testing.T, repository string, names ...string) upstreamImage {
	layout, image := clienttools.NewLayout(t), upstreamImage{repository: repository}
	var diffs []string
	for _, name := range names {
		layer := harness.TarOf(t, name, harness.RandomBytes(name, 1<<18))
		image.layers, diffs = append(image.layers, layout.Put(harness.MediaLayer, layer)), append(diffs, harness.DigestOf(layer))
	}
	platforms := []harness.Descriptor{layout.PutImage("amd64", image.layers, diffs)}
	index := layout.Put(harness.MediaIndex, harness.Manifest{MediaType: harness.MediaIndex, Manifests: platforms}.Encode())
	layout.SetRoot(index)
	harness.Must(t, clienttools.NewCrane(t, c.up.DirectAddr).Push(t.Context(), layout, repository+":v1"))
	image.digest = index.Digest
	return image
}

func (pull host) expect(t *testing.T, prefix string, image upstreamImage) {
	t.Helper()
	if out, err := pull(prefix + "/" + image.repository + ":v1"); err != nil || !strings.Contains(out, image.digest) {
		t.Errorf("pull of %s from %s: expected %s, got %v: %s", image.repository, prefix, image.digest, err, out)
	}
}

// TestRuntimesPullOfflineIntoAnEmptyStore pulls images once through the cache on hosts that already have some or all of
// their layers. With the upstream down, each runtime then pulls each image, on a new host for every pull.
func TestRuntimesPullOfflineIntoAnEmptyStore(t *testing.T) {
	c := startCache(t)
	var images []upstreamImage
	for name, newHost := range runtimes {
		first, cache := newHost(t), c.Nodes[0].Addr+"/hub"
		base, app := c.push(t, name+"/base", name+"-base"), c.push(t, name+"/app", name+"-base", name+"-app")
		old := c.push(t, name+"/old", name+"-old")
		first.expect(t, cache, base)
		first.expect(t, cache, app)           // the host has the base layer from another repository of the cache
		first.expect(t, c.up.DirectAddr, old) // the host pulled the whole image before it used the cache
		first.expect(t, cache, old)
		images = append(images, base, app, old)
	}
	for _, image := range images {
		for _, layer := range image.layers {
			harness.WaitCached(t, c.Nodes[0], "hub/"+image.repository, layer.Digest)
		}
	}
	c.killUpstream()
	for name, newHost := range runtimes {
		for i, image := range images {
			t.Run(name+" pulls "+image.repository, func(t *testing.T) {
				newHost(t).expect(t, c.Nodes[i%len(c.Nodes)].Addr+"/hub", image)
			})
		}
	}
}

// TestHelmPullsOfflineIntoAnEmptyHome pulls a chart once by its version, which needs no tag list. With the upstream
// down, new Helm homes pull it from each node by its version, by a range and as the latest version.
func TestHelmPullsOfflineIntoAnEmptyHome(t *testing.T) {
	const file = "web-1.2.0.tgz"
	c, publisher := startCache(t), clienttools.NewProgram(t, "helm")
	run := func(helm clienttools.Program, args ...string) {
		t.Helper()
		_, err := helm.Run(t.Context(), args...)
		harness.Must(t, err)
	}
	run(publisher, "create", "web")
	for _, version := range []string{"1.1.0", "1.2.0"} {
		run(publisher, "package", "web", "--version", version)
		run(publisher, "push", "--plain-http", "web-"+version+".tgz", "oci://"+c.up.DirectAddr+"/charts")
	}
	want, err := os.ReadFile(filepath.Join(publisher.Home, file))
	harness.Must(t, err)
	pull := func(n *harness.Node, version string) {
		t.Helper()
		helm := clienttools.NewProgram(t, "helm")
		run(helm, "pull", "--plain-http", "oci://"+n.Addr+"/hub/charts/web", "--version", version)
		if got, err := os.ReadFile(filepath.Join(helm.Home, file)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("version %q from %s: got another chart: %v", version, n.Name, err)
		}
	}
	pull(c.Nodes[0], "1.2.0")
	harness.Eventually(t, time.Minute, "the cache to read the tag list", func() error {
		if c.up.BytesSent("/tags/list") == 0 {
			return errors.New("the upstream has not sent the tag list")
		}
		return nil
	})
	c.killUpstream()
	for _, n := range c.Nodes {
		for _, version := range []string{"1.2.0", "^1.0", ""} {
			pull(n, version)
		}
	}
}
