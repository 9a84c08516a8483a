package cluster

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// logPoint is a log index, and the leader's wall time at that index in Unix nanoseconds.
type logPoint struct {
	Index uint64 `json:"index"`
	Time  int64  `json:"time"`
}

// lastChange returns the last client change up to the index last. After a crash, only the log may have it. Raft must not be running.
func (s *storage) lastChange(last uint64) (logPoint, error) {
	v := s.state.View()
	defer v.Close()
	for i := last; i > max(v.Index(), s.state.Witness().GetIndex()); i-- {
		var stored raft.Log
		if err := s.logs.GetLog(i, &stored); err != nil {
			return logPoint{}, fmt.Errorf("read entry %d: %w", i, err)
		}
		var entry metav1.Entry
		decoded := stored.Type == raft.LogCommand && proto.Unmarshal(stored.Data, &entry) == nil
		if decoded && slices.ContainsFunc(entry.GetCommands(), meta.IsClientChange) {
			return logPoint{i, entry.GetWallTime()}, nil
		}
	}
	clock, _, err := v.Timelines()
	return logPoint{clock.GetChangedIndex(), clock.GetChangedWallTime()}, err
}

// timelines returns the starts of the state's timelines (META-25), oldest first.
func (r *roster) timelines() (starts []logPoint) {
	v := r.state.View()
	defer v.Close()
	_, all, _ := v.Timelines() // Health checks report an unreadable state.
	for _, t := range all {
		starts = append(starts, logPoint{t.GetAfter() + 1, t.GetWallTime()})
	}
	return starts
}

// lacks reports whether the node's history has a leader at the index of a change that was elected after that change.
func (r peerReport) lacks(change logPoint) bool {
	for _, start := range slices.Backward(r.Timelines) {
		if start.Index <= change.Index {
			return start.Time > change.Time
		}
	}
	return false
}
