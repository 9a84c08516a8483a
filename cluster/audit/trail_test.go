package audit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestEachChangeIsWrittenOnceAcrossCrashesAndFormats(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.acquireLocks("a", "b")
		f.wantSearch(f.open("solo"), "lock", "a b")
		file := f.files("solo/changes.jsonl")[0]
		check(os.Truncate(file, must(os.Stat(file)).Size()-400))
		f.acquireLocks("c")
		f.run(f.open("solo", func(c *Config) { c.Format = ECS }))
		f.acquireLocks("d")
		trail := f.open("solo")
		f.wantSearch(trail, "lock", "a b c d node solo .* did not shut down cleanly.*")
		f.wantFindings(trail, "loss .* did not shut down cleanly.*")
		if all := trail.journals[changes].Segments(); all[len(all)-1].Last != 6 { // including the creation of the cluster and the node
			t.Errorf("expected 6 changes: %v", all)
		}
	})
}

func TestTrimmedEventsAreReportedAsAGap(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.acquireLocks("a")
		f.run(f.open("solo"))
		check(f.ledger.View(f.Context(), meta.Read{}, func(v *meta.View) error {
			if at, found, _ := v.Followers().Cursor("solo", "audit"); !found || at.Index == 0 {
				t.Errorf("trimming would not wait for the node: %v", at)
			}
			return nil
		}))
		other := f.open("other")
		last := f.acquireLocks("b", "c")
		f.run(other)
		f.propose(&metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Before: last, Limit: 100}}})
		f.open("new")
		trail := f.open("solo")
		f.wantSearch(trail, "lock", "a b c node solo .* were trimmed .*")
		f.wantFindings(trail, "loss solo .* were trimmed before this node saw them.*")
	})
}

func TestFloodOfDenialsIsSummarized(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		for i := range 10_001 {
			trail.Record(&Record{Action: actionLogin, Outcome: refused, UserAgent: "SECRET", Ip: fmt.Sprintf("192.0.2.%d:%d", i/10_000, i)})
		}
		found, _ := f.search(f.run(trail), &query{Outcome: refused})
		if len(found) != 102 || found[100].GetIp() != "192.0.2.1" || found[100].GetUserAgent() != "***" || found[101].GetCount() != 9900 {
			t.Errorf("got %d records, the last %v", len(found), found[len(found)-2:])
		}
	})
}

func TestAFloodFromManyAddressesIsBoundedAndCounted(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		for i := range 30_000 {
			trail.Record(&Record{Action: actionLogin, Outcome: refused, Ip: fmt.Sprintf("2001:db8::%x", i%3000)})
		}
		found, _ := f.search(f.run(trail), &query{Outcome: refused})
		var total uint64
		for _, r := range found {
			total += max(r.GetCount(), 1)
		}
		if len(found) > 2*rateTotal+rateBurst+1 || total != 30_000 {
			t.Errorf("%d records tell of %d refusals", len(found), total)
		}
	})
}

func TestAFullDiskLosesNoChangeAndCountsTheRest(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		for _, stream := range streams {
			check(os.Symlink("/dev/full", filepath.Join(f.dir, "solo", stream+".jsonl")))
		}
		f.acquireLocks("a")
		const pulled = 6000
		for range pulled {
			r := pull(strings.Repeat("x", maxText))
			r.Rule, r.Method = r.GetSubject(), r.GetSubject()
			trail.Record(r)
		}
		trail.flush()
		f.wantMatch(fmt.Sprint(trail.follower.CatchUp(f.Context()), trail.Check(f.Context())), ".*no space.*cannot write changes.*")
		check(os.RemoveAll(filepath.Join(f.dir, "solo")))
		f.wantSearch(trail, "lock", ".* cannot write its newest records.*")
		check(trail.syncAndSeal(time.Hour))
		f.wantSearch(trail, "lock", "a")
		_, lost, _, failing := trail.Figures()
		all := trail.journals[pulls].Segments()
		if kept := all[len(all)-1].Last - 1; lost == 0 || kept+lost != pulled || failing {
			t.Errorf("%d kept, %d lost, failing: %t", kept, lost, failing)
		}
		f.wantFindings(trail, fmt.Sprintf("loss .* %d pulls were not recorded.*", lost))
	})
}

// flakySink accepts a limited number of lines.
type flakySink struct {
	remaining int
	got       []string
}

func (f *flakySink) Send(_ context.Context, line []byte) error {
	if f.remaining--; f.remaining < 0 {
		return errors.New("down")
	}
	if r := decode(line); r.GetAction() == "manifest.pull" {
		f.got = append(f.got, r.GetSubject())
	}
	return nil
}

func TestSinkResumesWithoutDuplicates(t *testing.T) {
	withFixture(t, func(f *fixture) {
		sink := &flakySink{}
		f.open("solo")
		check(os.WriteFile(filepath.Join(f.dir, "solo", "flaky.position"), []byte(`{"pulls": 1}`), 0o600)) // ahead of the journal, as after a power loss
		for i, takes := range []int{4, 0, 100} {
			sink.remaining = takes
			trail := f.open("solo", func(c *Config) { c.Sinks = map[string]Sink{"flaky": sink} })
			trail.Record(pull(fmt.Sprint("a", i)))
			trail.Record(pull(fmt.Sprint("b", i)))
			time.Sleep(time.Minute)
			if err := f.run(trail).Check(f.Context()); (err == nil) != (takes == 100) {
				t.Errorf("with a sink that takes %d lines: %v", takes, err)
			}
			if lag := trail.Lag(); (lag < time.Minute) != (takes == 100) {
				t.Errorf("a sink that takes %d lines lags by %v", takes, lag)
			}
		}
		f.wantMatch(strings.Join(sink.got, " "), "a0 b0 a1 b1 a2 b2")
	})
}

func TestRecordsExpireByBothClocks(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.acquireLocks("old")
		for _, id := range []string{"gone", "solo"} {
			trail := f.open(id)
			if trail.Record(pull(id)); id == "gone" {
				f.removeNode(id)
			}
			f.run(trail)
		}
		after := func(wall, cluster time.Duration, lock string) *Trail {
			time.Sleep(wall)
			f.skew += cluster - wall
			f.acquireLocks(lock)
			return f.run(f.open("solo"))
		}
		f.propose(&metav1.Command{Kind: &metav1.Command_KeepAudit{KeepAudit: &metav1.KeepAudit{Keep: int64(10 * day)}}})
		f.wantSearch(after(9*day, 9*day, "a"), "pull", "gone solo")
		f.wantSearch(after(3*day, 0, "b"), "pull", "gone solo")
		trail := after(0, 3*day, "c")
		f.wantSearch(trail, "pull", "")
		f.wantFindings(trail, "")
		trail = after(0, 30*day, "d")
		f.wantSearch(trail, "lock", "a b c d")
		f.wantFindings(trail, "")
		found, _ := f.search(trail, &query{Action: actionExpire})
		f.wantMatch(found[0].GetReason(), "kept for 10 days, last set by user:ann .*")
	})
}

func TestMaxSizeEvictsPullsFirst(t *testing.T) {
	for _, backups := range []bool{true, false} {
		withFixture(t, func(f *fixture) {
			if f.acquireLocks("a"); !backups {
				f.archive = nil
			}
			trail := f.open("solo", func(c *Config) { c.MaxSize = 4000 })
			for i := range 20 {
				trail.Record(pull(fmt.Sprint(i)))
				check(errors.Join(trail.follower.CatchUp(f.Context()), trail.syncAndSeal(0), trail.shipper.ship(f.Context())))
			}
			f.wantSearch(f.run(trail), "lock", "a")
			if _, lost, size, _ := trail.Figures(); size > 4000 || len(f.files("solo/pulls*")) > 15 || (lost == 0) != backups {
				t.Errorf("%d bytes, %d records lost", size, lost)
			}
			if backups {
				f.wantSearch(trail, "pull", `0( \d+){19}`)
				f.wantFindings(trail, "")
			} else {
				f.wantFindings(trail, "loss .* pulls until .* were removed before their time.*")
			}
		})
	}
}

func TestEarlyShutdownShipsNothing(t *testing.T) {
	withFixture(t, func(f *fixture) {
		ending := make(chan struct{})
		time.AfterFunc(10*time.Second, func() { close(ending) })
		f.run(f.open("solo", func(c *Config) { c.Ending, c.Rotate = ending, time.Second }))
		for o := range f.archive.List(f.Context(), objectname.AuditPrefix, "") {
			t.Errorf("shipped %s", o.Key)
		}
	})
}
