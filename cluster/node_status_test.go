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

func TestVotersWithoutLeaderContactAddNoTolerance(t *testing.T) {
	// A voter is healthy (h), responds without recent contact with a leader (s), or is down (d).
	for voters, want := range map[string]int{"hhh": 1, "hhs": 0, "sss": 0, "sdd": -1} {
		var members []Member
		for _, state := range voters {
			m := Member{Voter: true, Reachable: state != 'd'}
			if state == 's' {
				m.Heard = maxReadyAge
			}
			members = append(members, m)
		}
		if got := toleranceOf(members, false); got != want {
			t.Errorf("%s: got %d, want %d", voters, got, want)
		}
	}
}
