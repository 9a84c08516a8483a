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

// Lists for users can be searched, sorted, and paged in both directions. Each row has a sort key: some bytes of rank,
// followed by its name. A page token identifies the gap after a sort key and a direction, so it stays valid if that row
// is deleted:
//
//	[RANK:]NAME     the page that starts there
//	<[RANK:]NAME    the page that ends there

// Order is the sort order of a list.
type Order int

// Sort orders. Each list documents those that it supports.
const (
	ByName Order = iota
	ByNameDescending
	NewestFirst
	OldestFirst
	LargestFirst
	// ByVersion is like ByName, but compares numbers by their value.
	ByVersion
	ByVersionDescending
	// LastPushedFirst and MostPulledFirst are for projects and repositories.
	LastPushedFirst
	MostPulledFirst
	// MostUsedFirst is like LargestFirst, but sorts a project that the caller may list entirely by its usage meter.
	MostUsedFirst
)

func (o Order) byName() bool { return o == ByName || o == ByNameDescending }

func (o Order) byVersion() bool { return o == ByVersion || o == ByVersionDescending }

// Limits of one page.
const (
	// MaxSearched is the number of names that are examined for one page. The page is then marked Unfinished.
	MaxSearched = 250_000
	// MaxSorted limits the rows that are sorted in memory for an order without an index. More rows are KIND_TOO_LARGE.
	MaxSorted = 200_000
	// MaxVersions replaces MaxSorted for tags by version, which are sorted again on each keystroke of a search.
	MaxVersions = 20_000
)

// Query selects a page of a list.
type Query struct {
	// Search is a case-insensitive substring of the name. An empty string matches all names.
	Search string
	// Description extends Search to the projects or repositories whose description contains all these words, in any case.
	Description string
	// WithoutAttached omits fallback tags (see SubjectOfTag).
	WithoutAttached bool
	Order           Order
	// Token is Next or Previous of a page in the same order, or empty for the first page.
	Token string
	// Size is the maximum number of items. It must be at least 1.
	Size int
	// Full, if not nil, is called before each item except the first. The page ends early if it returns true.
	Full func() bool

	// searched and sorted override the limits of a page in tests.
	searched, sorted int
	// described reports whether the description of a row matches. It is nil if only names are searched.
	described func(name []byte) bool
}

func (q Query) sortLimit() int { return cmp.Or(q.sorted, MaxSorted) }

// Page is one page of a list.
type Page[T any] struct {
	Items []T
	// Next and Previous are page tokens, empty at the ends of the list. They reveal only rows that the caller may see.
	Next, Previous string
	// Unfinished is true if the page ended because MaxSearched names were examined.
	Unfinished bool
}

// sortedList is a sequence of rows in the byte order of their sort keys.
type sortedList[V any] struct {
	// rank is the number of bytes that precede the name in a sort key.
	rank int
	// versions means that the sort keys come from versionSortKey. A token is then just the name.
	versions bool
	// iterate calls each for the rows from bound upward or, if down is true, for the rows below bound downward, until
	// each returns false. A nil bound means no bound. The arguments of each are valid until it returns.
	iterate func(bound []byte, down bool, each func(sortKey []byte, value V) bool)
}

// readPage reads one page of a list. item returns false for a row to skip.
func readPage[V, T any](l sortedList[V], q Query, item func(name string, value V) (T, bool)) (p Page[T], err error) {
	from, backward := strings.CutPrefix(q.Token, "<")
	bound, err := l.parseToken(from)
	if err != nil {
		return p, err
	}
	descending := q.Order == ByNameDescending || q.Order == OldestFirst || q.Order == ByVersionDescending
	if bound != nil && !descending {
		bound = append(bound, 1) // sorts after the NUL that ends the name in a key, and before all longer names
	}
	var last []byte
	var onward string
	search, left := newSearch(q), cmp.Or(q.searched, MaxSearched)
	l.iterate(bound, descending != backward, func(sortKey []byte, value V) bool {
		found := search.matches(l.name(sortKey))
		full := len(p.Items) >= q.Size || (found && len(p.Items) > 0 && q.Full != nil && q.Full())
		left--
		if left < 0 || (found && full) {
			p.Unfinished, onward = !full, l.token(last)
			if backward {
				onward = "<" + l.token(sortKey)
			}
			return false
		}
		last = append(last[:0], sortKey...)
		if found {
			if it, ok := item(string(l.name(sortKey)), value); ok {
				p.Items = append(p.Items, it)
			}
		}
		return true
	})
	switch {
	case backward:
		slices.Reverse(p.Items)
		p.Previous, p.Next = onward, from
	case from != "":
		p.Previous, p.Next = "<"+from, onward
	default:
		p.Next = onward
	}
	return p, nil
}

func (l sortedList[V]) name(sortKey []byte) []byte {
	if l.versions {
		return sortKey[bytes.LastIndexByte(sortKey, 0)+1:]
	}
	return sortKey[l.rank:]
}

// versionSortKey returns a key in which each number of the name is preceded by its length. The name itself follows, to
// order 01 and 1.
func versionSortKey(name []byte) []byte {
	sortKey := make([]byte, 0, 3*len(name))
	for rest := name; len(rest) > 0; {
		after := bytes.TrimLeft(rest, "0123456789")
		if len(after) == len(rest) {
			sortKey, rest = append(sortKey, rest[0]), rest[1:]
			continue
		}
		number := bytes.TrimLeft(rest[:len(rest)-len(after)], "0")
		sortKey, rest = append(append(sortKey, '0', byte(len(number))), number...), after
	}
	return append(append(sortKey, 0), name...)
}

func (l sortedList[V]) token(sortKey []byte) string {
	if l.rank == 0 {
		return string(l.name(sortKey))
	}
	return hex.EncodeToString(sortKey[:l.rank]) + ":" + string(sortKey[l.rank:])
}

// parseToken is the inverse of token. It returns nil for an empty token.
func (l sortedList[V]) parseToken(token string) ([]byte, error) {
	if token == "" {
		return nil, nil
	}
	if l.versions {
		return versionSortKey([]byte(token)), nil
	}
	if l.rank == 0 {
		return []byte(token), nil
	}
	digits, name, _ := strings.Cut(token, ":")
	rank, err := hex.DecodeString(digits)
	if err != nil || len(rank) != l.rank {
		return nil, invalid(metav1.Noun_NOUN_CURSOR,
			"page_token: got %q, expected a token from a page in this order: start at the first page", clip(token))
	}
	return append(rank, name...), nil
}

// search matches a substring of names, which are ASCII.
type search struct {
	part, lower     []byte
	withoutAttached bool
	described       func(name []byte) bool
}

func newSearch(q Query) *search {
	return &search{part: []byte(strings.ToLower(strings.TrimSpace(q.Search))), withoutAttached: q.WithoutAttached, described: q.described}
}

func (s *search) matches(name []byte) bool {
	if !s.hasPart(name) {
		return s.described != nil && s.described(name)
	}
	return !s.withoutAttached || !bytes.HasPrefix(name, []byte("sha256-")) || SubjectOfTag(string(name)) == ""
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

// sortedRow is a row of a sortedList in memory.
type sortedRow[V any] struct {
	sortKey []byte
	value   V
}

// sortInMemory returns a sortedList for rows that have no index in the requested order.
func sortInMemory[V any](rank int, all []sortedRow[V]) sortedList[V] {
	// slices.SortFunc would be compiled for each V.
	sort.Slice(all, func(i, j int) bool { return bytes.Compare(all[i].sortKey, all[j].sortKey) < 0 })
	return sortedList[V]{rank: rank, iterate: func(bound []byte, down bool, each func([]byte, V) bool) {
		at, _ := slices.BinarySearchFunc(all, bound, func(r sortedRow[V], bound []byte) int { return bytes.Compare(r.sortKey, bound) })
		sequence := slices.All(all[at:])
		if down && bound == nil {
			sequence = slices.Backward(all)
		} else if down {
			sequence = slices.Backward(all[:at])
		}
		for _, r := range sequence {
			if !each(r.sortKey, r.value) {
				return
			}
		}
	}}
}

// scanSkipping implements sortedList.iterate for the keys that start with head followed by begin. bound and the keys
// passed to each omit head. each may return a key prefix to skip, which may include the current key. The result is false
// if each stopped the scan.
func (v *View) scanSkipping(
	head []byte, begin string, bound []byte, down bool, each func(rest, value []byte) (skipPrefix []byte, more bool),
) (more bool) {
	low := append(bytes.Clone(head), begin...)
	high := prefixEnd(low)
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
	first, step, skip := it.First, it.Next, func(skipPrefix []byte) bool { return it.Seek(prefixEnd(skipPrefix)) }
	if down {
		first, step, skip = it.Last, it.Previous, it.SeekBelow
	}
	for ok := first(); ok; {
		switch skipPrefix, more := each(it.Key()[len(head):], it.Value()); {
		case !more || v.err != nil:
			return false
		case skipPrefix != nil:
			ok = skip(slices.Concat(head, skipPrefix))
		default:
			ok = step()
		}
	}
	return true
}
