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

// electionsFile persists the elections that the node has won, so that the history of a crashing leader is not lost.
const electionsFile = "elections.json"

// electionsKept is the length of a node's election history.
const electionsKept = 32

// Election describes how a node became the leader.
type Election struct {
	Term uint64
	At   time.Time
	// NodeID is the winner.
	NodeID string
	Cause  pulse.Cause
	// Silence is how long the previous leader had not been heard from. It is 0 unless that caused the election.
	Silence time.Duration
}

// elections is the history of the elections that this node has won. It is safe for concurrent use.
type elections struct {
	mu   sync.Mutex // guards the fields below
	last []Election
	// won counts the elections since the process started.
	won map[pulse.Cause]uint64
}

// load reads the history that an earlier process saved in dir.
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

// save writes the history to dir. It must not be called concurrently.
func (e *elections) save(dir string) error {
	e.mu.Lock()
	last := slices.Clone(e.last)
	e.mu.Unlock()
	return disk.WriteJSON(filepath.Join(dir, electionsFile), last)
}

func (e *elections) add(election Election) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last = append(e.last, election)
	e.last = e.last[max(0, len(e.last)-electionsKept):]
	if e.won == nil {
		e.won = map[pulse.Cause]uint64{}
	}
	e.won[election.Cause]++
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

// ElectionsWon returns the number of elections that this node has won since it started, with an entry for every cause.
func (n *Node) ElectionsWon() map[pulse.Cause]uint64 {
	n.elections.mu.Lock()
	defer n.elections.mu.Unlock()
	out := make(map[pulse.Cause]uint64, len(pulse.Causes))
	for _, c := range pulse.Causes {
		out[c] = n.elections.won[c]
	}
	return out
}

// Silence returns the longest gap between two heartbeats from a leader in the last one to two minutes. Heartbeats are
// sent every 0.4 s. It returns 0 if this node was the leader throughout.
func (n *Node) Silence() time.Duration { return n.pulse.Silence() }

// electionsOf extracts a member's election history from its Health response.
func electionsOf(id string, h *clusterv1.HealthResponse, now time.Time) []Election {
	var out []Election
	for _, e := range h.GetElections() {
		out = append(out, Election{Term: e.GetTerm(), At: now.Add(-time.Duration(e.GetAge())), NodeID: id,
			Cause: pulse.Cause(e.GetCause()), Silence: time.Duration(e.GetSilence())})
	}
	return out
}

// latestElections merges the members' election histories, newest first.
func latestElections(members []Member) []Election {
	var all []Election
	for _, m := range members {
		all = append(all, m.elections...)
	}
	slices.SortFunc(all, func(a, b Election) int { return cmp.Compare(b.Term, a.Term) })
	return all[:min(len(all), electionsKept)]
}
