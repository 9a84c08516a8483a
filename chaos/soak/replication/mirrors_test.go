package replication

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/peerregistry"
)

// pushSignature adds a cosign signature tag and a referrer. Unless listsItself is set, it also writes the fallback tag;
// only zot and Pontoon list referrers natively.
func pushSignature(m *harness.ImageSet, r *harness.Client, repo string, subject harness.Descriptor, listsItself bool) {
	m.T.Helper()
	stem, empty := strings.Replace(subject.Digest, ":", "-", 1), []byte("{}")
	m.PushImage(r, repo, stem+".sig", "signature of "+subject.Digest)
	referrer := m.Put(r, repo, "", harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "application/vnd.chaos.sbom", Subject: &subject,
		Config: new(harness.Describe(harness.MediaEmpty, empty)), Layers: []harness.Descriptor{harness.Describe(harness.MediaEmpty, empty)}}, empty)
	if m.Referrers[repo+"@"+subject.Digest] = referrer.Digest; !listsItself {
		m.Put(r, repo, stem, harness.Manifest{MediaType: harness.MediaIndex, Manifests: []harness.Descriptor{referrer}})
		delete(m.Digests, repo+":"+stem)
	}
}

// pushProject pushes several images and a signed index of two images.
func pushProject(m *harness.ImageSet, r *harness.Client, project string, listsItself bool) {
	for i := range 6 {
		m.PushImage(r, project+"/app", fmt.Sprint("v", i), fmt.Sprint("app ", i))
	}
	children := []harness.Descriptor{m.PushImage(r, project+"/multi", "", "amd64"), m.PushImage(r, project+"/multi", "", "arm64")}
	pushSignature(m, r, project+"/multi", m.Put(r, project+"/multi", "v1", harness.Manifest{MediaType: harness.MediaIndex, Manifests: children}), listsItself)
}

// expectMirrored waits until every tag can be pulled with the expected digest, and every referrer is listed.
func expectMirrored(m *harness.ImageSet, r *harness.Client, rename *strings.Replacer) {
	m.T.Helper()
	ctx := m.T.Context()
	for name, want := range m.Digests {
		repo, tag, _ := strings.Cut(rename.Replace(name), ":")
		harness.Eventually(m.T, 2*time.Minute, name+" to arrive", func() error {
			if got, err := r.PullImage(ctx, repo, tag); got != want {
				harness.Sleep(ctx, 200*time.Millisecond)
				return fmt.Errorf("got %q: %w", got, err)
			}
			return nil
		})
	}
	for name, want := range m.Referrers {
		repo, subject, _ := strings.Cut(rename.Replace(name), "@")
		harness.Eventually(m.T, 2*time.Minute, "the referrer of "+name, func() error {
			list, err := r.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/referrers/"+subject, nil, nil)
			if err != nil {
				list, err = r.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/"+strings.Replace(subject, ":", "-", 1), http.Header{"Accept": {harness.MediaIndex}}, nil)
			}
			if !strings.Contains(string(list.Body), want) {
				harness.Sleep(ctx, 200*time.Millisecond)
				return fmt.Errorf("the list is %s: %w", list.Body, err)
			}
			return nil
		})
	}
}

// expectCopiedOnce verifies that each layer was transferred once, or at most twice if its transfer was interrupted.
func expectCopiedOnce(m *harness.ImageSet, bytesOf func(digest string) int64, cut ...string) {
	m.T.Helper()
	var all int64
	for _, d := range append(m.Layers, harness.DigestOf(harness.RandomBytes("base", harness.ImageSetLayerSize))) {
		n, most := bytesOf(d), int64(harness.ImageSetLayerSize)
		if slices.Contains(cut, d) {
			most *= 2
		}
		if all += n; n < harness.ImageSetLayerSize || n > most {
			m.T.Errorf("transferred %d bytes for layer %s of size %d", n, d, harness.ImageSetLayerSize)
		}
	}
	m.T.Logf("%d tags, %d layers of %d bytes, %d of them interrupted: %d bytes transferred",
		len(m.Digests), len(m.Layers)+1, harness.ImageSetLayerSize, len(cut), all)
}

// waitMirrorIdle waits until a mirror is idle.
func waitMirrorIdle(n *harness.Node, name string) {
	n.T.Helper()
	harness.Eventually(n.T, 2*time.Minute, "mirror "+name+" to become idle", func() error {
		var list struct {
			Mirrors []struct {
				State, Lag       string
				Failed           int
				Running, LastRun *struct{}
			}
		}
		out, err := n.CLI("mirror", "status", name, "-o", "json")
		if err := cmp.Or(err, json.Unmarshal([]byte(out), &list)); err != nil {
			return err
		}
		if m := list.Mirrors[0]; m.State != "active" || m.Lag != "0s" || m.Failed > 0 || m.Running != nil || m.LastRun == nil {
			harness.Sleep(n.T.Context(), 500*time.Millisecond)
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}

func replaceLeader(d *harness.Cluster) {
	n := d.Leader(time.Minute)
	n.Proc.Kill()
	d.Leader(time.Minute)
	n.Start()
	n.WaitReady()
}

func awaitSignal(t *testing.T, what string, c <-chan struct{}) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(2 * time.Minute):
		t.Fatalf("timed out waiting for %s", what)
	}
}

// holdUpload intercepts the next upload of a layer. It reads the body and does not respond until the sender disconnects
// or release is called.
func holdUpload(o *peerregistry.Registry, layer string) (reached <-chan struct{}, release func()) {
	var taken atomic.Bool
	there, released := make(chan struct{}), make(chan struct{})
	o.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut || r.URL.Query().Get("digest") != layer || taken.Swap(true) {
			return false
		}
		io.Copy(io.Discard, r.Body)
		close(there)
		select {
		case <-released:
		case <-r.Context().Done():
		}
		panic(http.ErrAbortHandler)
	})
	return there, sync.OnceFunc(func() { close(released) })
}

// TestPushMirrorDuringKills runs the documented push mirror commands, and kills leaders and the target in the middle of
// layers. Everything must arrive without needless transfers.
func TestPushMirrorDuringKills(t *testing.T) {
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		mounts := strings.NewReplacer(`"dedupe": false`, `"dedupe": true`) // without dedupe, zot needs a layer uploaded again for each repository
		o, m := peerregistry.Start(t, kind, peerregistry.Options{Edit: mounts.Replace}), harness.NewImageSet(t)
		d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, ExtraYAML: harness.LoopbackEgressConfig})
		client, same := harness.NewClient(d.URL()), strings.NewReplacer()
		pushProject(m, client, "team", true)
		page := strings.Split(strings.NewReplacer("https://standby.example.com", o.URL(), "'", "").Replace(strings.Join(docpage.Read(t, harness.RepoPath("deploy/docs/admin/replication.md")).Commands, "\n")), "\n")
		typed := func(line int, more ...string) string {
			return d.Nodes[0].MustCLI(append(strings.Fields(page[line])[1:], more...)...)
		}
		typed(0)
		typed(1, "--delete")
		expectMirrored(m, o.DirectClient(), same)
		waitMirrorIdle(d.Nodes[1], "team/dr")

		cut := []string{harness.DigestOf(harness.RandomBytes("under the leader", harness.ImageSetLayerSize)), harness.DigestOf(harness.RandomBytes("under the target", harness.ImageSetLayerSize))}
		reached, _ := holdUpload(o, cut[0])
		first := m.PushImage(client, "team/app", "leader", "under the leader")
		awaitSignal(t, "the upload", reached)
		replaceLeader(d)
		expectMirrored(m, o.DirectClient(), same)
		waitMirrorIdle(d.Nodes[1], "team/dr")

		reached, release := holdUpload(o, cut[1])
		m.PushImage(client, "team/app", "target", "under the target")
		awaitSignal(t, "the upload", reached)
		o.Kill()
		release()
		d.Nodes[2].WaitForOutput("replication rule team/dr is failing", "status")
		follower := d.Others(d.Leader(time.Minute))[0]
		follower.Proc.Kill()
		m.PushImage(client, "team/app", "latest", "overtaken")
		overtaken := m.Layers[len(m.Layers)-1]
		m.Layers = m.Layers[:len(m.Layers)-1]
		m.PushImage(client, "team/app", "latest", "last")
		pushSignature(m, client, "team/app", first, true)
		follower.Start()
		follower.WaitReady()
		replaceLeader(d)
		t.Logf("while the target is down:\n%s", typed(2))
		o.Start()
		expectMirrored(m, o.DirectClient(), same)
		waitMirrorIdle(d.Nodes[1], "team/dr")
		t.Log(typed(3))
		expectCopiedOnce(m, func(layer string) int64 { return o.BytesReceived(layer[len("sha256:"):]) }, cut...)
		if n := o.Requests("", overtaken[len("sha256:"):]); n > 0 {
			t.Errorf("%d requests for a layer that the tag no longer references", n)
		}

		m.Digests["team/app:twin"] = m.Digests["team/app:v0"]
		d.Nodes[0].MustCLI("promote", "team/app:v0", "team/app:twin")
		expectMirrored(m, o.DirectClient(), same)
		d.Nodes[0].MustCLI("tag", "remove", "team/app:v0", "--yes")
		if kind == peerregistry.Distribution2 {
			d.Nodes[0].WaitForOutput("does not support deleting a tag by name", "mirror", "status", "team/dr")
		} else {
			delete(m.Digests, "team/app:v0")
			waitMirrorIdle(d.Nodes[1], "team/dr")
			if got, err := o.DirectClient().Resolve(t.Context(), "team/app", "v0"); err == nil {
				t.Errorf("the deleted tag is %s at the target", got)
			}
		}
		expectMirrored(m, o.DirectClient(), same)
		o.Kill()
		d.Nodes[0].MustCLI("mirror", "remove", "team/dr", "--yes")
		d.WaitConverged()
	})
}

// TestPullMirrorDuringKills verifies that a pull mirror completes when the leader or the source is killed in the middle
// of a layer.
func TestPullMirrorDuringKills(t *testing.T) {
	peerregistry.ForEachKind(t, func(t *testing.T, kind peerregistry.Kind) {
		o, m := peerregistry.Start(t, kind, peerregistry.Options{}), harness.NewImageSet(t)
		d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, ExtraYAML: harness.LoopbackEgressConfig})
		client, rename := harness.NewClient(d.URL()), strings.NewReplacer("old/", "team/in/")
		pushProject(m, o.DirectClient(), "old", kind == peerregistry.Zot2)
		d.Nodes[0].MustCLI("remote", "add", "old", o.URL())
		d.Nodes[0].MustCLI("mirror", "create", "team/in", "old:old/**", "team/in/**")
		run := func() string { return d.Others(d.Leader(time.Minute))[0].MustCLI("mirror", "run", "team/in") }
		t.Log(run())
		expectMirrored(m, client, rename)

		var cut []string
		for _, victim := range []string{"leader", "source"} {
			image := m.PushImage(o.DirectClient(), "old/app", victim, "under the "+victim)
			cut = append(cut, m.Layers[len(m.Layers)-1])
			reached, release := o.StallAt(cut[len(cut)-1], harness.ImageSetLayerSize/2)
			d.Nodes[0].MustCLI("mirror", "run", "team/in", "--detach")
			awaitSignal(t, "the download", reached)
			if victim == "leader" {
				replaceLeader(d)
			} else {
				o.Kill()
				release()
				d.Nodes[0].WaitForOutput("failing", "mirror", "status")
				o.Start()
			}
			release()
			expectMirrored(m, client, rename)
			waitMirrorIdle(d.Nodes[1], "team/in")
			pushSignature(m, o.DirectClient(), "old/app", image, kind == peerregistry.Zot2)
		}
		t.Log(run())
		expectMirrored(m, client, rename)
		t.Log(d.Nodes[2].MustCLI("mirror", "verify", "team/in"))
		expectCopiedOnce(m, func(layer string) int64 { return o.BytesSent("/blobs/" + layer) }, cut...)
		o.ResetCounts()
		if out, n := run(), o.Requests(http.MethodGet, "/manifests/sha256:")+o.Requests("", "/blobs/"); n > 0 {
			t.Errorf("a run without changes fetched %d manifests and layers: %s", n, out)
		}
		d.WaitConverged()
	})
}

// TestTwoWayMirrorsConverge verifies that two clusters that mirror each other converge and stop writing, after both
// moved the same tags concurrently and lost their leaders.
func TestTwoWayMirrorsConverge(t *testing.T) {
	var both []*harness.Cluster
	for range 2 {
		both = append(both, harness.NewCluster(t, harness.NewBucket(t), harness.Options{NoAccessLog: true, ExtraYAML: harness.LoopbackEgressConfig}))
	}
	for i, d := range both {
		d.Nodes[0].MustCLI("remote", "add", "other", both[1-i].URL())
		d.Nodes[0].MustCLI("mirror", "create", "both", "**", "other:", "--schedule", "@every 5s")
	}
	tags := []string{"a", "b", "c", "d"}
	for round := range 6 {
		for i, d := range both {
			for _, tag := range tags {
				harness.NewImageSet(t).PushImage(harness.NewClient(d.URL()), "team/app", tag, fmt.Sprint(round, i, tag))
			}
		}
		if round%3 == 1 {
			replaceLeader(both[round%2])
		}
		harness.Sleep(t.Context(), 700*time.Millisecond)
	}
	for _, d := range both {
		d.Nodes[0].WaitForOutput("4 the same, 0 different", "mirror", "verify", "both")
	}
	writes := func() (n int) {
		for _, d := range both {
			d.Nodes[0].MustCLI("mirror", "run", "both")
			n += strings.Count(d.Nodes[0].MustCLI("events", "-o", "json"), `"tag.push"`)
		}
		return n
	}
	if before, after := writes(), writes(); after != before {
		t.Errorf("%d tag writes, and %d after another run on each side", before, after)
	} else {
		t.Logf("%d tag writes in total for %d pushes", after, 6*2*len(tags))
	}
}
