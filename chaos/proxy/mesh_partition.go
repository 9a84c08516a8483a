package proxy

import "slices"

// This file builds the sets of pairs for network partitions. A line carries only the connections that one node dials, so
// separating two nodes requires a fault on both of their lines.

// Apart returns the pairs between the groups in both directions, which form a symmetric partition. A node that is in no
// group stays connected to all, and so bridges the groups.
func Apart(groups ...[]string) (pairs []Pair) {
	for i, group := range groups {
		for j, other := range groups {
			if i == j {
				continue
			}
			pairs = append(pairs, Between(group, other)...)
		}
	}
	return pairs
}

// Between returns the pairs on which the nodes in from dial the nodes in to. On its own this is an asymmetric partition:
// connections in the opposite direction still work.
func Between(from, to []string) (pairs []Pair) {
	for _, a := range from {
		for _, b := range to {
			if a != b {
				pairs = append(pairs, Pair{a, b})
			}
		}
	}
	return pairs
}

// Ring returns all pairs except those from each node to the next, so that each node can dial only its successor.
func Ring(nodes []string) (pairs []Pair) {
	for i, from := range nodes {
		next := nodes[(i+1)%len(nodes)]
		for _, to := range nodes {
			if to != from && to != next {
				pairs = append(pairs, Pair{from, to})
			}
		}
	}
	return pairs
}

// Without returns a copy of names with one name removed.
func Without(names []string, excluded string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == excluded })
}
