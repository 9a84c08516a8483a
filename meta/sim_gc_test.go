package meta

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// worldSteps is the number of steps in one simulation.
const worldSteps = 2500

// rules are the rules that a simulation can disable. A word after a label selects one part of that invariant. GC-4 is
// META-4. "never came" is the rule that a referrer whose subject was never pushed is kept.
var rules = []string{
	"GC-1", "GC-1 running", "GC-1 ended", "GC-7 cycle", "GC-2", "GC-3 blobs", "GC-3 manifests", "GC-4", "GC-5", "GC-6 index", "GC-6 opened", "GC-6 delay", "GC-7 order", "GC-7 epoch",
	"GC-8 commit", "GC-8 head", "GC-8 grace", "GC-8 manifests", "GC-8 left", "GC-9 owner", "GC-9 swept", "GC-9 point", "GC-9 halt", "BLOB-6", "never came",
	"META-4 needed", "META-4 walk", "META-4 first", "META-4 subjects",
}

// TestNothingThatCountsIsLostWhateverTheInterleaving runs many small simulations and checks that no needed content is
// lost.
//
//test:norace
func TestNothingThatCountsIsLostWhateverTheInterleaving(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a quarter of a minute: make check has it")
	}
	seen := map[string]int{}
	worlds, share := uint64(48), 1
	if os.Getenv("BRIEF") != "" { // as by make check
		worlds, share = 12, 8
	}
	for seed := range worlds {
		w := newWorld(t, seed, "")
		for n := range worldSteps {
			w.step()
			if bad := w.violation(); bad != "" {
				t.Fatalf("seed %d, step %d: %s", seed, n, bad)
			}
		}
		for _, x := range []*world{w, w.second} {
			if x == nil {
				continue
			}
			if bad := cmp.Or(checkCounters(x.state), checkDepartures(x.state)); bad != "" {
				t.Fatalf("seed %d, cluster %s: %s", seed, x.cluster, bad)
			}
		}
		for kind, n := range w.seen {
			seen[kind] += n
		}
	}
	t.Logf("seen: %v", seen)
	for kind, least := range map[string]int{
		"KIND_CONFLICT": 1000, "KIND_UNKNOWN": 1000, "KIND_UNSUPPORTED": 10, "commit_upload": 500, "put_manifest": 300,
		"condemn_blobs": 100, "delete_untagged": 100, "forget_keys": 100, "confirm_content": 100, "mark_lost": 1,
		"complete_backup": 50, "restored": 20, "drills": 10, "adopted": 10, "adopted beyond its point": 3, "link_manifests": 30, "walks": 40, "deferred commits": 40,
	} {
		if least /= share; seen[kind] < least {
			t.Errorf("%s: only %d times, expected %d: the worlds are too tame", kind, seen[kind], least)
		}
	}
}

// firstSeeds has a known failing seed for each rule that few seeds exercise. The search starts there to save time, and
// may find another.
var firstSeeds = map[string]uint64{
	"GC-1 running": 36, "GC-1 ended": 1, "GC-7 cycle": 297,
	"GC-1": 3, "GC-2": 4, "GC-5": 12, "GC-6 index": 1, "GC-6 opened": 10, "GC-6 delay": 4, "GC-7 order": 1, "GC-7 epoch": 4, "GC-8 manifests": 4, "GC-8 left": 2,
	"GC-9 owner": 4, "GC-9 swept": 15, "GC-9 point": 24, "GC-9 halt": 52, "META-4 walk": 2, "META-4 first": 3, "META-4 subjects": 1,
}

// TestEachRuleIsNeeded disables one rule at a time, and checks that some simulation then loses needed content.
//
//test:check
//test:norace
func TestEachRuleIsNeeded(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a quarter of a minute: make test has it")
	}
	for _, rule := range rules {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			const seeds = 300
			for i := range uint64(seeds) {
				seed := (firstSeeds[rule] + i) % seeds
				w := newWorld(t, seed, rule)
				for n := range worldSteps {
					w.step()
					if bad := w.violation(); bad != "" {
						t.Logf("seed %d, step %d: %s", seed, n, bad)
						return
					}
				}
			}
			t.Fatalf("no world without %s lost anything: the test cannot see that rule", rule)
		})
	}
}

// checkDepartures looks for a record of a deleted subject that should have been removed.
func checkDepartures(s *State) (bad string) {
	v := s.View()
	defer v.Close()
	v.scan(prefixKey(nil, rangeDeparted), nil, func(k, _ []byte) bool {
		repository, rest := cutName(k[1:])
		d, _ := cutDigest(rest)
		if v.manifest(repository, d) != nil || !v.hasPrefix(inRepository(nil, rangeReferrer, repository, d)) {
			bad = fmt.Sprintf("subject %s departed from %s, but is here, or nothing refers to it", d, repository)
		}
		return true
	})
	return bad
}

// checkCounters recounts every repository and project from the rows, and checks that the reverse indexes are consistent.
func checkCounters(s *State) string {
	v := s.View()
	defer v.Close()
	bytes, manifests, tags := map[string]int64{}, map[string]int64{}, map[string]int64{}
	linked := map[string]bool{}
	link := func(repository string, d Digest) {
		key := repository + " " + string(d)
		if !linked[key] {
			linked[key] = true
			bytes[repository] += v.blob(d).GetSize()
		}
	}
	bodies := map[Digest]int64{}
	each := func(r byte, fn func(rest []byte)) {
		v.scan([]byte{r}, nil, func(k, _ []byte) bool { fn(k[1:]); return true })
	}
	each(rangeManifest, func(k []byte) {
		repository, rest := cutName(k)
		d, _ := cutDigest(rest)
		manifests[repository]++
		bodies[d]++
	})
	each(rangeTag, func(k []byte) { repository, _ := cutName(k); tags[repository]++ })
	each(rangeReference, func(k []byte) {
		d, rest := cutDigest(k)
		repository, rest := cutName(rest)
		m, _ := cutDigest(rest)
		row := v.manifest(repository, m)
		if row == nil {
			bytes["dangling reference of "+repository]++
		}
		if m != d || row.GetLarge() {
			link(repository, d)
		}
	})
	graces, graced := 0, 0
	each(rangeGrace, func(k []byte) {
		d, rest := cutDigest(k)
		repository, _ := cutName(rest)
		link(repository, d)
		graces++
	})
	each(rangeGraced, func(k []byte) {
		graced++
		repository, rest := cutName(k)
		if d, _ := cutDigest(rest); v.grace(repository, d) == nil {
			graced += 1000
		}
	})
	if graces != graced {
		return fmt.Sprintf("%d grace rows, %d graced rows", graces, graced)
	}
	for d, n := range bodies {
		var row metav1.ManifestBody
		if v.read(digestKey(nil, rangeManifestBody, d), &row); row.GetRepositories() != n {
			return fmt.Sprintf("body %s: counts %d repositories, %d have it", d, row.GetRepositories(), n)
		}
	}
	total := map[string]counterDelta{}
	bad := ""
	v.scan([]byte{rangeRepository}, nil, func(k, value []byte) bool {
		name, _ := cutName(k[1:])
		var row metav1.Repository
		v.decode(k, value, &row)
		got, want := counterDelta{row.GetBytes(), row.GetManifests(), row.GetTags()}, counterDelta{bytes[name], manifests[name], tags[name]}
		if got != want {
			bad = fmt.Sprintf("repository %s counts %+v, it holds %+v", name, got, want)
		}
		p := total[ProjectOf(name)]
		total[ProjectOf(name)] = counterDelta{p.bytes + got.bytes, p.manifests + got.manifests, p.tags + got.tags}
		delete(bytes, name)
		return true
	})
	for name, n := range bytes {
		if n != 0 && bad == "" {
			bad = fmt.Sprintf("%d bytes in %s, which is not there", n, name)
		}
	}
	for project, want := range total {
		u := v.usage(project)
		if got := (counterDelta{u.GetBytes(), u.GetManifests(), u.GetTags()}); got != want && bad == "" {
			bad = fmt.Sprintf("project %s counts %+v, it holds %+v", project, got, want)
		}
	}
	if v.err != nil {
		return v.err.Error()
	}
	return cmp.Or(bad, checkTimeIndex(v))
}
