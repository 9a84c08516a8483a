package check

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// checkStatesEqual checks I5 (META-9): nodes at the same index have the same state hash. It counts the indexes that at
// least two nodes reported.
func checkStatesEqual(states []State) Finding {
	found := Finding{Rule: "I5", Text: "at equal indexes all states are equal"}
	first, shared := map[uint64]State{}, map[uint64]bool{}
	for _, s := range states {
		if s.Hash == "" {
			continue
		}
		other, known := first[s.Index]
		switch {
		case !known:
			first[s.Index] = s
		case other.Hash != s.Hash:
			found.violatef(fmt.Sprintf("index %d", s.Index), "%s has %s at %v, %s has %s at %v", other.Node, other.Hash, other.At, s.Node, s.Hash, s.At)
		}
		if known && other.Node != s.Node && !shared[s.Index] {
			shared[s.Index] = true
			found.Judged++
		}
	}
	return found
}

// checkNodeIndexes checks the node side of I6: a node's applied index never decreases, even across restarts.
func checkNodeIndexes(states []State) Finding {
	found := Finding{Rule: "I6 nodes", Text: "the state of a node never goes back, across restarts"}
	ordered := slices.Clone(states)
	slices.SortStableFunc(ordered, func(a, b State) int { return cmp.Compare(a.At, b.At) })
	last := map[string]State{}
	for _, s := range ordered {
		before, known := last[s.Node]
		if known {
			found.Judged++
			if s.Index < before.Index {
				found.violatef(s.Node, "ready at index %d at %v, it had %d at %v", s.Index, s.At, before.Index, before.At)
				continue
			}
		}
		last[s.Node] = s
	}
	return found
}

// checkSingleLeader checks I8: each term has at most one leader.
func checkSingleLeader(leaders []Leader) Finding {
	found := Finding{Rule: "I8", Text: "at most one leader opens a term"}
	leaderOf := map[uint64]string{}
	for _, l := range leaders {
		other, known := leaderOf[l.Term]
		if !known {
			found.Judged++
			leaderOf[l.Term] = l.Node
		} else if other != l.Node {
			found.violatef(fmt.Sprintf("term %d", l.Term), "opened by %s and by %s", other, l.Node)
		}
	}
	return found
}

// checkRecovery checks I11: after the last fault, every node becomes healthy within bound, accepts writes and catches up.
func checkRecovery(recoveries []Recovery, bound time.Duration) Finding {
	found := Finding{Rule: "I11", Text: fmt.Sprintf("%v after the last fault every node is healthy, writes and lags nowhere", bound)}
	for _, r := range recoveries {
		found.Judged++
		if r.Healthy > bound {
			found.violatef(r.Node, "healthy after %v", r.Healthy)
		}
		if r.Write != "" {
			found.violatef(r.Node, "a write failed: %s", r.Write)
		}
		if r.Lag > 0 {
			found.violatef(r.Node, "its state lacks %d entries", r.Lag)
		}
	}
	return found
}

// checkResourceUse checks I12: resource usage returns to near its initial level.
func checkResourceUse(before, after []Gauge, bands map[string]Band) Finding {
	found := Finding{Rule: "I12", Text: "goroutines, descriptors, memory and disk return to a band"}
	type name struct{ node, name string }
	initial := map[name]float64{}
	for _, g := range before {
		initial[name{g.Node, g.Name}] = g.Value
	}
	for _, g := range after {
		band, checked := bands[g.Name]
		if !checked {
			continue
		}
		found.Judged++
		base := initial[name{g.Node, g.Name}] // zero for a node that did not exist at the start
		if most := base*band.Factor + band.More; g.Value > most {
			found.violatef(g.Node, "%s is %.0f, it was %.0f: at most %.0f", g.Name, g.Value, base, most)
		}
	}
	return found
}
