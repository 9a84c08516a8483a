package cluster

import "testing"

func TestVotersWithLittleSpaceKeepTheQuorumButAreNoSpares(t *testing.T) {
	// A voter is healthy (h), low on space (l) or down (d).
	for voters, want := range map[string]int{"hhh": 1, "hhl": 0, "hll": 0, "l": 0, "hld": 0, "hdd": -1, "hhhhl": 1} {
		var members []Member
		for _, state := range voters {
			members = append(members, Member{Voter: true, Reachable: state != 'd', LowOnSpace: state == 'l'})
		}
		if got := toleranceOf(members, true); got != want {
			t.Errorf("%s: got %d, want %d", voters, got, want)
		}
	}
}
