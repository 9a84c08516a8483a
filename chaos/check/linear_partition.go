package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// longPartition is the target number of operations in one search. Longer partitions are split at operations that overlap
// no other and that determine the state.
const longPartition = 300

// partition is a part of a history that can be checked for linearizability on its own.
type partition struct {
	model, name string
	keys        []string
	ops         []*Operation
	build       func(initial []string) porcupine.Model
	// stateAfter returns the state after an operation that overlaps no other, if the operation determines it. If
	// stateAfter is nil, the partition is never split.
	stateAfter func(*Operation) (string, bool)
	// bound derives time bounds and ranks for operations with unknown outcomes.
	bound func([]*Operation) []boundedOp
}

// boundedOp is an operation with the constraints that the search applies to it.
type boundedOp struct {
	*Operation
	until time.Duration // the latest time at which it can take effect
	// rank determines which searches omit the operation. Omitting an operation with an unknown outcome is always sound: a
	// linearization without it stays valid when it is appended at the end. A history that fails without it is searched
	// again with it.
	rank int
}

// Ranks of operations. A search at a given rank omits the operations of that rank and higher.
const (
	rankRequired = iota
	rankOptional // omitted from the first search only
	rankUnlikely // omitted from the first two searches
	rankAll      // no operation has this rank, so this search omits nothing
)

// end returns the latest time at which o can take effect, based only on its own response.
func (o *Operation) end() time.Duration {
	if o.Outcome == Unknown {
		return never
	}
	return o.Return
}

// segment is the input of one Porcupine search.
type segment struct {
	model porcupine.Model
	ops   []porcupine.Operation
}

// segments splits the operations below the given rank into segments.
func (p *partition) segments(ops []boundedOp, rank int) []segment {
	var left []boundedOp
	for _, o := range ops {
		if o.rank < rank {
			left = append(left, o)
		}
	}
	slices.SortStableFunc(left, func(a, b boundedOp) int { return cmp.Compare(a.Call, b.Call) })
	initial := make([]string, len(p.keys))
	var out []segment
	var latest time.Duration // the latest time at which an earlier operation can take effect
	for from, i := 0, 0; i < len(left); i++ {
		last := i == len(left)-1
		isolated := (i == 0 || latest < left[i].Call) && (last || left[i].until < left[i+1].Call)
		latest = max(latest, left[i].until)
		state, determined := "", false
		if p.stateAfter != nil && isolated && i-from+1 >= longPartition/2 {
			state, determined = p.stateAfter(left[i].Operation)
		}
		if determined || last {
			out = append(out, segment{p.build(initial), toPorcupine(left[from : i+1])})
			initial, from = []string{state}, i+1
		}
	}
	return out
}

func toPorcupine(ops []boundedOp) []porcupine.Operation {
	out := make([]porcupine.Operation, len(ops))
	for i, o := range ops {
		out[i] = porcupine.Operation{ClientId: o.Client, Input: o.Operation, Call: int64(o.Call), Return: int64(o.until)}
	}
	return out
}
