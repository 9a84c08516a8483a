package audit

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/journal"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestASearchHasAllNodesOrNamesThem(t *testing.T) {
	withFixture(t, func(s *fixture) {
		one, two := s.open("solo"), s.open("two")
		s.change("a", "b")
		for i, name := range strings.Fields("1 2 3 4") {
			time.Sleep(time.Second)
			[]*Trail{one, two}[i%2].Record(pull(name))
		}
		s.finds(one, "lock", "a b")
		s.run(two).Record(pull("5"))
		s.finds(one, "pull", "1 2 3 4 5")
		s.verifies(one, "")
		s.conns["two"].Close()
		s.finds(one, "pull", "1 2 3 4 .* node two .* is not responding.*")
		s.verifies(one, ".* node two .* is not responding.*")
		s.remove("two")
		s.finds(one, "pull", "1 2 3 4")
		s.open("lost")
		s.remove("lost")
		s.finds(one, "pull", "1 2 3 4 .* node lost was removed, and its records of pulls and denied requests are not in the backups")
	})
}

func TestEachFilterNarrows(t *testing.T) {
	withFixture(t, func(s *fixture) {
		trail := s.open("solo")
		trail.Record(&Record{Action: "tag.delete", Outcome: refused, User: "ann", Repository: "pay/api", Tags: []string{"x", "v1"}, Ip: "192.0.2.7", Before: "sha256:abcd"})
		now := timestamppb.Now()
		later := timestamppb.New(time.Now().Add(time.Millisecond))
		for _, pair := range [][2]*query{
			{{User: "user:ann"}, {User: "robot:ann"}}, {{User: "ann"}, {User: "an"}}, {{Repository: "pay/**"}, {Repository: "pay"}},
			{{Tag: "*1"}, {Tag: "v"}}, {{Action: "delete"}, {Action: "manifest"}}, {{Ip: "192.0.2.0/29"}, {Ip: "192.0.2.0/30"}},
			{{Digest: "abc"}, {Digest: "bcd"}}, {{Since: now}, {Since: later}}, {{Until: later}, {Until: now}},
		} {
			for i, q := range pair {
				q.Outcome = refused
				if found, _ := s.search(trail, q); len(found) != 1-i {
					t.Errorf("%v finds %v", q, found)
				}
			}
		}
	})
}

// forge rewrites a node's only segment of a stream with valid hashes. It omits the records for which change returns
// false.
func (f *fixture) forge(node, stream string, change func(*Record) bool) {
	file := f.files(node + "/" + stream + "-*")[0]
	lines := must(journal.Unpack(must(os.ReadFile(file))))
	check(os.Remove(file))
	old, _ := journal.ParseName(filepath.Base(file))
	j := must(openJournals(filepath.Dir(file), func() time.Duration { return old.Clock }))[stream]
	for line := range bytes.Lines(lines) {
		if r := decode(line); change(r) {
			must(j.Append(JSON.entry(r)))
		}
	}
	check(j.Seal(0))
}

func TestHashesThatWereComputedAnewAreFound(t *testing.T) {
	blame := func(r *Record) bool {
		if r.GetSubject() == "b" {
			r.User = "user:ben"
		}
		return true
	}
	for _, c := range []struct {
		stream, want string
		change       func(*Record) bool
	}{
		{changes, `edit two .* lock.acquire of revision \d+ differs from that of node solo.*`, blame},
		{changes, `gap two .* lacks the lock.acquire .*`, func(r *Record) bool { return r.GetSubject() != "b" }},
		{pulls, `edit two .* the copy in the backups differ`, blame},
	} {
		withFixture(t, func(s *fixture) {
			if c.stream == changes {
				s.archive = nil
			}
			one, two := s.open("solo"), s.open("two")
			s.change("a", "b", "c")
			two.Record(pull("b"))
			s.run(two)
			s.forge("two", c.stream, c.change)
			s.open("two")
			s.verifies(one, c.want)
		})
	}
}

func TestFilesThatWereRemovedAreFound(t *testing.T) {
	for which, want := range []string{"record 1 is missing .* did not expire", "record 2 is missing before this file.*", "record 3 is missing at its end"} {
		withFixture(t, func(s *fixture) {
			s.archive = nil
			trail := s.open("solo")
			for range 3 {
				trail.Record(pull("p"))
				check(trail.syncAndSeal(0))
			}
			check(os.Remove(s.files("solo/pulls-*")[which]))
			s.verifies(s.run(trail), "gap .* file was removed")
			s.finds(trail, "pull", "p p some of pulls-.*")
			s.verifies(s.open("solo"), "gap .* "+want)
		})
	}
}

func TestARemovedCopyAndARenamedFileAreFound(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.run(s.open("solo"))
		trail, file := s.run(s.open("solo")), s.files("solo/requests-*")[0]
		check(s.archive.Delete(s.Context(), archivePrefix+"solo/solo/"+filepath.Base(file)))
		s.verifies(trail, "gap .* the copy in the backups was removed")
		s.archive = nil
		check(os.Rename(file, strings.ReplaceAll(file, "-20000101T", "-19990101T")))
		s.verifies(s.open("solo"), "edit .* the times in its name do not match .*")
	})
}

func TestAReaderThatRestsHoldsNoOtherUp(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.change("a")
		trail := s.open("solo")
		check(trail.Search(s.Context(), nil, func(*adminv1.SearchAuditResponse) error {
			s.finds(trail, "lock", "a")
			return nil
		}))
	})
}

func TestASearchAcceptsTheConfiguredAdminActions(t *testing.T) {
	withFixture(t, func(s *fixture) {
		trail := s.open("solo", func(c *Config) { c.AdminActions = []string{"note.set"} })
		trail.Record(&Record{Action: "note.set", Outcome: accepted, Subject: "found"})
		s.finds(s.run(trail), "note.set", "found")
	})
}
