package chaos

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// toLoopback lets remotes lead to this machine. The volumes of tests have less free than a cache leaves by default.
const toLoopback = "egress: {allow: [127.0.0.1]}\ncache: {minfree: 0}\n"

// through is a cluster whose proxy hub/** has a real registry as its upstream.
type through struct {
	*deployment
	up *outsider
}

// twoPlatforms is an index of two images that share no layer. one is the image for amd64.
func twoPlatforms(t testing.TB, name string, layers int, size int64) (l *layout, one descriptor) {
	l = newLayout(t)
	var images []descriptor
	for _, arch := range []string{"amd64", "arm64"} {
		var described []descriptor
		var diffs []string
		for i := range layers {
			layer := tarOf(t, "file", noise(fmt.Sprint(name, arch, i), size))
			described, diffs = append(described, l.put(mediaLayer, layer)), append(diffs, digestOf(layer))
		}
		images = append(images, l.image(arch, described, diffs))
	}
	l.name(l.put(mediaIndex, manifest{MediaType: mediaIndex, Manifests: images}.encode()))
	return l, images[0]
}

// pullsEqual demands that a client gets all of a layout, by the same digests.
func pullsEqual(t *testing.T, c client, reference string, want *layout) {
	t.Helper()
	got := newLayout(t)
	defer got.remove()
	must(t, c.pull(t.Context(), reference, got))
	has, err := got.contents()
	must(t, err)
	all, err := want.contents()
	must(t, err)
	if fmt.Sprint(has) != fmt.Sprint(all) {
		t.Errorf("%s by %T: got %v, want %v", reference, c, has, all)
	}
}

// halfway is a pull of a new layer on its way, whose download stands still.
type halfway struct {
	*through
	content []byte
	digest  string
	release func()
}

const halfwaySize, halfwayAt = 24 << 20, 4 << 20

func (c *through) halfway(name string) *halfway {
	h := &halfway{through: c, content: noise(name, halfwaySize)}
	h.digest = digestOf(h.content)
	must(c.t, c.up.direct().pushBlob(c.t.Context(), "team/app", h.content))
	_, h.release = c.up.stallAt(h.digest, halfwayAt)
	c.t.Cleanup(h.release)
	return h
}

// follow reads on a node all that has left the upstream. end reads the rest.
func (h *halfway) follow(n *node) (end func() error) {
	res, err := http.Get(n.url() + "/v2/hub/team/app/blobs/" + h.digest)
	must(h.t, err)
	h.t.Cleanup(func() { res.Body.Close() })
	got := make([]byte, halfwaySize)
	_, err = io.ReadFull(res.Body, got[:halfwayAt])
	must(h.t, err)
	return func() error {
		if _, err := io.ReadFull(res.Body, got[halfwayAt:]); err != nil {
			return err
		}
		if !bytes.Equal(got, h.content) {
			h.t.Errorf("%s has sent other bytes", n.name)
		}
		return nil
	}
}

// kept waits until a node knows a layer: only then does it answer a HEAD without the upstream.
func kept(t testing.TB, n *node, repository, digest string) {
	t.Helper()
	eventually(t, time.Minute, "the layer to be kept", func() error {
		a, err := at(n.url()).want(t.Context(), http.StatusOK, http.MethodHead, "/v2/"+repository+"/blobs/"+digest, nil, nil)
		if err == nil && strings.Contains(a.header.Get("Server-Timing"), "upstream") {
			err = fmt.Errorf("%s is still asked for upstream", digest)
		}
		return err
	})
}

func (h *halfway) fetchedOnce(what string, on *node) {
	kept(h.t, on, "hub/team/app", h.digest)
	if sent := h.up.sent(h.digest); sent != halfwaySize {
		h.t.Errorf("%s: the upstream has sent %d bytes of a layer of %d", what, sent, halfwaySize)
	}
}

// TestAProxyFetchesOnce while nodes, the leader and the upstream die, and loses nothing.
func TestAProxyFetchesOnce(t *testing.T) {
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		c, ctx := &through{newDeployment(t, newBucket(t), options{quiet: true, drain: "0s", extra: toLoopback}), newOutsider(t, kind, outsiderOptions{})}, t.Context()
		c.nodes[0].operate("remote", "add", "up", c.up.url())
		c.nodes[1].operate("proxy", "add", "hub", "--remote", "up", "--allow", "team/*", "--fresh", "0")
		image, _ := twoPlatforms(t, "image", 2, 1<<20)
		must(t, newCrane(t, c.up.behind).push(ctx, image, "team/app:v1"))
		var pulls sync.WaitGroup
		for _, n := range c.nodes {
			for _, one := range []client{newCrane(t, n.addr), newSkopeo(t, n.addr)} {
				pulls.Go(func() { pullsEqual(t, one, "hub/team/app:v1", image) })
			}
		}
		pulls.Wait()
		contents, err := image.contents()
		must(t, err)
		for digest := range contents {
			if n := c.up.requests(http.MethodGet, digest); n != 1 {
				t.Errorf("six clients on three nodes: %s was fetched %d times", digest, n)
			}
		}

		leader := c.leader(time.Minute)
		others, first := c.others(leader), c.halfway("first")
		first.follow(leader)
		ends := []func() error{first.follow(others[0]), first.follow(others[1])}
		leader.proc.kill()
		for _, end := range ends {
			must(t, end())
		}
		first.fetchedOnce("the leader died while it fetched", others[0])
		leader.start()
		leader.waitReady()

		leader = c.leader(time.Minute)
		second, fetcher := c.halfway("second"), c.others(leader)[0]
		end := second.follow(fetcher)
		leader.proc.kill()
		second.release()
		must(t, end())
		second.fetchedOnce("the leader died while another node fetched", fetcher)
		leader.start()
		leader.waitReady()

		third := c.halfway("third")
		end = third.follow(fetcher)
		c.up.kill()
		c.up.start()
		third.release()
		must(t, end())
		third.fetchedOnce("the upstream died", fetcher)

		c.up.kill()
		for _, n := range c.nodes {
			n.proc.kill()
		}
		c.start()
		for _, n := range c.nodes {
			door := at(n.url())
			pullsEqual(t, newCrane(t, n.addr), "hub/team/app:v1", image)
			for _, h := range []*halfway{first, second, third} {
				must(t, door.blob(ctx, "hub/team/app", h.digest))
			}
			must(t, door.says(ctx, http.StatusServiceUnavailable, http.MethodGet, "/v2/hub/team/app/manifests/v2"))
		}
		if list := c.nodes[0].operate("proxy", "list"); !strings.Contains(list, "hub/**: its upstream has failed") {
			t.Errorf("the list does not say what is wrong:\n%s", list)
		}
		c.nodes[0].operate("gc", "verify")
		c.agree()
	}, distribution3, zot2)
}

// TestContainerdPullsThroughByNamespace with a token, as a viewer of the prefix only. The registry that the image names is asked nothing.
func TestContainerdPullsThroughByNamespace(t *testing.T) {
	if !*long {
		t.Log("NOT RUN: make e2e asks for it")
		return
	}
	up, image := newOutsider(t, distribution2, outsiderOptions{}), freshImage(t, "image", 2, 1<<20)
	must(t, newCrane(t, up.behind).push(t.Context(), image, "library/app:v1"))
	g := newGated(t, newDirectory(t), options{first: 1, bare: true, drain: "0s", extra: toLoopback}, "ann", "bob")
	g.govern(`rules: [{name: ann, who: ["user:ann"], role: viewer, repositories: ["hub/**"]}, {name: bob, who: ["user:bob"], role: viewer, repositories: ["library/**"]}]`)
	n, named := g.nodes[0], up.behind
	n.operate("remote", "add", "up", up.url())
	n.operate("proxy", "add", "hub", "--remote", "up", "--allow", "library/*", "--ns", named)
	hosts, daemons := t.TempDir(), newDaemons(t)
	must(t, os.Mkdir(filepath.Join(hosts, named), 0o755))
	must(t, os.WriteFile(filepath.Join(hosts, named, "hosts.toml"), fmt.Appendf(nil, "server = %q\n[host.%[1]q]\n  capabilities = [\"pull\", \"resolve\"]\n", n.url()), 0o644))
	as := func(name string) client {
		return ctr{newProgram(t, "ctr"), daemons, named, []string{"--hosts-dir", hosts, "--user", name + ":" + person(name).password}}
	}
	if err := as("bob").pull(t.Context(), "library/app:v1", newLayout(t)); err == nil || !strings.Contains(err.Error(), "403") || up.requests("", "") > 0 {
		t.Errorf("a viewer of the name without its prefix: %v, and %d requests upstream", err, up.requests("", ""))
	}
	pullsEqual(t, as("ann"), "library/app:v1", image)
	up.kill()
	pullsEqual(t, as("ann"), "library/app:v1", image)
	eventually(t, time.Minute, "the audit trail to name the repository that was read", func() error {
		out, err := n.cli("audit", "--action", "manifest.pull", "--who", "ann")
		if err == nil && !strings.Contains(out, "hub/library/app") {
			err = fmt.Errorf("it has: %s", out)
		}
		return err
	})
}

// TestAnEdgeServesWhileCutOff follows the table of its page. The edge has distribution's settings.
func TestAnEdgeServesWhileCutOff(t *testing.T) {
	t.Parallel()
	ctx, alone := t.Context(), options{first: 1, bare: true, quiet: true, drain: "0s"}
	centre := newDeployment(t, newDirectory(t), alone).nodes[0]
	alone.extra = fmt.Sprintf("proxy: {remoteurl: %q, allow: ['prod/**']}\n", centre.url())
	edge := newDeployment(t, newDirectory(t), alone).nodes[0]
	door := at(edge.url())
	for _, tag := range []string{"pulled", "unpulled"} {
		must(t, pushSmall(ctx, at(centre.url()), "prod/app", tag))
	}
	var digest string
	eventually(t, time.Minute, "a first pull", func() (err error) { digest, err = door.image(ctx, "prod/app", "pulled"); return err })
	kept(t, edge, "prod/app", digestOf(noise("prod/apppulled", 4<<10)))
	kept(t, edge, "prod/app", digestOf([]byte(`{"tag":"pulled"}`)))
	must(t, door.says(ctx, http.StatusForbidden, http.MethodPost, "/v2/prod/app/blobs/uploads/"))
	restart := func(env ...string) {
		edge.proc.kill()
		edge.env = append(edge.env, env...)
		edge.start()
		edge.waitReady()
	}

	centre.proc.pause() // a line that is cut refuses nothing
	restart()
	_, err := door.image(ctx, "prod/app", digest)
	must(t, err)
	a, err := door.want(ctx, http.StatusOK, http.MethodGet, "/v2/prod/app/manifests/pulled", nil, nil)
	if must(t, err); a.header.Get("Age") == "" || !strings.Contains(a.header.Get("Warning"), "Stale") {
		t.Errorf("an unconfirmed tag is not marked: %v", a.header)
	}
	centre.proc.kill()
	a, err = door.want(ctx, http.StatusOK, http.MethodGet, "/v2/prod/app/tags/list", nil, nil)
	if must(t, err); !bytes.Contains(a.body, []byte(`["pulled"]`)) || a.header.Get("Warning") == "" {
		t.Errorf("the list: %s %v", a.body, a.header)
	}
	must(t, door.says(ctx, http.StatusServiceUnavailable, http.MethodGet, "/v2/prod/app/manifests/unpulled"))

	restart("REGISTRY_PROXY_STALE=1s", "REGISTRY_PROXY_TTL=1s")
	eventually(t, time.Minute, "the tag to be too old", func() error {
		return door.says(ctx, http.StatusServiceUnavailable, http.MethodGet, "/v2/prod/app/manifests/pulled")
	})
	_, err = door.image(ctx, "prod/app", digest)
	must(t, err)

	centre.start()
	centre.waitReady()
	eventually(t, time.Minute, "the centre to be asked again", func() error { _, err := door.image(ctx, "prod/app", "unpulled"); return err })
}

// anUpstreamLimits is the cause of an alert. Its clients get 429, which is no error of the server.
func (w *monitored) anUpstreamLimits() {
	upstream := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusTooManyRequests) }))
	defer upstream.Close()
	w.nodes[0].operate("remote", "add", "limited", upstream.URL)
	w.nodes[0].operate("proxy", "add", "hub", "--remote", "limited", "--allow", "**")
	w.expect("UpstreamFails")
	w.fire(func() { w.olga().do(w.t.Context(), http.MethodGet, "/v2/hub/app/manifests/v1", nil, nil) })
}
