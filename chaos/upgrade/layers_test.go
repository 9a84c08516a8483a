package upgrade

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestAnUpgradeLosesNoLayer upgrades a cluster of the first release node by node, with one rollback, while all nodes
// receive images with non-distributable layers. Both releases must hold the same state. After finalization, garbage
// collection must keep the layers pushed before and after it, and still free deleted content, because the trash is off
// until it is configured. The project's usage must be exact, and tags from both releases must be listed newest first.
func TestAnUpgradeLosesNoLayer(t *testing.T) {
	if harness.FirstRelease == "" {
		t.Log("NOT RUN: an upgrade needs pontoon-first in PONTOON_TEST_BIN, which make previous builds")
		return
	}
	t.Parallel() // the test spends most of its time waiting for nodes
	u := &harness.Upgrade{T: t, Release: harness.FirstRelease, IsOld: map[*harness.Node]bool{}}
	layers := harness.NewDirectory(t)
	d := harness.NewCluster(t, layers, harness.Options{DrainDelay: "100ms", ExtraYAML: "gc:\n  unsafeshort: true\n  grace: 10s\n  delay: 1s\n  schedule: never\n",
		BeforeStart: func(d *harness.Cluster) {
			u.Cluster = d
			for _, n := range d.Nodes {
				u.Install(n, true)
			}
		}})
	f := &foreignLayerImages{t: t}
	mixed := func(n *harness.Node) {
		t.Helper()
		u.SwitchRelease(n, true)
		makeLeader(u, n)
		for _, n := range d.Nodes {
			f.push(n)
		}
		d.WaitConverged()
	}
	f.push(d.Nodes[0])
	d.Nodes[0].PushSmall("chaos/old", "v1")
	mixed(d.Nodes[0])
	mixed(d.Nodes[1])
	mixed(d.Nodes[0]) // roll back
	mixed(d.Nodes[0])
	mixed(d.Nodes[2])
	if out, err := d.Nodes[1].CLI("tag", "list", foreignRepo, "--sort", "newest"); err == nil || !strings.Contains(out+err.Error(), "finalize") {
		t.Errorf("tags by time before the upgrade is finalized: got %v\n%s", err, out)
	}
	harness.FinalizeUpgrade(t, d.Nodes[0])
	f.push(d.Nodes[1])
	f.late(d.Nodes[2])
	d.Nodes[1].MustCLI("repo", "remove", "chaos/old", "--yes")
	removed := harness.RandomBytes("chaos/oldv1", 4<<10)
	if !layers.Contains(t, removed) {
		t.Fatal("the store lacks the layer before any collection")
	}
	time.Sleep(11 * time.Second) // let the grace periods expire
	harness.Eventually(t, time.Minute, "the removed layer to leave the store", func() error {
		if d.Nodes[0].MustCLI("gc", "run", "--wait"); layers.Contains(t, removed) {
			harness.Sleep(t.Context(), time.Second)
			return errors.New("it is there")
		}
		return nil
	})
	d.Nodes[1].WaitForOutput("set trash.keep to 14d", "status")
	f.areCounted(d.Nodes[2])
	for _, n := range d.Nodes {
		f.pull(n)
		f.areOrdered(n)
	}
	if out, err := d.Nodes[1].CLI("gc", "verify"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	d.WaitConverged()
}

// foreignLayerImages are images whose only layer is non-distributable but is pushed anyway.
type foreignLayerImages struct {
	t      testing.TB
	layers [][]byte
	stored int // bytes of the layers and of the large manifests
}

const (
	foreignRepo  = "chaos/foreign"
	mediaForeign = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"
)

// push pushes one image through a node. Every third manifest is large enough to be kept in the store.
func (f *foreignLayerImages) push(n *harness.Node) {
	f.t.Helper()
	layer := f.layer()
	f.must(harness.NewClient(n.URL()).PushBlob(f.t.Context(), foreignRepo, layer))
	f.manifest(n, layer)
}

// late pushes the layer after the manifest that references it.
func (f *foreignLayerImages) late(n *harness.Node) {
	f.t.Helper()
	layer := f.layer()
	f.manifest(n, layer)
	f.must(harness.NewClient(n.URL()).PushBlob(f.t.Context(), foreignRepo, layer))
}

func (f *foreignLayerImages) layer() []byte {
	layer := harness.RandomBytes(fmt.Sprint("foreign", len(f.layers)), 1000)
	f.layers = append(f.layers, layer)
	f.stored += len(layer)
	return layer
}

func (f *foreignLayerImages) manifest(n *harness.Node, layer []byte) {
	f.t.Helper()
	config := []byte("{}")
	f.must(harness.NewClient(n.URL()).PushBlob(f.t.Context(), foreignRepo, config))
	m := harness.Manifest{MediaType: harness.MediaDocker, Config: new(harness.Describe("application/vnd.docker.container.image.v1+json", config)),
		Layers: []harness.Descriptor{harness.Describe(mediaForeign, layer)}}
	if len(f.layers)%3 == 0 {
		m.Annotations = map[string]string{"long": strings.Repeat("x", 70_000)}
		f.stored += len(m.Encode())
	}
	f.must(harness.NewClient(n.URL()).PutManifest(f.t.Context(), foreignRepo, fmt.Sprint("t", len(f.layers)), harness.MediaDocker, m.Encode()))
}

func (f *foreignLayerImages) pull(n *harness.Node) {
	f.t.Helper()
	for i, layer := range f.layers {
		if err := harness.NewClient(n.URL()).PullBlob(f.t.Context(), foreignRepo, harness.DigestOf(layer)); err != nil {
			f.t.Errorf("%s: layer %d of %d, whose manifest is served: %v", n.Name, i, len(f.layers), err)
		}
		if _, err := harness.NewClient(n.URL()).Expect(f.t.Context(), http.StatusOK, http.MethodHead, "/v2/"+foreignRepo+"/manifests/"+fmt.Sprint("t", i+1), nil, nil); err != nil {
			f.t.Error(err)
		}
	}
}

// areCounted waits until the project's usage has been counted, and checks it.
func (f *foreignLayerImages) areCounted(n *harness.Node) {
	f.t.Helper()
	harness.Eventually(f.t, time.Minute, "the bytes to be counted", func() error {
		var list struct {
			Counting bool
			Projects [1]struct {
				Used, Held, Tags int `json:",string"`
			}
		}
		n.DecodeCLI(&list, "quota", "list", "chaos")
		if got, used := list.Projects[0], f.stored+len("{}"); list.Counting || got.Used != used || got.Held != 0 || got.Tags != len(f.layers) {
			return fmt.Errorf("got %+v, want %d bytes used, none held and %d tags", list, used, len(f.layers))
		}
		return nil
	})
}

// areOrdered waits until the tags are listed newest first. This differs from the order by name, in which t10 precedes t2.
func (f *foreignLayerImages) areOrdered(n *harness.Node) {
	f.t.Helper()
	harness.Eventually(f.t, time.Minute, n.Name+" to list the newest tag first", func() error {
		var list struct {
			Filling bool
			Tags    []struct{ Name string }
		}
		n.DecodeCLI(&list, "tag", "list", foreignRepo, "--sort", "newest")
		whole := !list.Filling && len(list.Tags) == len(f.layers)
		for i, tag := range list.Tags {
			whole = whole && tag.Name == fmt.Sprint("t", len(f.layers)-i)
		}
		if !whole {
			return fmt.Errorf("got %+v, want t%d down to t1", list, len(f.layers))
		}
		return nil
	})
}

func (f *foreignLayerImages) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// makeLeader makes a node the leader. Its settings are then written to the log and apply to nodes of both releases.
func makeLeader(u *harness.Upgrade, n *harness.Node) {
	u.T.Helper()
	harness.Eventually(u.T, time.Minute, n.Name+" to lead", func() error {
		if u.Cluster.Leader(time.Minute) == n {
			return nil
		}
		_, err := n.CLI("cluster", "transfer", n.Name)
		return errors.Join(errors.New("another does"), err)
	})
}
