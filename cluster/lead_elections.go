package cluster

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// electionsFile has the elections that a node has won, since those of a leader that crashes again and again say most.
const electionsFile = "elections.json"

// electionsKept is how many elections a node remembers that it has won.
const electionsKept = 32

// Election is how a node came to lead.
type Election struct {
	Term uint64
	At   time.Time
	// NodeID is the winner.
	NodeID string
	Cause  pulse.Cause
	// Silence is for how long the leader before had been silent; 0 unless that was the cause.
	Silence time.Duration
}

// elections are those that this node has won. Safe for concurrent use.
type elections struct {
	mu   sync.Mutex // guards what follows
	last []Election
	// won counts since the start of the process.
	won map[pulse.Cause]uint64
}

// load takes over what an earlier process saved in a data directory.
func (e *elections) load(dir string) error {
	var saved []Election
	if err := disk.ReadJSON(filepath.Join(dir, electionsFile), &saved); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last = saved
	return nil
}

// save is for one goroutine at a time.
func (e *elections) save(dir string) error {
	e.mu.Lock()
	last := slices.Clone(e.last)
	e.mu.Unlock()
	return disk.WriteJSON(filepath.Join(dir, electionsFile), last)
}

func (e *elections) add(one Election) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last = append(e.last, one)
	e.last = e.last[max(0, len(e.last)-electionsKept):]
	if e.won == nil {
		e.won = map[pulse.Cause]uint64{}
	}
	e.won[one.Cause]++
}

func (e *elections) toWire(now time.Time) []*clusterv1.Election {
	e.mu.Lock()
	defer e.mu.Unlock()
	out := make([]*clusterv1.Election, len(e.last))
	for i, l := range e.last {
		out[i] = &clusterv1.Election{Term: l.Term, Age: int64(now.Sub(l.At)), Cause: string(l.Cause), Silence: int64(l.Silence)}
	}
	return out
}

// ElectionsWon counts the elections that this node has won since its start, by cause; all causes are there.
func (n *Node) ElectionsWon() map[pulse.Cause]uint64 {
	n.elections.mu.Lock()
	defer n.elections.mu.Unlock()
	out := make(map[pulse.Cause]uint64, len(pulse.Causes))
	for _, c := range pulse.Causes {
		out[c] = n.elections.won[c]
	}
	return out
}

// Silence is the longest between two heartbeats of a leader in the last minute or two; 0 on who led all the while. They come every
// 0.4 s.
func (n *Node) Silence() time.Duration { return n.pulse.Silence() }

// electionsOf are those that a member remembers.
func electionsOf(id string, h *clusterv1.HealthResponse, now time.Time) []Election {
	var out []Election
	for _, e := range h.GetElections() {
		out = append(out, Election{Term: e.GetTerm(), At: now.Add(-time.Duration(e.GetAge())), NodeID: id,
			Cause: pulse.Cause(e.GetCause()), Silence: time.Duration(e.GetSilence())})
	}
	return out
}

// latest are the elections that all members remember, the last one first.
func latest(members []Member) []Election {
	var all []Election
	for _, m := range members {
		all = append(all, m.elections...)
	}
	slices.SortFunc(all, func(a, b Election) int { return cmp.Compare(b.Term, a.Term) })
	return all[:min(len(all), electionsKept)]
}
