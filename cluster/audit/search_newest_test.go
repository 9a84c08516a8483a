package audit

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// readCounter counts the sealed files that a node fetches from other nodes and from the archive, and its listings of the archive.
type readCounter struct{ files, listings atomic.Int64 }

func (n *readCounter) attach(c *Config) {
	dial := c.Dial
	c.Archive = countedArchive{c.Archive, n}
	c.Dial = func(node string) (grpc.ClientConnInterface, error) { return countedConn{must(dial(node)), n}, nil }
}

func (n *readCounter) wantFiles(f *fixture, want int64) {
	f.Helper()
	if got := n.files.Swap(0); got != want {
		f.Errorf("read %d files, expected %d", got, want)
	}
}

type countedConn struct {
	grpc.ClientConnInterface
	*readCounter
}

func (c countedConn) Invoke(ctx context.Context, method string, req, res any, opts ...grpc.CallOption) error {
	if s, _ := journal.ParseName(req.(*auditv1.ReadSegmentRequest).GetName()); !s.Open {
		c.files.Add(1)
	}
	return c.ClientConnInterface.Invoke(ctx, method, req, res, opts...)
}

type countedArchive struct {
	blobs.Archive
	*readCounter
}

func (a countedArchive) Get(ctx context.Context, name string) ([]byte, error) {
	a.files.Add(1)
	return a.Archive.Get(ctx, name)
}

func (a countedArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	a.listings.Add(1)
	return a.Archive.List(ctx, prefix, after)
}

// seal writes a segment of pulls. It advances the time for each record that has none.
func (f *fixture) seal(t *Trail, n int, record func(i int) *Record) {
	var entries []journal.Entry
	for i := range n {
		r := record(i)
		if r.GetTimestamp() == nil {
			time.Sleep(time.Second)
			r.Timestamp = timestamppb.Now()
		}
		entries = append(entries, t.cfg.Format.entry(r))
	}
	must(t.journals[pulls].Append(entries...))
	check(t.journals[pulls].Seal(0))
}

func TestTheNewestRecordsNeedOneFile(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var n readCounter
		reader, writer, enough := f.open("solo", n.attach), f.open("two"), errors.New("enough")
		for file := range 5 {
			f.seal(writer, prefetchWork/2, func(i int) *Record { return pull(fmt.Sprint(file, "/", i)) })
		}
		for want, until := range map[string]*timestamppb.Timestamp{"4/3999": nil, "2/2998": timestamppb.New(time.Now().Add(-9000 * time.Second))} {
			err := reader.Search(f.Context(), &query{NewestFirst: true, Until: until}, func(res *adminv1.SearchAuditResponse) error {
				if len(res.GetRecords()) == 0 {
					return nil
				}
				f.wantMatch(res.GetRecords()[0].GetSubject(), want)
				return enough
			})
			f.wantMatch(fmt.Sprint(err), "enough")
			n.wantFiles(f, 1)
		}
	})
}

func TestProgressIsNotReportedJustBeforeTheFirstResults(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail, r, found := f.open("solo"), pull(""), 0
		r.Timestamp = timestamppb.New(time.Now().Add(-time.Hour))
		for range 2 * workPerReport / workPerFile {
			f.seal(trail, firstMessageRecords, func(int) *Record { return r })
		}
		check(trail.Search(f.Context(), &query{NewestFirst: true}, func(res *adminv1.SearchAuditResponse) error {
			found += len(res.GetRecords())
			if res.GetSearchedSince() != nil && found < firstMessageRecords {
				t.Errorf("a page could end after %d records", found)
			}
			return nil
		}))
	})
}

// AUDIT-10: the admin API removes records that the caller may not see, but passes the progress on.
func TestProgressDoesNotRevealWhetherARecordMatches(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		for file := range 80 {
			f.seal(trail, firstMessageRecords+1, func(i int) *Record {
				r := pull("")
				if file == 27 && i == 4 {
					r.Repository, r.Tags, r.Ip = "hidden/merger", []string{"secret"}, "192.0.2.77"
				}
				if file == 78 && i < firstMessageRecords {
					r.Repository, r.Tags = "beta/popular", []string{"frequent"}
					r.Timestamp = timestamppb.New(time.Now().Add(-time.Hour))
				}
				return r
			})
		}
		progress := func(q *query) (times []int64) {
			q.NewestFirst = true
			check(trail.Search(f.Context(), q, func(res *adminv1.SearchAuditResponse) error {
				if since := res.GetSearchedSince(); since != nil {
					times = append(times, since.GetSeconds())
				}
				return nil
			}))
			return times
		}
		absent := progress(&query{Tag: "absent"})
		for _, q := range []*query{
			{Tag: "sec*"}, {Ip: "192.0.2.77"}, {Subject: "hidden/me"}, {Tag: "freq*"}, {Subject: "beta/pop"}, {Repository: "a/pop"},
		} {
			if got := progress(q); len(got) == 0 || !slices.Equal(got, absent) {
				t.Errorf("%v reports the progress %v, and an absent tag %v", q, got, absent)
			}
		}
	})
}

func TestFilesBeforeTheRangeAreListedAsOne(t *testing.T) {
	withFixture(t, func(f *fixture) {
		reader, writer := f.open("solo"), f.open("two")
		f.sealOnePerUser(writer)
		check(writer.shipper.ship(f.Context()))
		f.sealOnePerUser(writer)
		since := timestamppb.New(time.Now().Add(-2 * time.Second))
		if listed := must(writer.journals.list(f.Context(), &auditv1.ListSegmentsRequest{Since: since})); len(listed) != 6 {
			t.Errorf("listed %d segments, expected the first, a joined one and the last four", len(listed))
		}
		check(os.Remove(f.files("two/pulls-*")[18]))
		f.open("two")
		found, missing := f.search(reader, &query{Action: "pull", Since: since, NewestFirst: true})
		f.wantMatch(fmt.Sprint(len(found), missing), `2 .node two .two.: record 19 is missing before \S+`)
	})
}

func encoded(records []*Record) (lines []string) {
	for _, r := range records {
		lines = append(lines, string(JSON.Encode(r)))
	}
	return lines
}

func TestNewestFirstHasEveryRecordOnceAlthoughClocksJump(t *testing.T) {
	withFixture(t, func(f *fixture) {
		nodes, random := []*Trail{f.open("solo"), f.open("two", func(c *Config) { c.Format = ECS })}, rand.New(rand.NewPCG(1, 2))
		for file := range 100 {
			time.Sleep(time.Second)
			f.acquireLocks(fmt.Sprint("a", file), fmt.Sprint("b", file))
			f.seal(nodes[random.IntN(2)], 10, func(i int) *Record {
				r := pull(fmt.Sprint(file, "/", i))
				r.Timestamp = timestamppb.New(time.Now().Add(time.Duration(random.IntN(20)-10) * time.Second / 2))
				return r
			})
		}
		var got []*Record
		sentAt := map[time.Time]int{}
		check(nodes[0].Search(f.Context(), &query{NewestFirst: true}, func(res *adminv1.SearchAuditResponse) error {
			got = append(got, res.GetRecords()...)
			if res.GetSearchedSince() != nil {
				sentAt[res.GetSearchedSince().AsTime()] = len(got)
			}
			return nil
		}))
		all, _ := f.search(nodes[0], nil)
		isSame := slices.Equal(slices.Sorted(slices.Values(encoded(got))), slices.Sorted(slices.Values(encoded(all))))
		if !isSame || !slices.IsSortedFunc(got, func(a, b *Record) int { return byTime(b, a) }) || len(sentAt) < 2 {
			t.Fatalf("got %d of %d records, or the wrong order, and %d reports of progress", len(got), len(all), len(sentAt))
		}
		for since, sent := range sentAt {
			rest, _ := f.search(nodes[1], &query{NewestFirst: true, Until: timestamppb.New(since)})
			if !slices.Equal(encoded(rest), encoded(got[sent:])) {
				t.Errorf("another node continues at %v with %d records, expected the last %d in order", since, len(rest), len(got)-sent)
			}
		}
	})
}

func TestASearchWithoutMatchesReportsProgress(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var n readCounter
		reader, writer := f.open("solo", n.attach), f.open("two")
		for range 100 {
			f.seal(writer, 1, func(int) *Record { return pull("") })
		}
		err := reader.Search(f.Context(), &query{NewestFirst: true, Tag: "absent"}, func(res *adminv1.SearchAuditResponse) error {
			if res.GetSearchedSince() != nil {
				return errStopped
			}
			return nil
		})
		if !errors.Is(err, errStopped) || n.files.Load() > 50 {
			t.Errorf("got %v after %d files", err, n.files.Load())
		}
	})
}

func TestTheArchiveIsListedAgainOnlyIfOtherCopiesAreNeeded(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var n readCounter
		reader, writer := f.open("solo", n.attach), f.open("two")
		for range 4 {
			f.seal(writer, 1, func(int) *Record { return pull("") })
		}
		check(writer.shipper.ship(f.Context()))
		want := func(listed bool) {
			t.Helper()
			found, _ := f.search(reader, &query{NewestFirst: true, Action: "pull"})
			if got := n.listings.Swap(0); len(found) != 4 || (got > 0) != listed {
				t.Errorf("found %d records with %d listings", len(found), got)
			}
		}
		want(true)
		want(false)
		check(writer.journals[pulls].Remove(2))
		want(true)
		want(false)
		f.conns["two"].Close()
		want(true)
	})
}

func TestTheListingIsRenewedOnlyAfterASearch(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var n readCounter
		trail := f.open("solo", n.attach)
		renewFor := func(d time.Duration) (listings int64) {
			ctx, cancel := context.WithTimeout(f.Context(), d)
			defer cancel()
			trail.renewListings(ctx)
			return n.listings.Swap(0)
		}
		if got := renewFor(time.Hour); got > 0 {
			t.Errorf("%d listings before the first search", got)
		}
		f.search(trail, &query{NewestFirst: true})
		renewFor(time.Hour)
		f.search(trail, &query{NewestFirst: true})
		if got := n.listings.Load(); got > 0 {
			t.Errorf("a search has waited for %d listings", got)
		}
		renewFor(listingDemand)
		if got := renewFor(time.Hour); got > 0 {
			t.Errorf("%d listings long after the last search", got)
		}
	})
}

func TestNoListingIsRenewedWithoutAnArchive(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var calls atomic.Int64
		trail := f.open("solo", func(c *Config) {
			c.Archive = nil
			c.Dial = func(node string) (grpc.ClientConnInterface, error) {
				calls.Add(1)
				return f.conns[node], nil
			}
		})
		f.open("two")
		f.search(trail, &query{NewestFirst: true})
		calls.Store(0)
		ctx, cancel := context.WithTimeout(f.Context(), time.Hour)
		defer cancel()
		trail.renewListings(ctx)
		if got := calls.Load(); got > 0 {
			t.Errorf("%d calls to the other node", got)
		}
	})
}
