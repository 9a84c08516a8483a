package audit

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestSearchCoversAllNodesOrReportsMissingOnes(t *testing.T) {
	withFixture(t, func(f *fixture) {
		one, two := f.open("solo"), f.open("two")
		f.acquireLocks("a", "b")
		for i, name := range strings.Fields("1 2 3 4") {
			time.Sleep(time.Second)
			[]*Trail{one, two}[i%2].Record(pull(name))
		}
		f.wantSearch(one, "lock", "a b")
		f.run(two).Record(pull("5"))
		f.wantSearch(one, "pull", "1 2 3 4 5")
		f.wantFindings(one, "")
		f.conns["two"].Close()
		f.wantSearch(one, "pull", "1 2 3 4 .* node two .* is not responding.*")
		f.wantFindings(one, ".* node two .* is not responding.*")
		f.removeNode("two")
		f.wantSearch(one, "pull", "1 2 3 4")
		f.open("lost")
		f.removeNode("lost")
		f.wantSearch(one, "pull", "1 2 3 4 .* node lost was removed, and its records of pulls and denied requests are not in the backups")
	})
}

func TestSearchFilters(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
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
				if found, _ := f.search(trail, q); len(found) != 1-i {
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

func TestVerifyDetectsRecomputedHashes(t *testing.T) {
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
		withFixture(t, func(f *fixture) {
			if c.stream == changes {
				f.archive = nil
			}
			one, two := f.open("solo"), f.open("two")
			f.acquireLocks("a", "b", "c")
			two.Record(pull("b"))
			f.run(two)
			f.forge("two", c.stream, c.change)
			f.open("two")
			f.wantFindings(one, c.want)
		})
	}
}

func TestVerifyDetectsRemovedFiles(t *testing.T) {
	for which, want := range []string{"record 1 is missing .* did not expire", "record 2 is missing before this file.*", "record 3 is missing at its end"} {
		withFixture(t, func(f *fixture) {
			f.archive = nil
			trail := f.open("solo")
			for range 3 {
				trail.Record(pull("p"))
				check(trail.syncAndSeal(0))
			}
			check(os.Remove(f.files("solo/pulls-*")[which]))
			f.wantFindings(f.run(trail), "gap .* file was removed")
			f.wantSearch(trail, "pull", "p p some of pulls-.*")
			f.wantFindings(f.open("solo"), "gap .* "+want)
		})
	}
}

func TestVerifyDetectsARemovedCopyAndARenamedFile(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.run(f.open("solo"))
		trail, file := f.run(f.open("solo")), f.files("solo/requests-*")[0]
		check(f.archive.Delete(f.Context(), objectname.AuditPrefix+"solo/solo/"+filepath.Base(file)))
		f.wantFindings(trail, "gap .* the copy in the backups was removed")
		f.archive = nil
		check(os.Rename(file, strings.ReplaceAll(file, "-20000101T", "-19990101T")))
		f.wantFindings(f.open("solo"), "edit .* the times in its name do not match .*")
	})
}

func TestBlockedReaderDoesNotBlockOthers(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.acquireLocks("a")
		trail := f.open("solo")
		check(trail.Search(f.Context(), nil, func(*adminv1.SearchAuditResponse) error {
			f.wantSearch(trail, "lock", "a")
			return nil
		}))
	})
}

func TestASearchAcceptsTheConfiguredAdminActions(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo", func(c *Config) { c.AdminActions = []string{"note.set"} })
		trail.Record(&Record{Action: "note.set", Outcome: accepted, Subject: "found"})
		f.wantSearch(f.run(trail), "note.set", "found")
	})
}
