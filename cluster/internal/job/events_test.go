package job

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newLedger returns a ledger and its events, of which there are more than five.
func newLedger(t *testing.T) (*meta.Solo, []meta.EventItem) {
	ledger := metatest.NewSolo(t, metatest.Now)
	for i := range 5 {
		_, err := Propose(t.Context(), ledger, "system:test", &metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
			Repository: "app", Digest: fmt.Appendf(nil, "\x01%032d", i), MediaType: "m", Body: []byte("b"), Size: 1,
		}}})
		must(t, err)
	}
	v := ledger.State().View()
	defer v.Close()
	events, _, err := v.Events(meta.EventCursor{}, 100)
	must(t, err)
	return ledger, events
}

func TestProposeRecordsTheSystemActor(t *testing.T) {
	_, events := newLedger(t)
	if e := events[len(events)-1]; e.GetActor() != "system:test" || e.GetMethod() != "system" {
		t.Errorf("got the event %v", e.Event)
	}
}

func TestReadEvents(t *testing.T) {
	ledger, events := newLedger(t)
	v := ledger.State().View()
	defer v.Close()
	for name, c := range map[string]struct{ maxPages, accept, want int }{
		"all":        {100, 100, len(events)},
		"page limit": {2, 100, 4},
		"rejected":   {100, 3, 3},
	} {
		var cursor meta.EventCursor
		var got []meta.EventItem
		calls := 0
		more, err := ReadEvents(v, &cursor, 2, c.maxPages, func(e meta.EventItem) bool {
			if calls++; calls == c.accept+1 { // rejects only once
				return false
			}
			got = append(got, e)
			return true
		})
		must(t, err)
		inOrder := slices.EqualFunc(got, events[:c.want], func(a, b meta.EventItem) bool { return a.EventCursor == b.EventCursor })
		if !inOrder || cursor != events[c.want-1].EventCursor || more != (c.want < len(events)) {
			t.Errorf("%s: read %d events up to %v, more = %v; want the first %d", name, len(got), cursor, more, c.want)
		}
	}
}

func TestSkipTrimmed(t *testing.T) {
	ledger, events := newLedger(t)
	trim := &metav1.TrimEvents{Before: events[len(events)-1].Index, Limit: 3}
	_, err := Propose(t.Context(), ledger, "system:test", &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: trim}})
	must(t, err)
	v := ledger.State().View()
	defer v.Close()

	cursor := events[0].EventCursor
	want := Gap{After: cursor, Through: events[2].EventCursor, Until: time.Unix(0, events[2].GetWallTime())}
	if gap, err := SkipTrimmed(v, &cursor); err != nil || gap == nil || *gap != want || cursor != want.Through {
		t.Fatalf("got %v, %v and the cursor %v, want %v", gap, err, cursor, want)
	}
	if gap, err := SkipTrimmed(v, &cursor); err != nil || gap != nil {
		t.Errorf("second call: got %v, %v, want no gap", gap, err)
	}
}
