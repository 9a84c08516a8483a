package cluster

import (
	"maps"
	"sync"
	"time"

	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// absences records since when members have not responded to a leader. The leader sends its records with each Health request, so that
// its successor continues to count. Otherwise a dead voter would never expire if leaders change more often than Config.DeadForget.
// The zero value is ready for concurrent use.
type absences struct {
	mu    sync.Mutex // guards since
	since map[string]time.Time
}

// update records that exactly the given members are absent now, and reports whether that changed the records.
func (a *absences) update(absent []string) (changed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	since := map[string]time.Time{}
	for _, id := range absent {
		at, known := a.since[id]
		if !known {
			at = time.Now()
		}
		since[id] = at
	}
	changed = !maps.Equal(a.since, since)
	a.since = since
	return changed
}

// exceeds reports whether the member has been absent for longer than limit.
func (a *absences) exceeds(id string, limit time.Duration) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, absent := a.since[id]
	return absent && time.Since(at) > limit
}

// toWire returns the records as durations, which do not depend on the receiver's clock.
func (a *absences) toWire() *clusterv1.Absences {
	a.mu.Lock()
	defer a.mu.Unlock()
	durations := map[string]int64{}
	for id, at := range a.since {
		durations[id] = int64(time.Since(at))
	}
	return &clusterv1.Absences{Durations: durations}
}

// replace replaces the records with the leader's.
func (a *absences) replace(leaders *clusterv1.Absences) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.since = map[string]time.Time{}
	for id, d := range leaders.GetDurations() {
		a.since[id] = time.Now().Add(-time.Duration(d))
	}
}
