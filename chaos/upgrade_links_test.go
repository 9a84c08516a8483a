package chaos

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestAnUpgradeLosesNoLayer takes a cluster of the first release to this one, node by node and once back, while all of
// them take pushes of images with non-distributable layers. As long as both releases run they hold the same rows. Once
// the command version is finalized, collection keeps the layers that were pushed before it and after it, and frees what is
// deleted as it did before: there is no trash until somebody sets one. The bytes of the project are counted exactly,
// and tags of either release are listed newest first.
func TestAnUpgradeLosesNoLayer(t *testing.T) {
	if *firstRelease == "" {
		t.Log("NOT RUN: an upgrade needs -chaos.first=<the oldest release>, which make previous builds")
		return
	}
	t.Parallel() // it waits for nodes much of the time
	u := &upgrade{t: t, release: *firstRelease, old: map[*node]bool{}}
	layers := newDirectory(t)
	d := newDeployment(t, layers, options{drain: "100ms", extra: "gc:\n  unsafeshort: true\n  grace: 10s\n  delay: 1s\n  schedule: never\n",
		before: func(d *deployment) {
			u.d = d
			for _, n := range d.nodes {
				u.install(n, true)
			}
		}})
	f := &foreigners{t: t}
	mixed := func(n *node) {
		t.Helper()
		u.change(n, true)
		u.lead(n)
		for _, n := range d.nodes {
			f.push(n)
		}
		d.agree()
	}
	f.push(d.nodes[0])
	d.nodes[0].takes("chaos/old", "v1")
	mixed(d.nodes[0])
	mixed(d.nodes[1])
	mixed(d.nodes[0]) // back
	mixed(d.nodes[0])
	mixed(d.nodes[2])
	if out, err := d.nodes[1].cli("tag", "list", foreignRepo, "--sort", "newest"); err == nil || !strings.Contains(out+err.Error(), "finalize") {
		t.Errorf("tags by time before the upgrade is finalized: got %v\n%s", err, out)
	}
	finalize(t, d.nodes[0])
	f.push(d.nodes[1])
	f.late(d.nodes[2])
	d.nodes[1].operate("repo", "remove", "chaos/old", "--yes")
	removed := noise("chaos/oldv1", 4<<10)
	if !layers.has(t, removed) {
		t.Fatal("the store lacks the layer before any collection")
	}
	time.Sleep(11 * time.Second) // the graces run out
	eventually(t, time.Minute, "the removed layer to leave the store", func() error {
		if d.nodes[0].operate("gc", "run", "--wait"); layers.has(t, removed) {
			pause(t.Context(), time.Second)
			return errors.New("it is there")
		}
		return nil
	})
	d.nodes[1].prints("set trash.keep to 14d", "status")
	f.areCounted(d.nodes[2])
	for _, n := range d.nodes {
		f.pull(n)
		f.areOrdered(n)
	}
	if out, err := d.nodes[1].cli("gc", "verify"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	d.agree()
}

// foreigners are images whose only layer clients may fetch elsewhere, pushed with it.
type foreigners struct {
	t      testing.TB
	layers [][]byte
	stored int // bytes of the layers and of the large manifests
}

const (
	foreignRepo  = "chaos/foreign"
	mediaForeign = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"
)

// push pushes one through a node: a small manifest, or one whose body the store keeps.
func (f *foreigners) push(n *node) {
	f.t.Helper()
	layer := f.layer()
	f.must(at(n.url()).pushBlob(f.t.Context(), foreignRepo, layer))
	f.manifest(n, layer)
}

// late pushes the layer after the manifest that names it.
func (f *foreigners) late(n *node) {
	f.t.Helper()
	layer := f.layer()
	f.manifest(n, layer)
	f.must(at(n.url()).pushBlob(f.t.Context(), foreignRepo, layer))
}

func (f *foreigners) layer() []byte {
	layer := noise(fmt.Sprint("foreign", len(f.layers)), 1000)
	f.layers = append(f.layers, layer)
	f.stored += len(layer)
	return layer
}

func (f *foreigners) manifest(n *node, layer []byte) {
	f.t.Helper()
	config := []byte("{}")
	f.must(at(n.url()).pushBlob(f.t.Context(), foreignRepo, config))
	m := manifest{MediaType: mediaDocker, Config: new(describe("application/vnd.docker.container.image.v1+json", config)),
		Layers: []descriptor{describe(mediaForeign, layer)}}
	if len(f.layers)%3 == 0 {
		m.Annotations = map[string]string{"long": strings.Repeat("x", 70_000)}
		f.stored += len(m.encode())
	}
	f.must(at(n.url()).putManifest(f.t.Context(), foreignRepo, fmt.Sprint("t", len(f.layers)), mediaDocker, m.encode()))
}

func (f *foreigners) pull(n *node) {
	f.t.Helper()
	for i, layer := range f.layers {
		if err := at(n.url()).blob(f.t.Context(), foreignRepo, digestOf(layer)); err != nil {
			f.t.Errorf("%s: layer %d of %d, whose manifest is served: %v", n.name, i, len(f.layers), err)
		}
		if _, err := at(n.url()).want(f.t.Context(), http.StatusOK, http.MethodHead, "/v2/"+foreignRepo+"/manifests/"+fmt.Sprint("t", i+1), nil, nil); err != nil {
			f.t.Error(err)
		}
	}
}

// areCounted waits for the first count of their project to end.
func (f *foreigners) areCounted(n *node) {
	f.t.Helper()
	eventually(f.t, time.Minute, "the bytes to be counted", func() error {
		var list struct {
			Counting bool
			Projects [1]struct {
				Used, Held, Tags int `json:",string"`
			}
		}
		n.decode(&list, "quota", "list", "chaos")
		if got, used := list.Projects[0], f.stored+len("{}"); list.Counting || got.Used != used || got.Held != 0 || got.Tags != len(f.layers) {
			return fmt.Errorf("got %+v, want %d bytes used, none held and %d tags", list, used, len(f.layers))
		}
		return nil
	})
}

// areOrdered waits for the order by time to be filled. It is not that by name, in which t10 stands before t2.
func (f *foreigners) areOrdered(n *node) {
	f.t.Helper()
	eventually(f.t, time.Minute, n.name+" to list the newest tag first", func() error {
		var list struct {
			Filling bool
			Tags    []struct{ Name string }
		}
		n.decode(&list, "tag", "list", foreignRepo, "--sort", "newest")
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

func (f *foreigners) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}
