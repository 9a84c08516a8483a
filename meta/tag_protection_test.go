package meta

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// protectionSim is a randomized simulation in which three admins push, move and delete the tags v* of one repository, and
// change their protection. Each command is created at one index and applied at a later one. The check is independent of
// Guard: it compares what the tags served before and after each command.
type protectionSim struct {
	*storyRunner
	rng *rand.Rand
	// move and drop are the subjects that the protection allows. Empty means all.
	move, drop string
	// buried holds the last content of tags that were deleted while moving them was protected.
	buried  map[string]string
	waiting []string
	told    []string
	refused int
}

// protectionManifests are two images, an index of one of them, an index of that index, and two signatures.
var protectionManifests = []string{"@a blobs=@x", "@b blobs=@y", "@i children=@a", "@j children=@i", "@s", "@t"}

var siegeTags = []string{"v1", "v2", "dev", "@a.sig"}

func (s *protectionSim) pick(words ...string) string { return words[s.rng.IntN(len(words))] }

// plan creates a command from the current state.
func (s *protectionSim) plan() string {
	by := " repo=r as=" + s.pick("user:ann", "user:ben", "user:eve", "user:eve")
	manifest := s.pick(protectionManifests...)
	switch n := s.rng.IntN(20); {
	case n < 8:
		return "put digest=" + manifest + " tags=" + s.pick(append([]string{"", "", "dev,v1"}, siegeTags...)...) + s.pick("", "", "", " media=other") + by
	case n < 10:
		return "mount source=base digest=" + s.pick("@x", "@y") + by
	case n < 13:
		return "delete-tag tag=" + s.pick(siegeTags...) + by
	case n < 15:
		return "delete-manifest digest=" + manifest + by
	case n < 16:
		return "delete-blob digest=" + s.pick("@x", "@y") + by
	case n < 18:
		if index, ok := strings.CutPrefix(s.runEntry([]string{"removable?" + by}), "yes at "); ok {
			return "delete-repo limit=1000 judged=" + strings.TrimSpace(index) + by
		}
		return "delete-repo limit=1000" + by
	}
	return "protect name=p repos=r tags=v* " + s.pick("gone", "move=nobody", "delete=nobody", "move=nobody delete=user:ann", "move=user:ben delete=user:ann")
}

// serving is what a pull of a tag returns: the media type of each manifest and "blob" for each blob, by digest.
type serving struct {
	top   Digest
	parts map[Digest]string
}

func (s *protectionSim) serves(tag string) serving {
	v := s.state.View()
	defer v.Close()
	row, _ := v.Tag("r", s.tag(tag))
	out := serving{Digest(row.GetDigest()), map[Digest]string{}}
	for next := [][]byte{row.GetDigest()}; len(next) > 0; next = next[1:] {
		m, err := v.Manifest("r", Digest(next[0]))
		if err != nil {
			continue
		}
		out.parts[Digest(next[0])], next = m.GetMediaType(), append(next, m.GetChildren()...)
		for _, b := range m.GetBlobs() {
			if _, err := v.Blob("r", Digest(b)); err == nil {
				out.parts[Digest(b)] = "blob"
			}
		}
	}
	return out
}

// step applies one command, and returns how it bypassed the protection, or "".
func (s *protectionSim) step(line string) string {
	before := map[string]serving{"v1": s.serves("v1"), "v2": s.serves("v2")}
	if a := s.digest("@a"); before["v1"].parts[a]+before["v2"].parts[a] != "" {
		before["@a.sig"] = s.serves("@a.sig")
	}
	out := s.runEntry([]string{line})
	s.told = append(s.told, line+"\n\t"+out)
	if strings.HasPrefix(out, "immutable") {
		s.refused++
	}
	verb, a := s.parseLine(line)
	for tag, was := range before {
		moved, dropped := s.changed(tag, was, s.serves(tag))
		if moved && s.move != "" && s.move != a.str("as") {
			return tag + " was moved"
		}
		if dropped && s.drop != "" && s.drop != a.str("as") {
			return tag + " lost what it served"
		}
	}
	if verb == "protect" && strings.HasPrefix(out, "ok") {
		s.move, s.drop = a.str("move"), a.str("delete")
	}
	return ""
}

func (s *protectionSim) changed(tag string, was, is serving) (moved, dropped bool) {
	switch {
	case was.top == "" && is.top != "":
		last, buried := s.buried[tag]
		delete(s.buried, tag)
		return buried && last != is.top.String()+is.parts[is.top], false
	case is.top == "" && was.top != "" && s.move != "" && tag[0] == 'v':
		s.buried[tag] = was.top.String() + was.parts[was.top]
	case is.top != "" && is.top != was.top:
		return true, false
	}
	for d, kind := range was.parts {
		dropped = dropped || is.parts[d] == ""
		moved = moved || is.parts[d] != "" && is.parts[d] != kind
	}
	return moved, dropped
}

// This test checks META-10. Each of the patches chaos/exhibits/guard-* removes one check and must make it fail.
//
//test:norace
//test:no-replay
func TestNoInterleavingGetsRoundAProtectedTag(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		s := &protectionSim{storyRunner: newStoryRunner(t), rng: rand.New(rand.NewPCG(seed, 5)), buried: map[string]string{}}
		s.must("init version=5\nterm n=1 sparse\nrule name=all who=everybody role=admin repos=**\npush repo=base id=x digest=@x size=1\npush repo=base id=y digest=@y size=1")
		for range 1500 {
			for len(s.waiting) < 5 {
				s.waiting = append(s.waiting, s.plan())
			}
			i := s.rng.IntN(len(s.waiting))
			if bypass := s.step(s.waiting[i]); bypass != "" {
				t.Fatalf("seed %d: a way round the protection (move %q, delete %q): %s, after\n%s", seed, s.move, s.drop, bypass, fmt.Sprint(s.told[max(len(s.told)-15, 0):]))
			}
			s.waiting = slices.Delete(s.waiting, i, i+1)
		}
		if s.refused < 50 || s.refused > 750 {
			t.Errorf("seed %d: the protection refused %d commands: the world asks too little", seed, s.refused)
		}
		if batched := hashOf(replay(t, s.log, func(n int) int { return min(n, 40) })); batched != hashOf(s.state) {
			t.Errorf("seed %d: in batches the log gives another state", seed)
		}
	}
}

//test:norace
func TestTagProtectionCheckIsBounded(t *testing.T) {
	t.Parallel()
	s := newStoryRunner(t)
	s.must("init version=5\nterm n=1")
	for i := range maxWalk / MaxTags {
		tags := make([]string, MaxTags)
		for j := range tags {
			tags[j] = fmt.Sprint("t", i, "-", j)
		}
		s.must("put repo=r digest=@m tags=" + strings.Join(tags, ","))
	}
	s.must("put repo=r digest=@m tags=v1\nprotect name=p repos=r tags=v* move=nobody")
	if out := s.runEntry([]string{"put repo=r digest=@m media=other"}); !strings.HasPrefix(out, "too_large") {
		t.Errorf("with a protected tag behind %d others: %s", maxWalk, out)
	}
}
