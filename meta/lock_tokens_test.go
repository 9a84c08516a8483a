package meta

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
)

// tokenAfter returns the fencing token that a state would grant after some more log entries.
func tokenAfter(t *testing.T, s *State, entries uint64) uint64 {
	v := s.View()
	defer v.Close()
	tokens, err := v.FencingTokens()
	closed(t, err)
	return tokens.At(v.Index() + entries)
}

func TestFencingTokensIncreaseAcrossAnySequenceOfRestores(t *testing.T) {
	for _, version := range []uint32{version11, NewestVersion} {
		l := newTimeline(t)
		l.do(fmt.Sprintf(`raise_version {version: %d}`, version))
		states, now := []*State{l.State}, time.Date(2250, 1, 1, 0, 0, 0, 0, time.UTC)
		restore := func(source int) {
			to, id := aRestoration, fmt.Sprint("r", len(states))
			to.ClusterID, to.Epoch, to.WallTime = id, id, now.UnixNano()
			highest := tokenAfter(t, states[len(states)-1], 100_000)
			s := restored(t, imported(t, states[source]), to)
			if got := tokenAfter(t, s, 1); got <= highest || got >= 1<<53 {
				t.Errorf("version %d, restore %s of state %d: got token %d after %d", version, id, source, got, highest)
			}
			states = append(states, s)
		}
		for _, source := range []int{0, 0, 2, 3, 0, 4, 1} {
			now = now.Add(time.Second)
			restore(source)
		}
		now = now.Add(-time.Hour) // A restore of the latest cluster tolerates a clock that was reset.
		restore(len(states) - 1)
	}
}

func TestANewIncarnationRaisesFencingTokensFromVersion12(t *testing.T) {
	for _, command := range []string{`raise_incarnation {incarnation: 5 node_id: "n"}`, `resume_webhooks {incarnation: 5 life: "a"}`} {
		for version, want := range map[int]bool{11: false, 12: true} {
			l := newTimeline(t)
			l.do(fmt.Sprintf(`raise_version {version: %d}`, version), asRestore+prototext.Format(PauseOutdated("of a test", hour)))
			lost := tokenAfter(t, l.State, 100_000)
			l.do(command)
			if got := tokenAfter(t, l.State, 1); (got > lost) != want {
				t.Errorf("%s at version %d: got token %d after %d", command, version, got, lost)
			}
		}
	}
}
