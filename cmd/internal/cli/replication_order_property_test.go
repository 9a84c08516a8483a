package cli

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// retainedTags is how many tags the retention rule of both registries keeps. The properties are checked up to this number.
const retainedTags = 3

// retentionScenario applies random operations to a source registry and its mirror target.
type retentionScenario struct {
	source, target, owner *mirrorRig
	rng                   *rand.Rand
	// builds, charts and imported count the tags that were created, to name the next ones.
	builds, charts, imported int
}

// TestRetentionAgreesAcrossAMirror checks two properties: after a mirror run, keep.newest keeps the same tags on both sides, and
// a mirror run does not change which tags keep.last_pulled keeps. To repeat a failure, run the subtest of its seed.
//
//test:norace
func TestRetentionAgreesAcrossAMirror(t *testing.T) {
	seeds := 36
	if os.Getenv("BRIEF") != "" {
		seeds = 4
	}
	rules := []string{pushMirror, pushMirror + " --no-events", pullMirror}
	skews := []time.Duration{0, -10 * time.Minute, 10 * time.Minute}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inPair(t, skews[(seed+seed/3)%3], func(source, target *mirrorRig) {
				s := &retentionScenario{source: source, target: target, owner: source, rng: rand.New(rand.NewPCG(uint64(seed), 0))}
				if rules[seed%3] == pullMirror {
					s.owner = target
				}
				for _, w := range []*mirrorRig{source, target} {
					w.do(`set_retention {policy {rules {name: "keep" repositories: "team/**" tags: "*" keep_newest: %d delete_after: 0}}}`, retainedTags)
				}
				for range 11 {
					s.pushBuild()
				}
				s.owner.wantOutput(rules[seed%3])
				for round := 0; round < 5 && !source.t.Failed(); round++ {
					for range 8 {
						s.step()
					}
					s.check()
				}
			})
		})
	}
}

func (s *retentionScenario) pushBuild() {
	s.builds++
	s.source.push(fmt.Sprint(appRepository, ":build-", s.builds), fmt.Sprint(s.builds))
}

// anyTag returns a random tag of a registry, and false if it has none.
func (s *retentionScenario) anyTag(w *mirrorRig) (string, bool) {
	v := w.State().View()
	defer v.Close()
	tags, _, _ := v.TagNames(appRepository, "", 1000)
	if len(tags) == 0 {
		return "", false
	}
	return tags[s.rng.IntN(len(tags))], true
}

func (s *retentionScenario) step() {
	time.Sleep(time.Duration(1+s.rng.IntN(2000)) * time.Millisecond)
	either := []*mirrorRig{s.source, s.target}[s.rng.IntN(2)]
	tag, found := s.anyTag(either)
	switch op := s.rng.IntN(12); {
	case op < 2:
		s.pushBuild()
	case op < 4: // among two images, so that the tag also moves back
		s.source.push(appRepository+":latest", fmt.Sprint("latest", s.rng.IntN(2)))
	case op == 4:
		s.charts++
		s.source.pushChart(fmt.Sprint("chart-", s.charts))
	case op == 5:
		if tag, found = s.anyTag(s.source); found {
			s.source.pushAgain(tag)
		}
	case op < 8 && found:
		either.pull(tag)
	case op == 8:
		s.imported++
		addBuiltOn(s.source.remote, fmt.Sprint("old-", s.imported), 1+s.rng.IntN(300))
		s.source.importFrom(s.source.remote)
	case op == 9:
		s.target.importFrom(s.source.v2)
	case op > 9 && found:
		either.applyRetention()
	}
}

func (s *retentionScenario) check() {
	s.source.t.Helper()
	awaitPullReports()
	before := s.source.lastPulled(2)
	s.owner.runMirror()
	awaitPullReports()
	s.source.wantEqual(s.source.lastPulled(2), before)
	for n := 1; n <= retainedTags; n++ {
		s.target.wantEqual(s.target.newest(n), s.source.newest(n))
	}

	// The target is up to date now, so the next run has no new tags that could change the result there.
	before = s.target.lastPulled(2)
	s.owner.runMirror()
	s.owner.wantOutput("verify team/dr")
	awaitPullReports()
	s.target.wantEqual(s.target.lastPulled(2), before)
}

// pushAgain repeats the push of a tag without changing it.
func (rig *mirrorRig) pushAgain(tag string) {
	client := transfer.ForJob(rig.registry, "test") // reading the manifest is not a pull
	m, err := client.GetManifest(rig.t.Context(), appRepository, tag)
	rig.must(err)
	rig.must(rig.registry.PutManifest(rig.t.Context(), appRepository, tag, remote.Manifest{MediaType: m.MediaType, Body: m.Body}))
}

// applyRetention removes the tags that the registry's rules do not keep.
func (rig *mirrorRig) applyRetention() {
	v := rig.State().View()
	defer v.Close()
	r, err := v.Retention()
	rig.must(err)
	judgement, err := r.Judge(appRepository, func() error { return nil })
	rig.must(err)
	run := rig.do(`begin_run {repositories: "**" planned: %d}`, v.Index())
	for _, step := range judgement.Commands(run) {
		_, err := rig.Propose(rig.t.Context(), &metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: step}})
		rig.must(err)
	}
	rig.do(`end_run {run: %d}`, run)
}
