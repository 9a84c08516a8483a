package meta

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// wallEntry returns a log entry with a command in text format, at a wall time.
func wallEntry(t *testing.T, index uint64, wall int64, text string) LogEntry {
	c := &metav1.Command{}
	closed(t, prototext.Unmarshal([]byte(text), c))
	data, err := proto.Marshal(&metav1.Entry{Format: 1, WallTime: wall, Commands: []*metav1.Command{c}})
	closed(t, err)
	return LogEntry{Index: index, Term: 1, Data: data}
}

// pageThrough pages to the end of a list and back, with several page sizes. Each direction must return every name in want
// once.
func pageThrough(t *testing.T, q Query, want []string, known func(token string) bool, read func(Query) (Page[string], error)) {
	t.Helper()
	want = slices.DeleteFunc(slices.Clone(want), func(name string) bool { return !strings.Contains(strings.ToLower(name), strings.ToLower(q.Search)) })
	for _, bounds := range [][2]int{{1, 0}, {3, 0}, {3, 2}, {100, 5}, {100, 0}} {
		q.Size, q.searched, q.Token = bounds[0], bounds[1], ""
		turn := func(token string) Page[string] {
			q.Token = token
			p, err := read(q)
			if short := len(p.Items) < q.Size; err != nil || len(p.Items) > q.Size || !known(p.Next) || !known(p.Previous) ||
				p.Unfinished != (short && (token != "" && token[0] == '<' && p.Previous != "" || !strings.HasPrefix(token, "<") && p.Next != "")) ||
				q.searched > 0 && len(p.Items) > q.searched || q.searched == 0 && p.Unfinished {
				t.Fatalf("%+v: got %+v, %v", q, p, err)
			}
			return p
		}
		p := turn("")
		got, pages := p.Items, 0
		if p.Previous != "" {
			t.Errorf("%+v: the first page has one before it", q)
		}
		for ; p.Next != "" && pages < 1000; pages++ {
			p = turn(p.Next)
			got = append(got, p.Items...)
		}
		back := p.Items
		for ; p.Previous != "" && pages < 1000; pages++ {
			after := p
			p = turn(p.Previous)
			back = append(slices.Clone(p.Items), back...)
			if again := turn(p.Next).Items; q.searched == 0 && !slices.Equal(again[:min(len(again), len(after.Items))], after.Items) {
				t.Fatalf("%+v: back and forth gives %v, expected %v", q, again, after.Items)
			}
		}
		if !slices.Equal(got, want) || !slices.Equal(back, want) {
			t.Fatalf("%+v: got %v, and backwards %v; expected %v", q, got, back, want)
		}
	}
}

func reversed(names []string) []string {
	names = slices.Clone(names)
	slices.Reverse(names)
	return names
}

func TestTagsArePagedBothWaysInEachOrder(t *testing.T) {
	l, rng := newTimeline(t), rand.New(rand.NewPCG(3, 4))
	signature := strings.Replace(digestOf("x").String(), ":", "-", 1) + ".sig"
	l.do(`raise_version {version: 9}`, putTag("a", "v1", "x"), putTag("a/b/c", "v1", "x"), putTag("a/b", signature, "x"))
	type write struct {
		wall  int64
		index uint64
	}
	written := map[string]write{}
	for range 60 {
		index, _ := l.Applied()
		// Use names that are prefixes of each other, and a clock that stops or goes backward.
		tag, w := []string{"v1", "v1.", "v1-RC", "V2-rc"}[rng.IntN(4)]+[]string{"", "0", "00", "1", "_"}[rng.IntN(5)], write{1 + rng.Int64N(8), index + 1}
		mustApply(t, l.State, wallEntry(t, w.index, w.wall, putTag("a/b", tag, fmt.Sprint(rng.IntN(2)))))
		l.view(func(v *View) { written[tag] = write{v.tag("a/b", tag).GetPushed().GetWallTime(), w.index} })
	}
	var names []string
	for name := range written {
		names = append(names, name)
	}
	slices.Sort(names)
	oldest := slices.SortedFunc(slices.Values(names), func(a, b string) int {
		return cmp.Or(cmp.Compare(written[a].wall, written[b].wall), cmp.Compare(written[a].index, written[b].index))
	})
	v := l.View()
	defer v.Close()
	read := func(q Query) (Page[string], error) { return tagNames(v, "a/b", q) }
	for order, want := range map[Order][]string{ByName: names, ByNameDescending: reversed(names), OldestFirst: oldest, NewestFirst: reversed(oldest)} {
		for _, search := range []string{"", "rC", "00", "absent", "a"} {
			pageThrough(t, Query{Order: order, Search: search, WithoutAttached: true}, want, func(string) bool { return true }, read)
		}
	}
	if p, _ := read(Query{Search: " .SIG ", Size: 9}); !slices.Equal(p.Items, []string{signature}) {
		t.Errorf("got %v, expected the tag of a signature", p.Items)
	}
	if p, _ := read(Query{Size: 9, Full: func() bool { return true }}); len(p.Items) != 1 || p.Next != names[0] || p.Unfinished {
		t.Errorf("a page that is full at once: got %+v", p)
	}
	for _, q := range []Query{{Order: LargestFirst}, {Order: NewestFirst, Token: "v1"}, {Order: OldestFirst, Token: "<00:v1"}} {
		if _, err := read(q); KindOf(err) != metav1.Kind_KIND_INVALID {
			t.Errorf("%+v: got %v", q, err)
		}
	}
}

func TestVersionOrderComparesNumbersNumerically(t *testing.T) {
	l, want := newTimeline(t), strings.Fields("0 00 1 1.2 1.9.0 1.10.0 1.10.0-rc2 1.10.0-rc10 02 2 10 99999999999999999999998 99999999999999999999999 latest v0.0.91 v0.0.106")
	for _, tag := range want {
		l.do(putTag("a", tag, "x"))
	}
	v := l.View()
	defer v.Close()
	read := func(q Query) (Page[string], error) { return tagNames(v, "a", q) }
	for _, search := range []string{"", "1.", "0"} {
		pageThrough(t, Query{Order: ByVersion, Search: search}, want, func(string) bool { return true }, read)
		pageThrough(t, Query{Order: ByVersionDescending, Search: search, sorted: len(want)}, reversed(want), func(string) bool { return true }, read)
	}
	if p, _ := read(Query{Order: ByVersion, Token: "1.9.5", Size: 1}); !slices.Equal(p.Items, []string{"1.10.0"}) {
		t.Errorf("after a tag that is gone: got %v", p.Items)
	}
	if _, err := read(Query{Order: ByVersion, Size: 1, sorted: len(want) - 1}); KindOf(err) != metav1.Kind_KIND_TOO_LARGE {
		t.Errorf("too many: got %v", err)
	}
}

// withRepositories creates repositories in the given order. The third is the largest, and sizes decrease from there,
// wrapping around.
func withRepositories(t *testing.T, names []string) *View {
	l := newTimeline(t)
	for _, name := range append(slices.Clone(names), "team/zz-leaving") {
		l.do(putTag(name, "v1", "x"))
	}
	store := imported(t, l.State)
	l.view(func(v *View) {
		for i, name := range names {
			row := proto.CloneOf(v.repository(name))
			row.Bytes = int64(len(names) - (i+len(names)-2)%len(names))
			value, err := encoding.Marshal(row)
			closed(t, cmp.Or(err, store.Set(nameKey(nil, rangeRepository, name), value)))
		}
	})
	state, err := Open(store)
	closed(t, err)
	timeline{state, t}.do(`delete_repository {repository: "team/zz-leaving" limit: 1}`)
	v := state.View()
	t.Cleanup(func() { v.Close(); closed(t, state.Close()) })
	return v
}

func viewerOf(patterns ...string) policy.Rights {
	rules := policy.Compile(&metav1.Policy{Revision: 1, Rules: []*metav1.Rule{{Name: "r", Who: []string{"user:u"}, Role: "viewer", Repositories: patterns}}})
	return rules.For(policy.Identity{Subject: "user:u"}, nil)
}

func TestListsAreFilteredByPermission(t *testing.T) {
	created := strings.Fields("team/b zoo team team/a/secret library/go team-x/app alpine team/a ops/secret ops/app team.y/app team/b2")
	v := withRepositories(t, created)
	for _, patterns := range [][]string{{"**"}, {"team/**", "zoo"}, {"ops/a*", "team/*", "team-x/app", "team.y/**", "library/**"}, {"alpine", "team", "library/**"}, {"none/**"}} {
		b := v.Browse(viewerOf(patterns...))
		known := func(token string) bool {
			name := token[strings.LastIndexAny(token, "<:")+1:]
			return name == "" || policy.Covers(patterns, name)
		}
		byName := slices.Sorted(slices.Values(created))
		for order, all := range map[Order][]string{
			ByName: byName, ByNameDescending: reversed(byName), OldestFirst: created, NewestFirst: reversed(created), LargestFirst: slices.Concat(created[2:], created[:2]),
		} {
			for _, project := range []string{"", "team", "library", "ops", "absent"} {
				want := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !known(name) || project != "" && ProjectOf(name) != project })
				for _, search := range []string{"", "A"} {
					pageThrough(t, Query{Order: order, Search: search}, want, known, func(q Query) (out Page[string], err error) {
						p, err := b.Repositories(project, q)
						out.Next, out.Previous, out.Unfinished = p.Next, p.Previous, p.Unfinished
						for _, it := range p.Items {
							out.Items = append(out.Items, it.Name)
						}
						return out, err
					})
				}
			}
		}
	}
	for patterns, want := range map[string]string{
		"team/** zoo":              "library:1 team:5", // a project's total includes repositories that are being deleted
		"ops/a* team/* library/**": "library:1 ops:1 team:3",
		"alpine team library/**":   "library:3",
		"**":                       "library:4 ops:2 team:5 team-x:1 team.y:1",
		"none/**":                  "",
	} {
		p, err := v.Browse(viewerOf(strings.Fields(patterns)...)).Projects("", Query{Size: 9})
		var got []string
		for _, it := range p.Items {
			got = append(got, fmt.Sprint(it.Name, ":", it.GetRepositories()))
		}
		if strings.Join(got, " ") != want || err != nil {
			t.Errorf("projects for %s: got %v, %v; expected %s", patterns, got, err, want)
		}
	}
}

func TestSortLimitCountsOnlyVisibleRows(t *testing.T) {
	v := withRepositories(t, strings.Fields("a/1 a/2 a/3 b/1 b/2 c/1 d/1"))
	all, some := v.Browse(viewerOf("**")), v.Browse(viewerOf("a/*1", "b/**"))
	repositories := func(b Browser, project string, order Order) error {
		_, err := b.Repositories(project, Query{Order: order, Size: 1, sorted: 3})
		return err
	}
	projects := func(b Browser, only string) error {
		_, err := b.Projects(only, Query{Size: 1, sorted: 3})
		return err
	}
	for _, err := range []error{repositories(all, "", LargestFirst), repositories(all, "", NewestFirst), projects(all, "")} {
		if KindOf(err) != metav1.Kind_KIND_TOO_LARGE || !strings.Contains(err.Error(), "more than 3 ") || !strings.Contains(err.Error(), "one project") {
			t.Errorf("got %v, expected a refusal with the limit and a way out", err)
		}
	}
	closed(t, cmp.Or(repositories(all, "", ByName), repositories(all, "a", LargestFirst), repositories(some, "", OldestFirst), projects(all, "a"), projects(some, "")))
}

// BenchmarkTagPage reads pages of 50 from a state on disk.
func BenchmarkTagPage(b *testing.B) {
	for _, tags := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint("tags=", tags), func(b *testing.B) {
			v := manyTags(b, tags).View()
			defer v.Close()
			deep, err := tagNames(v, "r", Query{Order: OldestFirst, Size: 1000})
			closed(b, err)
			for _, c := range []struct {
				name string
				Query
			}{
				{"name", Query{}}, {"newest", Query{Order: NewestFirst}}, {"oldest", Query{Order: OldestFirst}},
				{"deep", Query{Order: NewestFirst, Token: "<" + deep.Next}}, {"search", Query{Search: "777"}},
				{"search in vain", Query{Search: "absent"}}, {"search in vain, backwards", Query{Order: OldestFirst, Search: "absent"}},
			} {
				b.Run(c.name, func(b *testing.B) {
					for c.Size = 50; b.Loop(); {
						if p, err := tagNames(v, "r", c.Query); err != nil || (len(p.Items) == 50) == (c.Search == "absent") {
							b.Fatalf("got %d tags, %v", len(p.Items), err)
						}
					}
				})
			}
		})
	}
}

// manyTags writes only the rows that a page reads. The order by time differs from the order by name.
func manyTags(b *testing.B, tags int) *State {
	store, err := kv.Open(b.TempDir(), kv.Options{})
	closed(b, err)
	b.Cleanup(func() { closed(b, store.Close()) })
	name := func(i int) string { return fmt.Sprintf("build-%07d-main", i) }
	row := func(n int) *metav1.Tag {
		return &metav1.Tag{Digest: digestOf(fmt.Sprint(n)).Bytes(), Revision: uint64(n), Pushed: &metav1.Stamp{WallTime: 1<<60 + int64(n), Actor: "robot:builds"}}
	}
	fill, when, which := store.Fill(), rand.New(rand.NewPCG(5, 6)).Perm(tags), make([]int, tags)
	for i, n := range when {
		value, err := encoding.Marshal(row(n))
		closed(b, cmp.Or(err, fill.Set(tagKey(nil, "r", name(i)), value)))
		which[n] = i
	}
	for n, i := range slices.Backward(which) {
		closed(b, fill.Set(timeIndexKey("r", name(i), row(n)), nil))
	}
	closed(b, fill.Close())
	s, err := Open(store)
	closed(b, err)
	b.Cleanup(func() { closed(b, s.Close()) })
	begin := initCommands()
	begin[0].GetInitCluster().Version = NewestVersion
	mustApply(b, s, entryOf(b, 1, begin...))
	return s
}
