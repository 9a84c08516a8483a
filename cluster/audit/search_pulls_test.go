package audit

import (
	"strings"
	"testing"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestSearchPullsReportsOnlyLossesInItsRange(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail, start := f.open("solo"), time.Now()
		search := func(since, until time.Time) string {
			var got []string
			check(trail.SearchPulls(f.Context(), since, until, func(part *adminv1.SearchAuditResponse) error {
				for _, r := range part.GetRecords() {
					got = append(got, r.GetSubject())
				}
				got = append(got, part.GetLosses()...)
				return nil
			}))
			return strings.Join(got, ", ")
		}
		for _, subject := range []string{"first", "second"} {
			head := pull("head")
			head.Action = "manifest.head"
			trail.Record(pull(subject))
			trail.Record(head)
			check(trail.syncAndSeal(0))
			time.Sleep(time.Hour)
		}
		check((&sweeper{Trail: trail}).evict(pulls, trail.journals.sealed(pulls)[0], 2))
		trail.Record(pull("third"))
		time.Sleep(time.Hour)
		check(trail.writeNote(requests, trail.newNote(actionGap, "a crash")))

		f.wantMatch(search(start.Add(90*time.Minute), time.Now()), "third")
		f.wantMatch(search(start.Add(90*time.Minute), time.Now().Add(time.Second)), "third, .* a crash")
		f.wantMatch(search(start, time.Now()), "second, third, .* 2 pulls until .* were removed .*")
	})
}
