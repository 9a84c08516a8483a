package audit

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/journal"
)

// sealOnePerUser writes ten segments. Segment n has the user un and the project pn, and only segment 3 has manifest.head.
func (f *fixture) sealOnePerUser(t *Trail) {
	for n := range 10 {
		r := pull("")
		r.User, r.Repository = fmt.Sprint("user:u", n), fmt.Sprintf("p%d/app", n)
		if n == 3 {
			r.Action = "manifest.head"
		}
		f.seal(t, 1, func(int) *Record { return r })
	}
}

func (f *fixture) wantOneRecord(t *Trail, q *query) {
	f.Helper()
	if found, _ := f.search(t, q); len(found) != 1 {
		f.Errorf("%v finds %v", q, found)
	}
}

// AUDIT-8
func TestASearchSkipsFilesThatCannotMatch(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var n readCounter
		reader, writer := f.open("solo", n.attach), f.open("two")
		f.sealOnePerUser(writer)
		f.wantOneRecord(reader, &query{User: "u3"})
		n.wantFiles(f, 10)
		f.run(writer)
		const sealedAtStop = 2
		f.open("two").indexes.load(f.Context())
		for _, q := range []*query{{User: "u3"}, {User: "user:u3"}, {Repository: "p3/**"}, {Repository: "p3/app"}, {Action: "head"}} {
			for _, q.NewestFirst = range []bool{false, true} {
				f.wantOneRecord(reader, q)
				n.wantFiles(f, 1+sealedAtStop)
			}
		}
		f.wantFindings(reader, "")

		f.removeNode("two")
		n.files.Store(0)
		for _, files := range []int64{10 + sealedAtStop, 1} { // the first search indexes the archive's copies
			f.wantOneRecord(reader, &query{User: "u3"})
			n.wantFiles(f, files)
		}
	})
}

func TestAnIndexExcludesNoMatch(t *testing.T) {
	for _, format := range []Format{JSON, ECS} {
		withFixture(t, func(f *fixture) {
			trail := f.open("solo", func(c *Config) { c.Format = format })
			cases := map[*query]*Record{
				{User: `CORP\李"`}:            {Action: "login", User: `user:CORP\李"`},
				{User: "user:old"}:           {Action: "login", User: "old"},
				{User: "system:mirror:m"}:    {Action: "tag.push", User: "system:mirror:m"},
				{Repository: "flat"}:         {Action: "tag.push", Repository: "flat", User: `,"repository":"other"`},
				{Repository: "**", Tag: "t"}: {Action: "tag.push", Repository: "a/b", Tags: []string{"t"}},
				{Repository: "limited/**"}:   {Action: "quota.set", Outcome: accepted, Subject: "limited 1 tag"},
				{Repository: "frozen/*"}:     {Action: "freeze.set", Outcome: accepted, Subject: "frozen/app until"},
			}
			for _, r := range cases {
				f.seal(trail, 1, func(int) *Record { return r })
			}
			check(trail.indexSegments(f.Context()))
			for q := range cases {
				f.wantOneRecord(trail, q)
			}
		})
	}
}

func TestAnIndexHidesNoLossOrDamage(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		f.sealOnePerUser(trail)
		f.seal(trail, 1, func(int) *Record { return trail.newNote(actionGap, "lost") })
		check(os.Truncate(f.files("solo/pulls-*")[0], 0))
		check(trail.indexSegments(f.Context()))
		for _, newestFirst := range []bool{false, true} {
			_, missing := f.search(trail, &query{User: "nobody", NewestFirst: newestFirst})
			f.wantMatch(fmt.Sprint(missing), ".*some lines are missing.* lost.")
		}
	})
}

func TestADamagedIndexIsIgnoredAndAForgedOneIsReported(t *testing.T) {
	withFixture(t, func(f *fixture) {
		reader, writer := f.open("solo"), f.open("two")
		f.sealOnePerUser(writer)
		f.run(writer)
		files, blank := f.files("two/index/*"), make(index, minIndexBytes)
		check(os.WriteFile(files[3], blank, 0o600))
		check(os.WriteFile(files[4], append(blank.digest(), blank...), 0o600))
		f.open("two").indexes.load(f.Context())
		f.wantOneRecord(reader, &query{User: "u3"})
		f.wantFindings(reader, "edit two .* pulls-0+5-.* does not match its index.*")
	})
}

func TestIndexesExpireWithTheirSegments(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		f.sealOnePerUser(trail)
		f.run(trail)
		time.Sleep(200 * day)
		f.run(f.open("solo"))
		f.wantMatch(fmt.Sprint(f.files("solo/index/*pulls*")), `\[\]`)
	})
}

// Nodes of different releases must build the same index.
func TestTheEncodingOfIndexesIsStable(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		f.seal(trail, 100, func(i int) *Record {
			return &Record{Action: "tag.push", User: fmt.Sprint("user:", i), Repository: "a/b"}
		})
		x := buildIndex(trail.journals.sealed(pulls)[0], must(journal.Unpack(must(trail.journals[pulls].Read(1)))))
		f.wantMatch(fmt.Sprintf("%.8x", x.digest()), "3a90e2c98e5ed431")
	})
}
