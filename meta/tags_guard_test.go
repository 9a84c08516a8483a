package meta

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// siege is a random world in which three admins push, move, delete and change the protection of the tags v* of one
// repository. Each command is made at one moment and applied at a later one. The judge knows nothing of Guard: it compares
// what the tags served before a command with what they serve after it.
type siege struct {
	*teller
	rng *rand.Rand
	// move and drop are who the protection lets; empty: all.
	move, drop string
	// buried is what tags named that were deleted while moving them was protected.
	buried  map[string]string
	waiting []string
	told    []string
	refused int
}

// siegeManifests are two images, an index of one, an index of that, and two signatures.
var siegeManifests = []string{"@a blobs=@x", "@b blobs=@y", "@i children=@a", "@j children=@i", "@s", "@t"}

var siegeTags = []string{"v1", "v2", "dev", "@a.sig"}

func (s *siege) pick(words ...string) string { return words[s.rng.IntN(len(words))] }

// plan makes a command by what is true now.
func (s *siege) plan() string {
	by := " repo=r as=" + s.pick("user:ann", "user:ben", "user:eve", "user:eve")
	manifest := s.pick(siegeManifests...)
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
		if index, ok := strings.CutPrefix(s.tell([]string{"removable?" + by}), "yes at "); ok {
			return "delete-repo limit=1000 judged=" + strings.TrimSpace(index) + by
		}
		return "delete-repo limit=1000" + by
	}
	return "protect name=p repos=r tags=v* " + s.pick("gone", "move=nobody", "delete=nobody", "move=nobody delete=user:ann", "move=user:ben delete=user:ann")
}

// serving is what a pull of a tag gets: the media type of each manifest and "blob" for each blob, by digest.
type serving struct {
	top   Digest
	parts map[Digest]string
}

func (s *siege) serves(tag string) serving {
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

// step applies one command, and answers how it got round the protection, if it did.
func (s *siege) step(line string) string {
	before := map[string]serving{"v1": s.serves("v1"), "v2": s.serves("v2")}
	if a := s.digest("@a"); before["v1"].parts[a]+before["v2"].parts[a] != "" {
		before["@a.sig"] = s.serves("@a.sig")
	}
	out := s.tell([]string{line})
	s.told = append(s.told, line+"\n\t"+out)
	if strings.HasPrefix(out, "immutable") {
		s.refused++
	}
	verb, a := s.words(line)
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

func (s *siege) changed(tag string, was, is serving) (moved, dropped bool) {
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

// TestNoInterleavingGetsRoundAProtectedTag is META-10. The exhibits guard-* each take one guard away.
//
//test:norace
func TestNoInterleavingGetsRoundAProtectedTag(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		s := &siege{teller: newTeller(t), rng: rand.New(rand.NewPCG(seed, 5)), buried: map[string]string{}}
		s.must("init version=5\nterm n=1 sparse\nrule name=all who=everybody role=admin repos=**\npush repo=base id=x digest=@x size=1\npush repo=base id=y digest=@y size=1")
		for range 1500 {
			for len(s.waiting) < 5 {
				s.waiting = append(s.waiting, s.plan())
			}
			i := s.rng.IntN(len(s.waiting))
			if how := s.step(s.waiting[i]); how != "" {
				t.Fatalf("seed %d: a way round the protection (move %q, delete %q): %s, after\n%s", seed, s.move, s.drop, how, fmt.Sprint(s.told[max(len(s.told)-15, 0):]))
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
func TestAJudgementOfTagsIsBounded(t *testing.T) {
	t.Parallel()
	s := newTeller(t)
	s.must("init version=5\nterm n=1")
	for i := range maxWalk / MaxTags {
		tags := make([]string, MaxTags)
		for j := range tags {
			tags[j] = fmt.Sprint("t", i, "-", j)
		}
		s.must("put repo=r digest=@m tags=" + strings.Join(tags, ","))
	}
	s.must("put repo=r digest=@m tags=v1\nprotect name=p repos=r tags=v* move=nobody")
	if out := s.tell([]string{"put repo=r digest=@m media=other"}); !strings.HasPrefix(out, "too_large") {
		t.Errorf("with a protected tag behind %d others: %s", maxWalk, out)
	}
}
