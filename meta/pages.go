package meta

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"slices"
	"sort"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A list for people is searched, has an order, and is paged both ways. Each row has a place: some bytes of rank, then its name. A
// token names the gap after a place, and a direction, so it stays good when that row goes:
//
//	[RANK:]NAME     the page that begins there
//	<[RANK:]NAME    the page that ends there

// Order is that of a list.
type Order int

// The orders. Each list says which it has.
const (
	ByName Order = iota
	ByNameDescending
	NewestFirst
	OldestFirst
	LargestFirst
	// ByVersion is ByName, but takes numbers by their value.
	ByVersion
	ByVersionDescending
)

func (o Order) byName() bool { return o == ByName || o == ByNameDescending }

func (o Order) byVersion() bool { return o == ByVersion || o == ByVersionDescending }

// Bounds of one page.
const (
	// MaxSearched is how many names are looked at; then the page is unfinished.
	MaxSearched = 250_000
	// MaxSorted is how many rows are read for an order that has no range of its own; beyond, it is KIND_TOO_LARGE.
	MaxSorted = 200_000
	// MaxVersions is MaxSorted for tags by version, which are sorted again for each letter that somebody types.
	MaxVersions = 20_000
)

// Query asks for a page.
type Query struct {
	// Search is a part of the name, in either case. Empty finds all.
	Search string
	// WithoutAttached leaves out the tags that SubjectOfTag knows.
	WithoutAttached bool
	Order           Order
	// Token is Next or Previous of a page in the same order. Empty begins.
	Token string
	// Size is how many items the page has at most; at least 1.
	Size int
	// Full may be nil. It is asked before each item but the first, and ends the page early.
	Full func() bool

	// searched and sorted replace the bounds of a page in tests.
	searched, sorted int
}

func (q Query) mostSorted() int { return cmp.Or(q.sorted, MaxSorted) }

// Page is a part of a list, in its order.
type Page[T any] struct {
	Items []T
	// Next and Previous are empty at the ends of the list. They name only rows that the caller may know of.
	Next, Previous string
	// Unfinished says that the page ends because MaxSearched names were looked at.
	Unfinished bool
}

// ladder is rows in the byte order of their places.
type ladder[V any] struct {
	// rank is how many bytes of a place stand before the name.
	rank int
	// versions says that places are those of versionPlace instead. A token is then only the name.
	versions bool
	// climb calls each with the places from a bound on upwards, or with those below it downwards, until it answers false. A nil
	// bound is none. What each is given is valid until it returns.
	climb func(bound []byte, down bool, each func(place []byte, value V) bool)
}

// turn reads a page. item answers false for a row that does not count.
func turn[V, T any](l ladder[V], q Query, item func(name string, value V) (T, bool)) (p Page[T], err error) {
	from, back := strings.CutPrefix(q.Token, "<")
	bound, err := l.place(from)
	if err != nil {
		return p, err
	}
	descending := q.Order == ByNameDescending || q.Order == OldestFirst || q.Order == ByVersionDescending
	if bound != nil && !descending {
		bound = append(bound, 1) // above the NUL that ends the name in a key, and below all longer names
	}
	var last []byte
	var onward string
	search, left := newSearch(q), cmp.Or(q.searched, MaxSearched)
	l.climb(bound, descending != back, func(place []byte, value V) bool {
		found := search.finds(l.name(place))
		full := len(p.Items) >= q.Size || found && len(p.Items) > 0 && q.Full != nil && q.Full()
		if left--; left < 0 || found && full {
			if p.Unfinished, onward = !full, l.token(last); back {
				onward = "<" + l.token(place)
			}
			return false
		}
		if last = append(last[:0], place...); found {
			if it, ok := item(string(l.name(place)), value); ok {
				p.Items = append(p.Items, it)
			}
		}
		return true
	})
	switch {
	case back:
		slices.Reverse(p.Items)
		p.Previous, p.Next = onward, from
	case from != "":
		p.Previous, p.Next = "<"+from, onward
	default:
		p.Next = onward
	}
	return p, nil
}

func (l ladder[V]) name(place []byte) []byte {
	if l.versions {
		return place[bytes.LastIndexByte(place, 0)+1:]
	}
	return place[l.rank:]
}

// versionPlace has each number of a name behind its length, and then the name, which decides between 01 and 1.
func versionPlace(name []byte) []byte {
	place := make([]byte, 0, 3*len(name))
	for rest := name; len(rest) > 0; {
		after := bytes.TrimLeft(rest, "0123456789")
		if len(after) == len(rest) {
			place, rest = append(place, rest[0]), rest[1:]
			continue
		}
		number := bytes.TrimLeft(rest[:len(rest)-len(after)], "0")
		place, rest = append(append(place, '0', byte(len(number))), number...), after
	}
	return append(append(place, 0), name...)
}

func (l ladder[V]) token(place []byte) string {
	if l.rank == 0 {
		return string(l.name(place))
	}
	return hex.EncodeToString(place[:l.rank]) + ":" + string(place[l.rank:])
}

// place is the reverse of token, and nil for an empty one.
func (l ladder[V]) place(token string) ([]byte, error) {
	if token == "" {
		return nil, nil
	}
	if l.versions {
		return versionPlace([]byte(token)), nil
	}
	if l.rank == 0 {
		return []byte(token), nil
	}
	digits, name, _ := strings.Cut(token, ":")
	rank, err := hex.DecodeString(digits)
	if err != nil || len(rank) != l.rank {
		return nil, invalid(metav1.Noun_NOUN_CURSOR, "page_token: got %q, expected a token from a page in this order: start at the first page", clip(token))
	}
	return append(rank, name...), nil
}

// search finds a part of names, which are ASCII.
type search struct {
	part, lower     []byte
	withoutAttached bool
}

func newSearch(q Query) *search {
	return &search{part: []byte(strings.ToLower(strings.TrimSpace(q.Search))), withoutAttached: q.WithoutAttached}
}

func (s *search) finds(name []byte) bool {
	return s.hasPart(name) && (!s.withoutAttached || !bytes.HasPrefix(name, []byte("sha256-")) || SubjectOfTag(string(name)) == "")
}

func (s *search) hasPart(name []byte) bool {
	if len(s.part) == 0 {
		return true
	}
	s.lower = append(s.lower[:0], name...)
	for i, c := range s.lower {
		if 'A' <= c && c <= 'Z' {
			s.lower[i] = c + 'a' - 'A'
		}
	}
	return bytes.Contains(s.lower, s.part)
}

// rung is a row of a ladder in memory.
type rung[V any] struct {
	place []byte
	value V
}

// sorted makes a ladder of rows that have no range in that order.
func sorted[V any](rank int, all []rung[V]) ladder[V] {
	sort.Slice(all, func(i, j int) bool { return bytes.Compare(all[i].place, all[j].place) < 0 }) // slices would be compiled for each V
	return ladder[V]{rank: rank, climb: func(bound []byte, down bool, each func([]byte, V) bool) {
		at, _ := slices.BinarySearchFunc(all, bound, func(r rung[V], bound []byte) int { return bytes.Compare(r.place, bound) })
		rungs := slices.All(all[at:])
		if down && bound == nil {
			rungs = slices.Backward(all)
		} else if down {
			rungs = slices.Backward(all[:at])
		}
		for _, r := range rungs {
			if !each(r.place, r.value) {
				return
			}
		}
	}}
}

// sweep is ladder.climb for the keys that are head, then begin, then anything; a bound and what each is given lack head. each may
// answer the beginning of keys to step over, its own among them. The answer is false if each has ended the sweep.
func (v *View) sweep(head []byte, begin string, bound []byte, down bool, each func(rest, value []byte) (over []byte, on bool)) (on bool) {
	low := append(bytes.Clone(head), begin...)
	high := beyond(low)
	switch at := slices.Concat(head, bound); {
	case bound == nil:
	case down && bytes.Compare(at, high) < 0:
		high = at
	case !down && bytes.Compare(at, low) > 0:
		low = at
	}
	if v.err != nil || bytes.Compare(low, high) >= 0 {
		return v.err == nil
	}
	it, err := v.snap.Iterate(low, high)
	if err != nil {
		v.fail(err)
		return false
	}
	defer func() { v.fail(it.Close()) }()
	first, step, leap := it.First, it.Next, func(over []byte) bool { return it.Seek(beyond(over)) }
	if down {
		first, step, leap = it.Last, it.Previous, it.SeekBelow
	}
	for ok := first(); ok; {
		switch over, on := each(it.Key()[len(head):], it.Value()); {
		case !on || v.err != nil:
			return false
		case over != nil:
			ok = leap(slices.Concat(head, over))
		default:
			ok = step()
		}
	}
	return true
}
