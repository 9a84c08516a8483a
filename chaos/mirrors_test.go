package chaos

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	mirroredLayer = 256 << 10
	// openToLoopback lets remotes be on this machine.
	openToLoopback = "egress: {allow: [127.0.0.1/32]}\n"
)

// mirrored is what was pushed to the source of a mirror.
type mirrored struct {
	t *testing.T
	// digests are by repository:tag, referrers by repository@subject.
	digests, referrers map[string]string
	// layers have each been pushed for a tag that still names them.
	layers []string
}

func newMirrored(t *testing.T) *mirrored {
	return &mirrored{t: t, digests: map[string]string{}, referrers: map[string]string{}}
}

// put pushes a manifest with its blobs, whoever dies meanwhile.
func (m *mirrored) put(r *registry, repo, tag string, body manifest, blobs ...[]byte) descriptor {
	m.t.Helper()
	d := describe(body.MediaType, body.encode())
	eventually(m.t, time.Minute, "a push to "+repo, func() (err error) {
		for _, content := range blobs {
			err = cmp.Or(err, r.pushBlob(m.t.Context(), repo, content))
		}
		return cmp.Or(err, r.putManifest(m.t.Context(), repo, cmp.Or(tag, d.Digest), body.MediaType, body.encode()))
	})
	if tag != "" {
		m.digests[repo+":"+tag] = d.Digest
	}
	return d
}

// image has a layer that all share, and one of its name.
func (m *mirrored) image(r *registry, repo, tag, name string) descriptor {
	m.t.Helper()
	base, own, config := noise("base", mirroredLayer), noise(name, mirroredLayer), fmt.Appendf(nil, `{"os":"linux","architecture":"amd64","author":%q}`, name)
	m.layers = append(m.layers, digestOf(own))
	return m.put(r, repo, tag, manifest{MediaType: mediaManifest, Config: new(describe(mediaConfig, config)),
		Layers: []descriptor{describe(mediaLayer, base), describe(mediaLayer, own)}}, base, own, config)
}

// sign adds one of cosign's tags and a referrer. Only zot and Pontoon list that by themselves.
func (m *mirrored) sign(r *registry, repo string, subject descriptor, listsItself bool) {
	m.t.Helper()
	stem, empty := strings.Replace(subject.Digest, ":", "-", 1), []byte("{}")
	m.image(r, repo, stem+".sig", "signature of "+subject.Digest)
	referrer := m.put(r, repo, "", manifest{MediaType: mediaManifest, ArtifactType: "application/vnd.chaos.sbom", Subject: &subject,
		Config: new(describe(mediaEmpty, empty)), Layers: []descriptor{describe(mediaEmpty, empty)}}, empty)
	if m.referrers[repo+"@"+subject.Digest] = referrer.Digest; !listsItself {
		m.put(r, repo, stem, manifest{MediaType: mediaIndex, Manifests: []descriptor{referrer}})
		delete(m.digests, repo+":"+stem)
	}
}

// fill pushes images, and a signed index of two.
func (m *mirrored) fill(r *registry, project string, listsItself bool) {
	for i := range 6 {
		m.image(r, project+"/app", fmt.Sprint("v", i), fmt.Sprint("app ", i))
	}
	children := []descriptor{m.image(r, project+"/multi", "", "amd64"), m.image(r, project+"/multi", "", "arm64")}
	m.sign(r, project+"/multi", m.put(r, project+"/multi", "v1", manifest{MediaType: mediaIndex, Manifests: children}), listsItself)
}

// arrivesAt waits until each tag pulls whole with its digest, and each referrer is listed.
func (m *mirrored) arrivesAt(r *registry, rename *strings.Replacer) {
	m.t.Helper()
	ctx := m.t.Context()
	for name, want := range m.digests {
		repo, tag, _ := strings.Cut(rename.Replace(name), ":")
		eventually(m.t, 2*time.Minute, name+" to arrive", func() error {
			if got, err := r.image(ctx, repo, tag); got != want {
				pause(ctx, 200*time.Millisecond)
				return fmt.Errorf("it is %q: %w", got, err)
			}
			return nil
		})
	}
	for name, want := range m.referrers {
		repo, subject, _ := strings.Cut(rename.Replace(name), "@")
		eventually(m.t, 2*time.Minute, "the referrer of "+name, func() error {
			list, err := r.want(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/referrers/"+subject, nil, nil)
			if err != nil {
				list, err = r.want(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/manifests/"+strings.Replace(subject, ":", "-", 1), http.Header{"Accept": {mediaIndex}}, nil)
			}
			if !strings.Contains(string(list.body), want) {
				pause(ctx, 200*time.Millisecond)
				return fmt.Errorf("the list is %s: %w", list.body, err)
			}
			return nil
		})
	}
}

// travelledOnce checks each layer but those whose way was cut, which may have begun a second time.
func (m *mirrored) travelledOnce(bytesOf func(digest string) int64, cut ...string) {
	m.t.Helper()
	var all int64
	for _, d := range append(m.layers, digestOf(noise("base", mirroredLayer))) {
		n, most := bytesOf(d), int64(mirroredLayer)
		if slices.Contains(cut, d) {
			most *= 2
		}
		if all += n; n < mirroredLayer || n > most {
			m.t.Errorf("%d bytes of layer %s have travelled, which has %d", n, d, mirroredLayer)
		}
	}
	m.t.Logf("%d tags, %d layers of %d bytes, %d of them cut: %d bytes have travelled", len(m.digests), len(m.layers)+1, mirroredLayer, len(cut), all)
}

// mirrorRests waits until a mirror has nothing to do.
func mirrorRests(n *node, name string) {
	n.t.Helper()
	eventually(n.t, 2*time.Minute, "mirror "+name+" to rest", func() error {
		var list struct {
			Mirrors []struct {
				State, Lag       string
				Failed           int
				Running, LastRun *struct{}
			}
		}
		out, err := n.cli("mirror", "status", name, "-o", "json")
		if err := cmp.Or(err, json.Unmarshal([]byte(out), &list)); err != nil {
			return err
		}
		if m := list.Mirrors[0]; m.State != "active" || m.Lag != "0s" || m.Failed > 0 || m.Running != nil || m.LastRun == nil {
			pause(n.t.Context(), 500*time.Millisecond)
			return fmt.Errorf("it is %s", out)
		}
		return nil
	})
}

func replaceLeader(d *deployment) {
	n := d.leader(time.Minute)
	n.proc.kill()
	d.leader(time.Minute)
	n.start()
	n.waitReady()
}

func awaitSignal(t *testing.T, what string, c <-chan struct{}) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(2 * time.Minute):
		t.Fatalf("%s did not come", what)
	}
}

// holdUpload swallows the next upload of a layer, and leaves it unanswered until its sender goes away or it is released.
func holdUpload(o *outsider, layer string) (reached <-chan struct{}, release func()) {
	var taken atomic.Bool
	there, released := make(chan struct{}), make(chan struct{})
	o.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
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

// TestAMirrorPushesUnderKills of leaders and of the target, each in the middle of a layer. It types the page.
func TestAMirrorPushesUnderKills(t *testing.T) {
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		mounts := strings.NewReplacer(`"dedupe": false`, `"dedupe": true`) // without that zot asks for a layer again in each repository
		o, m := newOutsider(t, kind, outsiderOptions{edit: mounts.Replace}), newMirrored(t)
		d := newDeployment(t, newBucket(t), options{quiet: true, extra: openToLoopback})
		door, same := at(d.url()), strings.NewReplacer()
		m.fill(door, "team", true)
		page := strings.Split(strings.NewReplacer("https://standby.example.com", o.url(), "'", "").Replace(strings.Join(readPage(t, "../deploy/docs/admin/replication.md").commands, "\n")), "\n")
		typed := func(line int, more ...string) string {
			return d.nodes[0].operate(append(strings.Fields(page[line])[1:], more...)...)
		}
		typed(0)
		typed(1, "--delete")
		m.arrivesAt(o.direct(), same)
		mirrorRests(d.nodes[1], "team/dr")

		cut := []string{digestOf(noise("under the leader", mirroredLayer)), digestOf(noise("under the target", mirroredLayer))}
		reached, _ := holdUpload(o, cut[0])
		first := m.image(door, "team/app", "leader", "under the leader")
		awaitSignal(t, "the upload", reached)
		replaceLeader(d)
		m.arrivesAt(o.direct(), same)
		mirrorRests(d.nodes[1], "team/dr")

		reached, release := holdUpload(o, cut[1])
		m.image(door, "team/app", "target", "under the target")
		awaitSignal(t, "the upload", reached)
		o.kill()
		release()
		d.nodes[2].prints("mirror team/dr is failing", "status")
		follower := d.others(d.leader(time.Minute))[0]
		follower.proc.kill()
		m.image(door, "team/app", "latest", "overtaken")
		overtaken := m.layers[len(m.layers)-1]
		m.layers = m.layers[:len(m.layers)-1]
		m.image(door, "team/app", "latest", "last")
		m.sign(door, "team/app", first, true)
		follower.start()
		follower.waitReady()
		replaceLeader(d)
		t.Logf("while the target is down:\n%s", typed(2))
		o.start()
		m.arrivesAt(o.direct(), same)
		mirrorRests(d.nodes[1], "team/dr")
		t.Log(typed(3))
		m.travelledOnce(func(layer string) int64 { return o.received(layer[len("sha256:"):]) }, cut...)
		if n := o.requests("", overtaken[len("sha256:"):]); n > 0 {
			t.Errorf("%d requests for a layer whose tag had moved on", n)
		}

		m.digests["team/app:twin"] = m.digests["team/app:v0"]
		d.nodes[0].operate("promote", "team/app:v0", "team/app:twin")
		m.arrivesAt(o.direct(), same)
		d.nodes[0].operate("tag", "remove", "team/app:v0", "--yes")
		if kind == distribution2 {
			d.nodes[0].prints("does not support deleting a tag by name", "mirror", "status", "team/dr")
		} else {
			delete(m.digests, "team/app:v0")
			mirrorRests(d.nodes[1], "team/dr")
			if got, err := o.direct().resolve(t.Context(), "team/app", "v0"); err == nil {
				t.Errorf("the deleted tag is %s at the target", got)
			}
		}
		m.arrivesAt(o.direct(), same)
		o.kill()
		d.nodes[0].operate("mirror", "remove", "team/dr", "--yes")
		d.agree()
	})
}

// TestAMirrorPullsUnderKills of leaders and of the source, each in the middle of a layer.
func TestAMirrorPullsUnderKills(t *testing.T) {
	eachOutsider(t, func(t *testing.T, kind outsiderKind) {
		o, m := newOutsider(t, kind, outsiderOptions{}), newMirrored(t)
		d := newDeployment(t, newBucket(t), options{quiet: true, extra: openToLoopback})
		door, rename := at(d.url()), strings.NewReplacer("old/", "team/in/")
		m.fill(o.direct(), "old", kind == zot2)
		d.nodes[0].operate("remote", "add", "old", o.url())
		d.nodes[0].operate("mirror", "create", "team/in", "old:old/**", "team/in/**")
		run := func() string { return d.others(d.leader(time.Minute))[0].operate("mirror", "run", "team/in") }
		t.Log(run())
		m.arrivesAt(door, rename)

		var cut []string
		for _, victim := range []string{"leader", "source"} {
			image := m.image(o.direct(), "old/app", victim, "under the "+victim)
			cut = append(cut, m.layers[len(m.layers)-1])
			reached, release := o.stallAt(cut[len(cut)-1], mirroredLayer/2)
			d.nodes[0].operate("mirror", "run", "team/in", "--detach")
			awaitSignal(t, "the download", reached)
			if victim == "leader" {
				replaceLeader(d)
			} else {
				o.kill()
				release()
				d.nodes[0].prints("failing", "mirror", "status")
				o.start()
			}
			release()
			m.arrivesAt(door, rename)
			mirrorRests(d.nodes[1], "team/in")
			m.sign(o.direct(), "old/app", image, kind == zot2)
		}
		t.Log(run())
		m.arrivesAt(door, rename)
		t.Log(d.nodes[2].operate("mirror", "verify", "team/in"))
		m.travelledOnce(func(layer string) int64 { return o.sent("/blobs/" + layer) }, cut...)
		o.forget()
		if out, n := run(), o.requests(http.MethodGet, "/manifests/sha256:")+o.requests("", "/blobs/"); n > 0 {
			t.Errorf("a run with nothing to do has fetched %d manifests and layers: %s", n, out)
		}
		d.agree()
	})
}

// TestTwoWayMirrorsComeToRest after both clusters have moved the same tags at once, and lost their leaders meanwhile.
func TestTwoWayMirrorsComeToRest(t *testing.T) {
	var both []*deployment
	for range 2 {
		both = append(both, newDeployment(t, newBucket(t), options{quiet: true, extra: openToLoopback}))
	}
	for i, d := range both {
		d.nodes[0].operate("remote", "add", "other", both[1-i].url())
		d.nodes[0].operate("mirror", "create", "both", "**", "other:", "--schedule", "@every 5s")
	}
	tags := []string{"a", "b", "c", "d"}
	for round := range 6 {
		for i, d := range both {
			for _, tag := range tags {
				newMirrored(t).image(at(d.url()), "team/app", tag, fmt.Sprint(round, i, tag))
			}
		}
		if round%3 == 1 {
			replaceLeader(both[round%2])
		}
		pause(t.Context(), 700*time.Millisecond)
	}
	for _, d := range both {
		d.nodes[0].prints("4 the same, 0 different", "mirror", "verify", "both")
	}
	writes := func() (n int) {
		for _, d := range both {
			d.nodes[0].operate("mirror", "run", "both")
			n += strings.Count(d.nodes[0].operate("events", "-o", "json"), `"tag.push"`)
		}
		return n
	}
	if before, after := writes(), writes(); after != before {
		t.Errorf("%d writes of tags, and after a further run on each side %d", before, after)
	} else {
		t.Logf("%d writes of tags in all for %d pushes", after, 6*2*len(tags))
	}
}

// mirrorsFail for what is pushed from now on: one target is away, one refuses all images, and the maker of a third will be disabled.
func (w *monitored) mirrorsFail(asMaker func(args ...string)) (mend func()) {
	picky := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v2/" {
			rw.WriteHeader(http.StatusBadRequest)
		}
	}))
	w.t.Cleanup(picky.Close)
	n := w.nodes[0]
	n.operate("remote", "add", "picky", picky.URL)
	n.operate("remote", "add", "web/away", picky.URL+"/away")
	n.operate("mirror", "create", "team/picky", "team/**", "picky:")
	n.operate("mirror", "create", "web/away", "web/away:app", "web/app", "--schedule", "@daily")
	asMaker("mirror", "create", "web/orphan", "web/away:app", "web/other")
	w.expect("MirrorLags", "MirrorFailsOnTags", "MirrorHalted")
	return func() {
		for _, name := range []string{"team/picky", "web/away", "web/orphan"} {
			n.operate("mirror", "remove", name, "--yes")
		}
	}
}

// mendAMirror has distribution as a target that is away, and then read-only.
func mendAMirror(s *site, p *taskPage) {
	s.configure("")
	s.each(`printf '\negress: {allow: [` + s.front.addr + `]}\n' >> /etc/pontoon/config.yml`)
	s.start()
	s.front.unit("target", "exec "+need(s.t, "docker-registry")+" serve target.yml")
	serve := func(readOnly bool) {
		s.front.write("home/target.yml", fmt.Sprintf("version: 0.1\nhttp: {addr: ':8099'}\n"+
			"storage: {filesystem: {rootdirectory: target}, maintenance: {readonly: {enabled: %t}}}\n", readOnly), 0o644)
		s.front.must("systemctl restart target")
	}
	h, name := s.hosts[0], []string{"NAME", "team/dr"}
	h.must("pontoon remote add team/standby http://" + s.front.addr + ":8099 && pontoon mirror create team/dr 'team/**' team/standby:")
	s.push(teamRepo, "v1")
	h.says(p.quoted("pontoon mirror list"), "failing")
	serve(true)
	h.says(p.command(1, name...), "405")
	h.says(p.quoted("pontoon mirror clear-failures", name...)+" --dry-run", "would clear the failures")
	serve(false)
	h.says(p.command(2, name...), "the same, 0 different")
}
