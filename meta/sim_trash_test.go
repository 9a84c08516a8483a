package meta

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var trashSeeds = flag.Uint64("depots", 4, "how many seeds the random test of the trash tries")

// TestTrashInvariantsHoldUnderAnyInterleaving checks META-11 to META-15 (trash, quotas, pins, retention and freezes)
// under random interleavings.
//
//test:norace
func TestTrashInvariantsHoldUnderAnyInterleaving(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	seen, ran := map[string]int{}, uint64(0)
	for seed := range *trashSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newTrashSim(t, seed, seen)
			for n := range 500 {
				if n >= 250 && w.version < NewestVersion { // again, if a restore of the cluster has undone it
					w.do("raise-version to=%d", NewestVersion)
				}
				if w.step(); n%4 == 0 {
					w.check()
				}
			}
			w.clearOut()
			ran++
		})
	}
	t.Log(seen)
	for _, kind := range []string{
		"restore_content", "restore_repository", "empty_trash", "expire_tags", "delete_untagged", "condemn_blobs", "forget_keys", "KIND_QUOTA",
		"KIND_DENIED", "KIND_PRECONDITION", "evicted", "for ever", "name taken anew", "cluster restored", "pushed while counting",
		"held image back", "signature back", "signature's tag back", "held layer hidden", "promote_content", "KIND_FROZEN",
		"followed a whole image", "deletion ended by Tidy", "deleted as seen",
		"restored into a reused name", "whole in a reused name", "reused name rejected before version 10",
	} {
		if ran == *trashSeeds && seen[kind] == 0 {
			t.Errorf("%s: never, so the depots are too tame", kind)
		}
	}
}

// trashSim is a randomized simulation of a registry around a real State, in which users and leader jobs act on stale
// views. A model follows each command (sim_trash_model_test.go) and is compared with the state (sim_trash_check_test.go).
// All choices derive from one seed.
type trashSim struct {
	*storyRunner
	model
	rng  *rand.Rand
	seen map[string]int
	// stored holds the keys in the object store.
	stored map[string]bool
	// jobs are sequences of planned commands.
	jobs   [][]*metav1.Command
	backup *trashSimBackup
	epoch  string
	// untagged is the setting gc.untagged.
	untagged bool
	// trace lists the actions so far, for the failure message.
	trace []string
}

type trashSimBackup struct {
	file   []byte
	model  model
	stored map[string]bool
}

var (
	simRepositories = []string{"p/a", "p/b", "q/a"}
	simTags         = []string{"latest", "v1", "dev-1", "dev-2", "tmp"}
)

// newTrashSim creates a simulation. For odd seeds it starts at version 3, with enough manifests in another project that
// the backfill of the meters takes several steps. It then raises the version to 9, where it stays for the first half of
// the test.
func newTrashSim(t *testing.T, seed uint64, seen map[string]int) *trashSim {
	w := &trashSim{
		storyRunner: newStoryRunner(t), model: newModel(), rng: rand.New(rand.NewPCG(seed, 19)), seen: seen, stored: map[string]bool{},
		epoch: "e1", untagged: seed%4 != 2,
	}
	w.version = []uint32{NewestVersion, 3}[seed%2]
	w.must(fmt.Sprintf("init version=%d\nterm n=1 grace=10m delay=15m keep=3h windows=**:dev-*:1h,**:tmp:0s,q/**::2h", w.version))
	if w.hasHistory = seed%2 == 0; !w.hasHistory {
		var ballast []*metav1.Command
		for i := range 3 * cleanupStep {
			ballast = append(ballast, w.command(fmt.Sprint("put repo=z/z digest=@", i)))
		}
		w.apply(ballast...)
		clear(w.names)
		for range 15 {
			w.push()
			w.remove()
		}
		w.do("raise-version to=%d", version9)
		w.hasHistory = true
	}
	w.link()
	w.must("retain tags=dev-*,latest,tmp newest=1")
	return w
}

func (w *trashSim) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatal(w.abbreviate(strings.Join(w.trace[max(0, len(w.trace)-15):], "\n") + "\n" + fmt.Sprintf(format, args...)))
}

func (w *trashSim) do(format string, args ...any) *metav1.Result {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
	return w.propose(w.command(w.trace[len(w.trace)-1]))
}

func (w *trashSim) propose(c *metav1.Command) *metav1.Result {
	for _, u := range []*metav1.CommitUpload{c.GetCommitUpload(), c.GetPutManifest().GetUpload()} {
		if u != nil {
			u.Key = w.epoch + "/" + u.GetId() + "/a"
		}
	}
	results, err := w.apply(c)
	if err != nil || results[0].GetRefusal().GetKind() == metav1.Kind_KIND_INTERNAL {
		w.fail("%v: %v, %v", c, results, err)
	}
	r := results[0]
	w.trace = append(w.trace, "  "+kindName(c)+": "+showResult(r))
	if r.GetRefusal() != nil {
		w.seen[r.GetRefusal().GetKind().String()]++
		return r
	}
	if r.GetCount() == nil || r.GetCount().GetRows() > 0 {
		w.seen[kindName(c)]++
	}
	w.view(func(v *View) { w.updateModel(v, c) })
	return r
}

func (w *trashSim) view(fn func(*View)) {
	v := w.state.View()
	defer v.Close()
	fn(v)
}

func oneOf[T any](w *trashSim, all []T) (one T) {
	if len(all) == 0 {
		return one
	}
	return all[w.rng.IntN(len(all))]
}

func (w *trashSim) advanceTime(d int64) {
	w.clock, w.now = w.clock+d, w.now+d
	w.apply(w.command("expire-locks")) // only a log entry advances the state's clock
}

func (w *trashSim) step() {
	w.advanceTime(w.rng.Int64N(5) * 60 * second)
	for _, act := range []struct {
		percent int
		do      func()
	}{
		{25, w.push}, {15, w.sign}, {22, w.remove}, {2, w.removeRepository}, {14, w.undelete}, {2, w.empty}, {5, w.retain}, {3, w.pin},
		{4, w.promote}, {1, w.freeze}, {3, w.limit}, {12, w.tidy}, {12, w.collect}, {2, w.backUp}, {2, w.settle}, {80, w.runJobStep}, {80, w.runJobStep},
	} {
		if w.rng.IntN(100) < act.percent {
			act.do()
		}
	}
}

// runJobStep proposes the next command of a random job. A repository deletion repeats until it is done or interrupted.
func (w *trashSim) runJobStep() {
	if w.jobs = slices.DeleteFunc(w.jobs, func(job []*metav1.Command) bool { return len(job) == 0 }); len(w.jobs) == 0 {
		return
	}
	i := w.rng.IntN(len(w.jobs))
	if c := w.jobs[i][0]; !w.propose(c).GetCount().GetMore() || c.GetDeleteRepository() == nil ||
		c.GetDeleteRepository().GetPatience() > 0 && w.rng.IntN(2) == 0 {
		w.jobs[i] = w.jobs[i][1:]
	}
}

func (w *trashSim) plan(format string, args ...any) {
	w.jobs = append(w.jobs, []*metav1.Command{w.command(fmt.Sprintf(format, args...))})
}

func (w *trashSim) push() {
	w.put(oneOf(w, simRepositories), oneOf(w, simImages), oneOf(w, append(simTags, "")))
}

// put pushes a manifest, after the children and blobs that it needs.
func (w *trashSim) put(repository, name, tag string) {
	m := catalog[w.digest(name)]
	for _, child := range m.children {
		w.put(repository, child, "")
	}
	for _, blob := range slices.Concat(m.blobs, m.optional[:w.rng.IntN(len(m.optional)+1)]) {
		var lacks error
		w.view(func(v *View) { _, lacks = v.Blob(repository, w.digest(blob)) })
		if lacks != nil && w.do("mount repo=%s source=%s digest=%s", repository, oneOf(w, simRepositories), blob).GetRefusal() != nil {
			w.do("commit repo=%s digest=%s %s", repository, blob, w.upload(repository, blob))
		}
	}
	upload := ""
	if m.large {
		upload = w.upload(repository, name)
	}
	w.do("put repo=%s digest=%s tags=%s blobs=%s optional=%s children=%s subject=%s %s", repository, name, tag,
		strings.Join(m.blobs, ","), strings.Join(m.optional, ","), strings.Join(m.children, ","), m.subject, upload)
}

// upload opens an upload and returns the story arguments that commit it.
func (w *trashSim) upload(repository, blob string) string {
	id := w.index
	w.do("open repo=%s id=u%d", repository, id)
	return fmt.Sprintf("id=u%d size=%d", id, sizeOf(blob))
}

// pick returns a random repository, and one of its tags and one of its manifests.
func (w *trashSim) pick() (repository, tag, manifest string) {
	repository = oneOf(w, simRepositories)
	s := w.repos[repository]
	return repository, oneOf(w, slices.Sorted(maps.Keys(s.tags))), oneOf(w, slices.Sorted(maps.Keys(s.live)))
}

func (w *trashSim) sign() {
	switch repository, _, name := w.pick(); {
	case strings.HasSuffix(name, "-sbom"):
		w.put(repository, name+"-signed", "")
	case !slices.Contains(simImages, name):
	case w.rng.IntN(2) == 0:
		w.put(repository, name+"-sbom", "")
	default:
		w.put(repository, fmt.Sprint(name, "-cosign", w.rng.IntN(2)), name+".sig")
	}
}

func (w *trashSim) remove() {
	repository, tag, manifest := w.pick()
	line := fmt.Sprintf("delete-manifest repo=%s digest=%s ", repository, manifest)
	if w.rng.IntN(3) == 0 {
		line = fmt.Sprintf("delete-tag repo=%s tag=%s ", repository, tag)
	}
	if line += oneOf(w, []string{"", "", "whole", "for-ever"}); w.hasHistory && w.rng.IntN(4) == 0 {
		w.plan("%s seen=%d", line, w.index-w.rng.Uint64N(min(w.index, 100)))
	} else {
		w.do("%s", line)
	}
}

func (w *trashSim) removeRepository() {
	w.plan("delete-repo repo=%s limit=%d patience=%dm", oneOf(w, simRepositories), 2+w.rng.IntN(10), 3*w.rng.IntN(3))
}

// someValue returns a random value that ended recently.
func (w *trashSim) someValue(v *View) (Value, bool) {
	return rowOf(v, oneOf(w, w.values[max(0, len(w.values)-25):]))
}

// undelete plans a restore, and splits it into steps as for a large image.
func (w *trashSim) undelete() {
	w.view(func(v *View) {
		value, ok := w.someValue(v)
		if !ok {
			return
		}
		var job []*metav1.Command
		steps, _ := v.History().Restore(value, Point{}, oneOf(w, []uint64{0, v.Index(), v.Index()}))
		for _, step := range steps {
			for some := range slices.Chunk(step.GetManifests(), 1+w.rng.IntN(4)) {
				job = append(job, restoreStep(&metav1.RestoreContent{Repository: value.Repository, Life: value.Created, Manifests: some}))
			}
			job[len(job)-1].GetRestoreContent().Tags = step.GetTags()
		}
		if line := fmt.Sprintf("restore-repo repo=%s life=%d", value.Repository, value.Created); v.formerLife(value.Life) != nil {
			job = append(slices.Insert(job, 0, w.command(line)), w.command(line+" done"))
		}
		w.jobs = append(w.jobs, job)
	})
}

func (w *trashSim) empty() {
	w.view(func(v *View) {
		if value, ok := w.someValue(v); ok {
			w.jobs = append(w.jobs, []*metav1.Command{emptying(value)})
		}
	})
}

func (w *trashSim) retain() {
	run := w.do("begin-run").GetIndex()
	var job []*metav1.Command
	for _, repository := range simRepositories {
		w.query("plan? repo=" + repository)
		for _, c := range w.judged.Commands(run) {
			job = append(job, &metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: c}})
		}
	}
	w.jobs = append(w.jobs, append(job, w.command("end-run")))
}

func (w *trashSim) pin() {
	repository, _, manifest := w.pick()
	w.do("pin repo=%s digest=%s ttl=%dm", repository, manifest, 30*w.rng.IntN(5))
}

// promote plans a promotion, which any other command may precede.
func (w *trashSim) promote() {
	from, _, manifest := w.pick()
	_, a := w.parseLine(fmt.Sprintf("promote source=%s digest=%s repo=%s tag=%s replace", from, manifest, oneOf(w, simRepositories), oneOf(w, simTags)))
	if slices.Contains(simImages, manifest) {
		steps, _ := a.promotion() // a hidden repository yields no steps
		w.jobs = append(w.jobs, steps)
	}
}

func (w *trashSim) freeze() {
	w.do("freeze repos=%s ttl=%dm why=audit", oneOf(w, simRepositories), 20*w.rng.IntN(4))
}

func (w *trashSim) limit() {
	w.do("quota project=%s unnamed=1000000000 %s", oneOf(w, []string{"p", "q"}), oneOf(w, []string{"gone", "held=40000", "held=90000", "bytes=250000"}))
}

func (w *trashSim) tidy() {
	for _, c := range w.pendingCleanup() {
		w.plan("tidy project=%s", c.GetProject())
	}
}

func (s *storyRunner) pendingCleanup() []*metav1.Tidy {
	v := s.state.View()
	defer v.Close()
	all, err := v.Chores()
	closed(s.t, err)
	return all
}

// link finishes the backfill of links, and begins a garbage collection cycle that never ends.
func (w *trashSim) link() {
	for _, repository := range simRepositories {
		w.do("link repo=%s manifests=@win optional=@foreign", repository)
	}
	w.must("link done\nbegin-cycle untagged")
}

// collect plans the deletions that garbage collection finds, and sweeps the store.
func (w *trashSim) collect() {
	w.view(func(v *View) {
		if w.untagged {
			manifests, _, _, _, _ := v.Untagged(UntaggedCursor{}, 4, 60)
			for _, m := range manifests {
				if m.Repository != "z/z" {
					w.plan("delete-untagged repo=%s manifests=%s", m.Repository, catalog[m.Digest].name)
				}
			}
		}
		// Include a random blob, which a stale view may have found.
		names := oneOf(w, simBlobs)
		blobs, _, _, _, _ := v.Unneeded("", 100, 100)
		for _, b := range blobs {
			names += "," + w.names[b.Digest.String()]
		}
		w.plan("condemn blobs=%s", names)
		keys, _, _, _ := v.Condemned("main", "", maxStep)
		forget := &metav1.ForgetKeys{Store: "main"}
		for _, k := range keys {
			if k.Stay.IsDue() {
				delete(w.stored, k.Key)
				forget.Keys = append(forget.Keys, k.Key)
			}
		}
		w.propose(&metav1.Command{Kind: &metav1.Command_ForgetKeys{ForgetKeys: forget}})
	})
}

// backUp takes a backup, retires it, or continues with a cluster that is restored from it.
func (w *trashSim) backUp() {
	b := w.backup
	switch w.backup = nil; {
	case b == nil:
		w.must("open-backup id=b place=backup")
		w.backup = &trashSimBackup{exported(w.t, w.state), w.clone(), maps.Clone(w.stored)}
	case w.rng.IntN(2) == 0:
		w.must("retire-backup id=b\nforget-backup id=b")
	default:
		w.checkReplay()
		w.epoch += "r"
		w.state = (&world{t: w.t, simStore: &simStore{}, cluster: w.epoch, epoch: w.epoch}).restoredFrom(b.file)
		w.view(func(v *View) { w.index, w.clock = v.Index(), v.ClusterTime() })
		w.model, w.jobs = b.model, nil
		maps.DeleteFunc(w.stored, func(key string, _ bool) bool { return !b.stored[key] }) // orphans
		for at, last := range w.touched {
			if w.now-last < simGrace {
				w.touched[at] = w.now
			}
		}
		w.link()
		w.seen["cluster restored"]++
	}
}

// checkReplay checks that replaying the original cluster's log gives the same rows (META-1).
func (w *trashSim) checkReplay() {
	if w.epoch == "e1" && !bytes.Equal(exported(w.t, replay(w.t, w.log, func(n int) int { return min(n, 50) })), exported(w.t, w.state)) {
		w.fail("the same log gives other rows")
	}
}

// settle finishes all jobs, cleanup and garbage collection, and checks that nothing is kept without a reason.
func (w *trashSim) settle() {
	finish := func() {
		for len(w.jobs) > 0 {
			w.runJobStep()
		}
	}
	finish()
	for i := 0; len(w.pendingCleanup()) > 0; i++ {
		if w.tidy(); i == 100 {
			w.fail("the chores never end")
		}
		finish()
	}
	w.tidied = w.now
	for _, s := range w.repos {
		if w.abandoned(s) {
			w.fail("the deletion of %s was cut, and nobody ends it", s.Life)
		}
	}
	w.view(w.onlyClaimedIsHeld)
	w.collect()
	finish()
	w.view(w.onlyNeededIsKept)
}

// clearOut deletes everything, waits, and checks that no row or object remains.
func (w *trashSim) clearOut() {
	w.do("retire-backup id=b")
	w.advanceTime(4 * hour)
	w.settle()
	for _, repository := range append(simRepositories, "z/z") {
		w.plan("delete-repo repo=%s limit=50", repository)
	}
	for range 4 {
		w.settle()
		w.advanceTime(26 * hour)
	}
	w.view(func(v *View) {
		for r := rangeUsage; r <= rangePin; r++ {
			if left := rowsOf(v, r); len(left) > 0 && (r <= rangePulls || r == rangeDeparted || r >= rangeHistory && r != rangeQuota) {
				w.fail("rows of %s are left: %q", rangeName(r), left)
			}
		}
	})
	if w.checkReplay(); len(w.stored) > 0 {
		w.fail("bytes are left: %v", w.stored)
	}
}
