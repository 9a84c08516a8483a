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

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestEachChangeIsWrittenOnceAcrossCrashesAndFormats(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.change("a", "b")
		s.finds(s.open("solo"), "lock", "a b")
		file := s.files("solo/changes.jsonl")[0]
		check(os.Truncate(file, must(os.Stat(file)).Size()-400))
		s.change("c")
		s.run(s.open("solo", func(c *Config) { c.Format = ECS }))
		s.change("d")
		trail := s.open("solo")
		s.finds(trail, "lock", "a b c d node solo .* did not shut down cleanly.*")
		s.verifies(trail, "loss .* did not shut down cleanly.*")
		if all := trail.journals[changes].Segments(); all[len(all)-1].Last != 6 { // including the creation of the cluster and the node
			t.Errorf("expected 6 changes: %v", all)
		}
	})
}

func TestWhatWasTrimmedIsSaid(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.change("a")
		s.run(s.open("solo"))
		check(s.ledger.View(s.Context(), meta.Read{}, func(v *meta.View) error {
			if at, found, _ := v.Followers().Cursor("solo", "audit"); !found || at.Index == 0 {
				t.Errorf("trimming would not wait for the node: %v", at)
			}
			return nil
		}))
		other := s.open("other")
		last := s.change("b", "c")
		s.run(other)
		s.propose(&metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Before: last, Limit: 100}}})
		s.open("new")
		trail := s.open("solo")
		s.finds(trail, "lock", "a b c node solo .* were trimmed .*")
		s.verifies(trail, "loss solo .* were trimmed before this node saw them.*")
	})
}

func TestAFloodOfRefusalsIsSummedUp(t *testing.T) {
	withFixture(t, func(s *fixture) {
		trail := s.open("solo")
		for i := range 10_001 {
			trail.Record(&Record{Action: actionLogin, Outcome: refused, UserAgent: "SECRET", Ip: fmt.Sprintf("192.0.2.%d:%d", i/10_000, i)})
		}
		found, _ := s.search(s.run(trail), &query{Outcome: refused})
		if len(found) != 102 || found[100].GetIp() != "192.0.2.1" || found[100].GetUserAgent() != "***" || found[101].GetCount() != 9900 {
			t.Errorf("got %d records, the last %v", len(found), found[len(found)-2:])
		}
	})
}

func TestAFloodFromManyAddressesIsBoundedAndCounted(t *testing.T) {
	withFixture(t, func(s *fixture) {
		trail := s.open("solo")
		for i := range 30_000 {
			trail.Record(&Record{Action: actionLogin, Outcome: refused, Ip: fmt.Sprintf("2001:db8::%x", i%3000)})
		}
		found, _ := s.search(s.run(trail), &query{Outcome: refused})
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
	withFixture(t, func(s *fixture) {
		trail := s.open("solo")
		for _, stream := range streams {
			check(os.Symlink("/dev/full", filepath.Join(s.dir, "solo", stream+".jsonl")))
		}
		s.change("a")
		const pulled = 6000
		for range pulled {
			r := pull(strings.Repeat("x", maxText))
			r.Rule, r.Method = r.GetSubject(), r.GetSubject()
			trail.Record(r)
		}
		trail.flush()
		s.matches(fmt.Sprint(trail.follower.CatchUp(s.Context()), trail.Check(s.Context())), ".*no space.*cannot write changes.*")
		check(os.RemoveAll(filepath.Join(s.dir, "solo")))
		s.finds(trail, "lock", ".* cannot write its newest records.*")
		check(trail.syncAndSeal(time.Hour))
		s.finds(trail, "lock", "a")
		_, lost, _, failing := trail.Figures()
		all := trail.journals[pulls].Segments()
		if kept := all[len(all)-1].Last - 1; lost == 0 || kept+lost != pulled || failing {
			t.Errorf("%d kept, %d lost, failing: %t", kept, lost, failing)
		}
		s.verifies(trail, fmt.Sprintf("loss .* %d pulls were not recorded.*", lost))
	})
}

// flakySink accepts a limited number of lines.
type flakySink struct {
	takes int
	got   []string
}

func (f *flakySink) Send(_ context.Context, line []byte) error {
	if f.takes--; f.takes < 0 {
		return errors.New("down")
	}
	if r := decode(line); r.GetAction() == "manifest.pull" {
		f.got = append(f.got, r.GetSubject())
	}
	return nil
}

func TestASinkThatWasAwayGetsTheRestOnce(t *testing.T) {
	withFixture(t, func(s *fixture) {
		sink := &flakySink{}
		s.open("solo")
		check(os.WriteFile(filepath.Join(s.dir, "solo", "flaky.position"), []byte(`{"pulls": 1}`), 0o600)) // ahead of the journal, as after a power loss
		for i, takes := range []int{4, 0, 100} {
			sink.takes = takes
			trail := s.open("solo", func(c *Config) { c.Sinks = map[string]Sink{"flaky": sink} })
			trail.Record(pull(fmt.Sprint("a", i)))
			trail.Record(pull(fmt.Sprint("b", i)))
			time.Sleep(time.Minute)
			if err := s.run(trail).Check(s.Context()); (err == nil) != (takes == 100) {
				t.Errorf("with a sink that takes %d lines: %v", takes, err)
			}
			if lag := trail.Lag(); (lag < time.Minute) != (takes == 100) {
				t.Errorf("a sink that takes %d lines lags by %v", takes, lag)
			}
		}
		s.matches(strings.Join(sink.got, " "), "a0 b0 a1 b1 a2 b2")
	})
}

func TestRecordsExpireByBothClocks(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.change("old")
		for _, id := range []string{"gone", "solo"} {
			trail := s.open(id)
			if trail.Record(pull(id)); id == "gone" {
				s.remove(id)
			}
			s.run(trail)
		}
		after := func(wall, cluster time.Duration, lock string) *Trail {
			time.Sleep(wall)
			s.skew += cluster - wall
			s.change(lock)
			return s.run(s.open("solo"))
		}
		s.propose(&metav1.Command{Kind: &metav1.Command_KeepAudit{KeepAudit: &metav1.KeepAudit{Keep: int64(10 * day)}}})
		s.finds(after(9*day, 9*day, "a"), "pull", "gone solo")
		s.finds(after(3*day, 0, "b"), "pull", "gone solo")
		trail := after(0, 3*day, "c")
		s.finds(trail, "pull", "")
		s.verifies(trail, "")
		trail = after(0, 30*day, "d")
		s.finds(trail, "lock", "a b c d")
		s.verifies(trail, "")
		found, _ := s.search(trail, &query{Action: actionExpire})
		s.matches(found[0].GetReason(), "kept for 10 days, last set by user:ann .*")
	})
}

func TestPullsGiveWayFirstAndOnlyWithoutACopyAreLost(t *testing.T) {
	for _, backups := range []bool{true, false} {
		withFixture(t, func(s *fixture) {
			if s.change("a"); !backups {
				s.archive = nil
			}
			trail := s.open("solo", func(c *Config) { c.MaxSize = 4000 })
			for i := range 20 {
				trail.Record(pull(fmt.Sprint(i)))
				check(errors.Join(trail.follower.CatchUp(s.Context()), trail.syncAndSeal(0), trail.shipper.ship(s.Context())))
			}
			s.finds(s.run(trail), "lock", "a")
			if _, lost, size, _ := trail.Figures(); size > 4000 || len(s.files("solo/pulls*")) > 15 || (lost == 0) != backups {
				t.Errorf("%d bytes, %d records lost", size, lost)
			}
			if backups {
				s.finds(trail, "pull", `0( \d+){19}`)
				s.verifies(trail, "")
			} else {
				s.verifies(trail, "loss .* pulls until .* were removed before their time.*")
			}
		})
	}
}

func TestANodeThatGivesUpSoonShipsNothing(t *testing.T) {
	withFixture(t, func(s *fixture) {
		ending := make(chan struct{})
		time.AfterFunc(10*time.Second, func() { close(ending) })
		s.run(s.open("solo", func(c *Config) { c.Ending, c.Rotate = ending, time.Second }))
		for o := range s.archive.List(s.Context(), archivePrefix, "") {
			t.Errorf("shipped %s", o.Key)
		}
	})
}
