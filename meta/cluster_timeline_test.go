package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestTimelinesAndClientChanges covers META-25.
func TestTimelinesAndClientChanges(t *testing.T) {
	const (
		client = `envelope {actor {method: "socket"}} `
		freeze = `set_freeze {repositories: "app" reason: "test" ttl: 3600000000000}`
	)
	l := newTimeline(t)
	expect := func(timelines int, after, changed uint64) {
		t.Helper()
		v := l.View()
		defer v.Close()
		clock, all, err := v.Timelines()
		if err != nil || len(all) != timelines || clock.GetChangedIndex() != changed || (timelines > 0 && all[timelines-1].GetAfter() != after) {
			t.Fatalf("got %v, %v, %v; expected %d timelines, the last after %d, and a change at %d", clock, all, err, timelines, after, changed)
		}
	}
	l.do(`raise_version {version: 11}`, client+freeze)
	expect(0, 0, 0)
	l.do(client + `raise_version {version: 12}`)
	expect(1, 4, 0)
	l.do(client + freeze)
	expect(1, 4, 6)
	l.do(`envelope {actor {method: "system"}} `+freeze, client+`request_cycle {}`)
	l.expect(metav1.Kind_KIND_INVALID, client+`set_freeze {}`)
	expect(1, 4, 6)

	for i := range maxTimelines + 1 {
		index, term := l.Applied()
		e := entryOf(t, index+3, &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Limit: 1}}})
		e.Term = term + 1
		mustApply(t, l.State, LogEntry{Index: index + 2, Term: e.Term}, e)
		expect(min(i+2, maxTimelines), index, 6)
	}
}

func TestARotationWithAnOverlapIsARevocation(t *testing.T) {
	l := newRobotTimeline(t)
	l.do(raiseTo11, `raise_version {version: 12}`)
	for i, options := range []string{"", "others_expire: 9000000000000000000"} {
		l.do(issueTo("a/ci", "new"+options, options))
		v := l.View()
		clock, _, err := v.Timelines()
		v.Close()
		if err != nil || (clock.GetRevokedWallTime() != 0) != (i == 1) {
			t.Errorf("%q: got %v, %v", options, clock, err)
		}
	}
}
