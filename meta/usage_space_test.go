package meta

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// modelImage is an image in the model of space: its tags, and the blobs of all its manifests.
type modelImage struct {
	repository string
	tags       []string
	blobs      []int
	deleted    bool
}

// Blob i has 2^i bytes, so a sum shows which blobs were counted.
const modelBlobs = 48

// pushModelImages pushes indexes, each with a possibly shared platform, a referrer and a signature. Retention deletes
// some.
func pushModelImages(s *storyRunner, r *rand.Rand) (all []modelImage) {
	s.must("init version=7\nterm n=1 keep=1h\nrule name=v who=user:v role=viewer repos=a/x,b/** end\nretain tags=old*\nbegin-run")
	do := func(format string, args ...any) { s.accepted(s.command(fmt.Sprintf(format, args...))) }
	for i := range modelBlobs {
		s.must(fmt.Sprintf("push repo=pool id=u%d digest=@b%[1]d size=%d", i, 1<<i))
	}
	for i := range 16 {
		c := modelImage{repository: []string{"a/x", "a/y", "b/x", "c", "library/z"}[r.IntN(5)], blobs: []int{r.IntN(6), r.IntN(modelBlobs), r.IntN(modelBlobs)}}
		for _, b := range c.blobs {
			do("mount repo=%s source=pool digest=@b%d", c.repository, b)
		}
		c.tags = []string{fmt.Sprint("t", i), fmt.Sprint("u", i)}[:[]int{0, 1, 1, 2}[r.IntN(4)]]
		if c.deleted = r.IntN(4) == 0; c.deleted {
			c.tags = []string{"old"}
		}
		do("put repo=%s digest=@p%d blobs=@b%[2]d", c.repository, c.blobs[0])
		do("put repo=%s digest=@i%d children=@p%d tags=%s", c.repository, i, c.blobs[0], strings.Join(c.tags, ","))
		do("put repo=%s digest=@r%d subject=@i%[2]d blobs=@b%d", c.repository, i, c.blobs[1])
		do("put repo=%s digest=@s%d tags=@r%[2]d.sig blobs=@b%d", c.repository, i, c.blobs[2])
		if c.deleted {
			s.query("plan? repo=" + c.repository)
			do("expire-tags")
		}
		all = append(all, c)
	}
	return all
}

// rowsOf returns the names of the rows that an image counts toward.
func (c modelImage) rowsOf(by Grain) (names []string) {
	switch {
	case by == ByProject:
		return []string{ProjectOf(c.repository)}
	case by == ByRepository:
		return []string{c.repository}
	case c.deleted:
		return nil
	case len(c.tags) == 0:
		return []string{c.repository + " (untagged)"}
	}
	for _, tag := range c.tags {
		names = append(names, c.repository+":"+tag)
	}
	return names
}

// modelSpace computes one row by brute force. The name "" selects the total.
func modelSpace(all []modelImage, m Measurement, name string) Space {
	var buffered, others, held, heldHere, tagged int64
	for _, c := range all {
		in := policy.Covers([]string{m.Repositories}, c.repository) && (name == "" || slices.Contains(c.rowsOf(m.By), name))
		blobs := int64(1<<c.blobs[1] | 1<<c.blobs[2])
		if !c.deleted || !slices.ContainsFunc(all, func(o modelImage) bool { return !o.deleted && o.repository == c.repository && o.blobs[0] == c.blobs[0] }) {
			blobs |= 1 << c.blobs[0]
		} else { // the platform is live, and the deleted index would keep it in the trash
			held |= 1 << c.blobs[0]
		}
		if in && !c.deleted && len(c.tags) > 0 {
			tagged |= blobs
		}
		switch {
		case c.deleted && in:
			held, heldHere = held|blobs, heldHere|blobs
		case c.deleted:
			held |= blobs
		case !in:
			others |= blobs
		case name != "" && len(c.rowsOf(m.By)) > 1:
			buffered, others = buffered|blobs, others|blobs
		default:
			buffered |= blobs
		}
	}
	var untagged int64
	if m.CountUntagged && name == "" {
		untagged = buffered &^ tagged
	}
	return Space{name, buffered & others, buffered &^ others & held, buffered &^ others &^ held, heldHere &^ buffered &^ others, untagged}
}

//test:no-replay
func TestSpaceMatchesBruteForceModel(t *testing.T) {
	for seed := range uint64(8) {
		s := newStoryRunner(t)
		all := pushModelImages(s, rand.New(rand.NewPCG(seed, 0)))
		seen := slices.DeleteFunc(slices.Clone(all), func(c modelImage) bool { return c.repository != "a/x" && c.repository != "b/x" })
		v := s.state.View()
		for subject, crates := range map[string][]modelImage{"": all, "user:v": seen} {
			for _, pattern := range []string{"**", "a/**", "a/x", "c", "library/*"} {
				for _, by := range []Grain{ByProject, ByRepository, ByTag} {
					m := Measurement{Who: policy.Identity{Subject: subject}, Repositories: pattern, By: by, Rest: t.Context().Err}
					compareSpace(t, v, crates, m)
					m.CountUntagged = true
					compareSpace(t, v, crates, m)
				}
			}
		}
		stop := errors.New("stop")
		if _, _, err := (Measurement{Repositories: "**", By: ByTag, Rest: func() error { return stop }}).Measure(v); !errors.Is(err, stop) {
			t.Errorf("a rest that fails: %v", err)
		}
		v.Close()
	}
}

func compareSpace(t *testing.T, v *View, all []modelImage, m Measurement) {
	rows, total, err := m.Measure(v)
	got, want := map[string]Space{"": total}, map[string]Space{"": modelSpace(all, m, "")}
	for _, c := range all {
		for _, name := range c.rowsOf(m.By) {
			if policy.Covers([]string{m.Repositories}, c.repository) {
				want[name] = modelSpace(all, m, name)
			}
		}
	}
	if m.Who.Subject == "" && m.Repositories == "**" && m.By != ByTag {
		name := modelImage{repository: "pool"}.rowsOf(m.By)[0]
		want[name] = modelSpace(all, m, name)
	}
	for _, row := range rows {
		got[row.Name] = row
	}
	if err != nil || !maps.Equal(got, want) || !slices.IsSortedFunc(rows, func(a, b Space) int { return int(b.Size() - a.Size()) }) {
		t.Errorf("%s by %s for %q: %v\ngot  %v\nwant %v", m.Repositories, m.By, m.Who.Subject, err, got, want)
	}
}

func TestSpaceOfTaggedReferrersAndDeletedRepositories(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=7\nterm n=1 keep=1h\nrule name=v who=user:v role=viewer repos=** end\npush repo=r id=u digest=@l size=5\n" +
		"put repo=r digest=@m blobs=@l tags=t\nput repo=r digest=@note subject=@m tags=note")
	is := func(subject string, by Grain, want string) {
		v := s.state.View()
		defer v.Close()
		if rows, _, err := (Measurement{Who: policy.Identity{Subject: subject}, Repositories: "**", By: by, Rest: t.Context().Err}).Measure(v); fmt.Sprint(rows) != want {
			t.Errorf("got %v, %v; want %s", rows, err, want)
		}
	}
	is("", ByTag, "[{r:t 5 0 0 0 0} {r:note 0 0 0 0 0}]")
	s.must("delete-repo repo=r limit=100")
	is("", ByRepository, "[{r 0 0 0 5 0}]")
	is("user:v", ByRepository, "[]")
}

// BenchmarkSpace measures, without pauses, images that each have a tag, a layer of their own, and two of a thousand
// shared layers.
func BenchmarkSpace(b *testing.B) {
	for _, images := range []int{25_000, 250_000} {
		state := stateWithImages(b, images)
		for _, m := range []Measurement{{By: ByRepository}, {By: ByRepository, CountUntagged: true}, {By: ByTag}} {
			b.Run(fmt.Sprint(images, "/", m.By, "/untagged=", m.CountUntagged), func(b *testing.B) {
				m.Repositories, m.Rest = "**", b.Context().Err
				v := state.View()
				defer v.Close()
				b.ReportAllocs()
				cpu := func() (use syscall.Rusage) { syscall.Getrusage(syscall.RUSAGE_SELF, &use); return use }
				before := cpu()
				for b.Loop() {
					if _, total, err := m.Measure(v); total.Frees != int64(images+1000) {
						b.Fatal(total, err)
					}
				}
				after := cpu()
				b.ReportMetric(float64(after.Utime.Nano()-before.Utime.Nano())/1e9/float64(b.N), "cpu-s/op")
			})
		}
	}
}

// stateWithImages writes the rows directly, because pushing would take minutes.
func stateWithImages(b *testing.B, images int) *State {
	store, err := kv.Open(b.TempDir(), kv.Options{})
	if err != nil {
		b.Fatal(err)
	}
	w := rewriter{store: store, batch: store.Batch(), batchBytes: restoreBatchBytes}
	for i := range images {
		repository, d := fmt.Sprint("p/", i/250), digestOf(fmt.Sprint("m", i))
		layers := []Digest{digestOf(fmt.Sprint("own", i)), digestOf(fmt.Sprint(i % 1000)), digestOf(fmt.Sprint((i + 1) % 1000))}
		if i%250 == 0 {
			w.put(nameKey(nil, rangeRepository, repository), &metav1.Repository{})
		}
		if i < 1000 {
			w.put(digestKey(nil, rangeBlob, layers[1]), &metav1.Blob{Size: 1})
		}
		w.put(digestKey(nil, rangeBlob, layers[0]), &metav1.Blob{Size: 1})
		w.put(inRepository(nil, rangeManifest, repository, d), &metav1.Manifest{MediaType: MediaTypeImage, Blobs: packAll(layers)})
		w.set(taggedKey(nil, repository, d, fmt.Sprint("t", i)), nil)
		for _, layer := range append(layers, d) {
			w.set(linkKey(nil, rangeReference, layer, repository, d), nil)
		}
	}
	w.flush()
	state, err := Open(store)
	if err := errors.Join(w.err, w.batch.Discard(), err); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { state.Close(); store.Close() })
	return state
}

//test:no-replay
func TestMeasuringAProjectSkipsTheLinksOfOtherProjects(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=7\nterm n=1 keep=1h\nrule name=v who=user:v role=viewer repos=m/** end")
	for i, repository := range []string{"a/x", "m/x", "z/x"} {
		s.must(fmt.Sprintf("push repo=%s id=u%d digest=@base size=1\nput repo=%[1]s digest=@first blobs=@base", repository, i))
	}
	for i := range 2 * pauseEvery {
		s.accepted(s.command(fmt.Sprintf("put repo=%s/x digest=@m%d blobs=@base", []string{"a", "z"}[i%2], i)))
	}
	v := s.state.View()
	defer v.Close()
	for subject, pattern := range map[string]string{"": "m/**", "user:v": "**"} {
		m := Measurement{Who: policy.Identity{Subject: subject}, Repositories: pattern, By: ByProject}
		m.Rest = func() error { return errors.New("read too many rows") }
		if _, total, err := m.Measure(v); err != nil || total.Size() != 1 {
			t.Errorf("%s for %q: %+v, %v", pattern, subject, total, err)
		}
	}
}
