package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// parseCandidates parses one member per letter: l is the leader, v a healthy voter, u an unhealthy voter, d a dead voter,
// e an expired voter, s a ready non-voter, n a non-voter that is not ready, and x a dead non-voter.
func parseCandidates(text string) []candidate {
	var all []candidate
	for i, kind := range text {
		c := candidate{id: fmt.Sprintf("%c%d", kind, i), since: time.Unix(int64(i), 0)}
		c.leader = kind == 'l'
		c.voter = strings.ContainsRune("lvude", kind)
		c.healthy = strings.ContainsRune("lvs", kind)
		c.ready = strings.ContainsRune("lvs", kind)
		c.dead = strings.ContainsRune("dex", kind)
		c.expired = kind == 'e'
		all = append(all, c)
	}
	return all
}

func TestVotersAreChosen(t *testing.T) {
	for _, c := range []struct {
		members         string
		most            int
		promote, demote string
		why             string
	}{
		{"l", 5, "", "", "alone"},
		{"ls", 5, "s1", "", "two: either disk may be lost"},
		{"ln", 5, "", "", "not ready yet"},
		{"lvs", 5, "s2", "", "three"},
		{"lss", 5, "s1 s2", "", "three at once"},
		{"lvvs", 5, "", "", "a fourth vote tolerates no more"},
		{"lvvss", 5, "s3 s4", "", "five"},
		{"lvvvvss", 5, "", "", "the rest stands by"},
		{"lvvv", 5, "", "v3", "four become three, and one stands by"},
		{"lvvu", 5, "", "u3", "the unhealthy one first"},
		{"lvd", 5, "", "", "a dead voter stays while nobody stands by"},
		{"lvds", 5, "s3", "d2", "and loses its vote to who does"},
		{"lvdn", 5, "", "", "not to who is not ready"},
		{"lvus", 5, "", "", "one that may only be restarting keeps it"},
		{"lvdx", 5, "", "", "the dead do not replace the dead"},
		{"lvvdd", 5, "", "", "two dead of five, nobody stands by"},
		{"lvvdds", 5, "s5", "d4", "one stands by for one"},
		{"lvvddss", 5, "s5 s6", "d3 d4", "two for two"},
		{"lvvd", 5, "", "d3", "an even number with a dead one becomes odd"},
		{"lvvee", 5, "", "e3 e4", "five shrink to three"},
		{"lvvve", 5, "", "e4 v3", "four remain, and one of them stands by"},
		{"lvved", 5, "", "d4 e3", "a dead voter is demoted before a healthy one"},
		{"lvvves", 5, "s5", "e4", "a replacement keeps five"},
		{"lve", 5, "", "", "never below three"},
		{"lvvvvve", 7, "", "e6 v5", "seven shrink to five"},
		{"lvvveed", 7, "", "e4 e5", "the expired voters first"},
		{"lvvveee", 7, "", "e4 e5 e6", "the healthy fourth voter follows in the next pass"},
		{"lvvvv", 3, "", "v3 v4", "fewer are wanted"},
		{"lvvvvvvvv", 3, "", "v5 v6 v7 v8", "at most a minority in one pass"},
		{"vvl", 1, "", "v1", "one at a time, and never the leader"},
	} {
		promote, demote := chooseVoters(parseCandidates(c.members), c.most)
		slices.Sort(demote)
		if p, d := strings.Join(promote, " "), strings.Join(demote, " "); p != c.promote || d != c.demote {
			t.Errorf("%s of %d (%s): promote %q, demote %q; expected %q and %q", c.members, c.most, c.why, p, d, c.promote, c.demote)
		}
	}
}

// TestChoosingVotersNeverCostsTheQuorum checks chooseVoters with random memberships.
func TestChoosingVotersNeverCostsTheQuorum(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		text := "l"
		for range rng.IntN(9) {
			text += string("vvvudessnx"[rng.IntN(10)])
		}
		most := 1 + 2*rng.IntN(3)
		members := parseCandidates(text)
		healthy, voting := tally(members)
		if failureTolerance(healthy, voting) < 0 {
			continue // the leader would have lost its quorum
		}
		promote, demote := chooseVoters(members, most)
		wasted, spared := false, false
		for i, m := range members {
			loses := slices.Contains(demote, m.id)
			wasted = wasted || loses && m.healthy
			spared = spared || m.voter && !m.healthy && !loses
			members[i].voter = m.voter && !loses || slices.Contains(promote, m.id)
			if loses && m.leader || members[i].voter && !m.voter && !m.ready {
				t.Fatalf("%s of %d: promote %v, demote %v", text, most, promote, demote)
			}
		}
		after, left := tally(members)
		switch {
		case failureTolerance(after, left) < 0:
			t.Fatalf("%s of %d: promote %v, demote %v: %d of %d voters are healthy", text, most, promote, demote, after, left)
		case wasted && spared:
			t.Fatalf("%s of %d: demote %v: a healthy voter before one that is not", text, most, demote)
		case len(demote) > max(1, (voting-1)/2):
			t.Fatalf("%s of %d: %d of %d voters lose their vote at once", text, most, len(demote), voting)
		}
	}
}

// tally returns the number of healthy voters and of all voters.
func tally(members []candidate) (healthy, voting int) {
	for _, m := range members {
		if m.voter {
			voting++
			if m.healthy {
				healthy++
			}
		}
	}
	return healthy, voting
}

func TestCheckRemoval(t *testing.T) {
	for _, c := range []struct {
		before, left, healthy int
		force                 bool
		want                  string
	}{
		{0, 0, 0, true, "is the last voter"},
		{1, 2, 2, false, "no further voter failure (2 voters are left)"},
		{1, 2, 2, true, ""},
		{0, 1, 1, false, ""}, // one of two voters
		{0, 2, 2, false, ""}, // the dead voter of three
		{0, 2, 1, false, "only 1 of 2 voters are reachable"},
		{0, 2, 1, true, ""},
		{2, 4, 4, false, ""},
		{1, 3, 3, false, ""}, // a non-voter takes its place
	} {
		got := checkRemoval("n", c.before, c.left, c.healthy, c.force)
		if (got == nil) != (c.want == "") || got != nil && !strings.Contains(got.Error(), c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestABrokenLinkCountsUnlessOneOfItsEndsIsRemoved(t *testing.T) {
	members := []Member{{Node: &metav1.Node{Id: "a"}}, {Node: &metav1.Node{Id: "b"}}, {Node: &metav1.Node{Id: "c"}}}
	for _, broken := range [][][]string{{nil, {"c"}, {"b"}}, {nil, nil, {"b"}}} {
		for removed, want := range map[string]int{"": 2, "a": 1, "b": 2, "c": 2} {
			if got := countConnected(members, broken, removed); got != want {
				t.Errorf("%v without %q: got %d, want %d", broken, removed, got, want)
			}
		}
	}
}
