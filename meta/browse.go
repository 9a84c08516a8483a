package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Browser lists projects and repositories, limited to the permissions of one caller. It is valid until its View is
// closed. The View must not come from Suppose.
type Browser struct {
	v      *View
	rights policy.Rights
}

// Browse returns a Browser for a caller with the given rights.
func (v *View) Browse(rights policy.Rights) Browser { return Browser{v, rights} }

// TagPage returns a page of a repository's tags, each converted by item. The caller must have authorized the listing.
// Sorting by time is KIND_UNSUPPORTED before cluster version 9, and incomplete while View.Unordered is true.
func TagPage[T any](v *View, repository string, q Query, item func(TagItem) T) (Page[T], error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_REPOSITORY); err != nil {
		return Page[T]{}, err
	}
	head, l := nameKey(nil, rangeTag, repository), sortedList[[]byte]{}
	l.iterate = func(bound []byte, down bool, each func(sortKey, value []byte) bool) {
		v.scanSkipping(head, "", bound, down, func(rest, value []byte) ([]byte, bool) { return nil, each(rest[:len(rest)-1], value) })
	}
	switch q.Order {
	case LargestFirst, MostUsedFirst:
		return Page[T]{}, invalid(metav1.Noun_NOUN_CURSOR, "order: tags cannot be sorted by size, only by name, version or time")
	case LastPushedFirst, MostPulledFirst:
		return Page[T]{}, invalid(metav1.Noun_NOUN_CURSOR,
			"order: this order is for projects and repositories: sort tags by name, version or time")
	case ByVersion, ByVersionDescending:
		if n, limit := v.repository(repository).GetTags(), cmp.Or(q.sorted, MaxVersions); n > int64(limit) {
			return Page[T]{}, tooLarge(metav1.Noun_NOUN_TAG,
				"order: %d tags are too many to sort by version, at most %d are: list them by name or by time", n, limit)
		}
		var all []sortedRow[[]byte]
		l.iterate(nil, false, func(name, _ []byte) bool {
			all = append(all, sortedRow[[]byte]{sortKey: versionSortKey(name)})
			return true
		})
		l = sortInMemory(0, all)
		l.versions = true
	case NewestFirst, OldestFirst:
		if err := needsVersion(version9, v.system); err != nil {
			return Page[T]{}, err
		}
		head[0], l.rank = rangeTagsByTime, timeRankBytes
	}
	p, err := readPage(l, q, func(name string, value []byte) (none T, _ bool) {
		row := &metav1.Tag{}
		if (q.Order.byName() && v.decode(head, value, row)) || (!q.Order.byName() && v.read(tagKey(nil, repository, name), row)) {
			return item(TagItem{name, row}), true
		}
		return none, false
	})
	return p, cmp.Or(v.err, err)
}

// RepositoryItem is a repository with its name.
type RepositoryItem struct {
	Name string
	*metav1.Repository
}

// Repositories returns a page of the repositories that the caller may list, limited to one project unless project is
// empty. Sorting by time uses the creation time.
func (b Browser) Repositories(project string, q Query) (Page[RepositoryItem], error) {
	if q.Description == "" {
		return b.repositories(project, q)
	}
	descriptions := openDescriptionSearch(b.v, keywordsOf(q))
	q.described = descriptions.matches
	p, err := b.repositories(project, q)
	descriptions.close()
	return p, cmp.Or(b.v.err, err)
}

func (b Browser) repositories(project string, q Query) (Page[RepositoryItem], error) {
	if q.Order.byVersion() {
		return Page[RepositoryItem]{}, versionOrderError()
	}
	item := func(name string, value []byte) (RepositoryItem, bool) {
		it := RepositoryItem{name, &metav1.Repository{}}
		return it, b.v.decode([]byte(name), value, it.Repository) && !it.GetDeleting()
	}
	if q.Order.byName() {
		p, err := readPage(sortedList[[]byte]{iterate: func(bound []byte, down bool, each func(sortKey, value []byte) bool) {
			b.scanListable(project, bound, down, func(name, value []byte) ([]byte, bool) { return nil, each(name, value) })
		}}, q, item)
		return p, cmp.Or(b.v.err, err)
	}
	var all []sortedRow[[]byte]
	search, row, read := newSearch(q), &metav1.Repository{}, 0
	b.scanListable(project, nil, false, func(name, value []byte) ([]byte, bool) {
		read++
		if search.matches(name) && b.v.decode(name, value, row) {
			all = append(all, sortedRow[[]byte]{rankedKey(q.Order, string(name), row), bytes.Clone(value)})
		}
		return nil, read <= q.sortLimit()
	})
	if read > q.sortLimit() {
		return Page[RepositoryItem]{}, tooLarge(metav1.Noun_NOUN_REPOSITORY,
			"order: more than %d repositories are too many to sort: list them by name, or those of one project", q.sortLimit())
	}
	p, err := readPage(sortInMemory(rankBytes(q.Order), all), q, item)
	return p, cmp.Or(b.v.err, err)
}

func versionOrderError() error {
	return invalid(metav1.Noun_NOUN_CURSOR, "order: only tags can be sorted by version: sort by name, time or size")
}

func rankBytes(o Order) int {
	if o.byName() {
		return 0
	}
	return 8
}

// ranked is the row of a project or repository.
type ranked interface {
	GetCreated() *metav1.Stamp
	GetBytes() int64
	GetLastPush() int64
	GetPulls() int64
}

// rankedKey returns the sort key of a project or repository.
func rankedKey(o Order, name string, row ranked) []byte {
	rank := row.GetCreated().GetIndex()
	switch o {
	case LargestFirst, MostUsedFirst:
		rank = uint64(row.GetBytes())
	case LastPushedFirst:
		rank = uint64(row.GetLastPush())
	case MostPulledFirst:
		rank = uint64(row.GetPulls())
	}
	return append(binary.BigEndian.AppendUint64(nil, ^rank)[:rankBytes(o)], name...)
}

// scanListable scans the repositories that the caller may list. It reads only the key ranges that the caller's patterns
// can match.
func (b Browser) scanListable(project string, bound []byte, down bool, each func(name, value []byte) (skipPrefix []byte, more bool)) {
	prefixes, all := patternPrefixes(b.rights.Listed()), b.rights.Allows(policy.List, policy.Everything)
	if down {
		slices.Reverse(prefixes)
	}
	visit := func(rest, value []byte) ([]byte, bool) {
		name := rest[:len(rest)-1]
		if first, _, nested := bytes.Cut(name, []byte("/")); project != "" && nested && string(first) != project {
			return name[:len(first)+1], true
		}
		if !all && !b.rights.Allows(policy.List, string(name)) {
			return nil, true
		}
		return each(name, value)
	}
	for _, begin := range prefixes {
		switch within := project + "/"; {
		case project == "" || project == defaultProject || strings.HasPrefix(begin, within):
		case strings.HasPrefix(within, begin):
			begin = within
		default:
			continue
		}
		if !b.v.scanSkipping(prefixKey(nil, rangeRepository), begin, bound, down, visit) {
			return
		}
	}
}

// ListsAll reports whether the caller may list every possible repository of a project.
func (b Browser) ListsAll(project string) bool {
	return b.rights.Allows(policy.List, project+"/**") && (project != defaultProject || b.rights.Allows(policy.List, policy.Everything))
}

// Projects returns a page of the projects in which the caller may list a repository, each with the totals of those
// repositories. A non-empty only selects a single project. It reads one row for each project that the caller may list
// entirely, and one for each other repository.
func (b Browser) Projects(only string, q Query) (Page[Project], error) {
	if q.Order.byVersion() {
		return Page[Project]{}, versionOrderError()
	}
	sums, read := map[string]*metav1.Usage{}, 0
	b.scanListable(only, nil, false, func(name, value []byte) (skipPrefix []byte, _ bool) {
		project, row := ProjectOf(string(name)), &metav1.Repository{}
		read++
		if b.ListsAll(project) {
			if sums[project] == nil {
				sums[project] = b.v.usage(project)
			}
			if bytes.IndexByte(name, '/') >= 0 {
				skipPrefix = name[:len(project)+1]
			}
		} else if b.v.decode(name, value, row) && !row.GetDeleting() {
			sums[project] = addRepository(sums[project], row)
		}
		return skipPrefix, read <= q.sortLimit()
	})
	if read > q.sortLimit() {
		return Page[Project]{}, tooLarge(metav1.Noun_NOUN_PROJECT,
			"more than %d projects and repositories are too many to total: select one project", q.sortLimit())
	}
	b.addEmptyProjects(sums, only)
	if only != "" && sums[only] == nil && b.ListsAll(only) {
		sums[only] = &metav1.Usage{} // the project may still have a quota or trash
	}
	all := make([]sortedRow[*metav1.Usage], 0, len(sums))
	for name, sum := range sums {
		rank := sum
		if q.Order == MostUsedFirst && b.ListsAll(name) {
			rank = &metav1.Usage{Bytes: b.v.meter(name).GetUsed()}
		}
		all = append(all, sortedRow[*metav1.Usage]{rankedKey(q.Order, name, rank), sum})
	}
	if words := keywordsOf(q); len(words) > 0 {
		rules := b.v.Access().Rules()
		q.described = func(name []byte) bool { return words.match([]byte(rules.Project(string(name)).GetDescription())) }
	}
	item := func(name string, sum *metav1.Usage) (Project, bool) { return Project{name, sum}, true }
	p, err := readPage(sortInMemory(rankBytes(q.Order), all), q, item)
	return p, cmp.Or(b.v.err, err)
}

// addRepository adds a repository's counters to sum, which may be nil.
func addRepository(sum *metav1.Usage, row *metav1.Repository) *metav1.Usage {
	if sum == nil {
		sum = &metav1.Usage{Created: row.GetCreated()}
	}
	if row.GetCreated().GetIndex() < sum.GetCreated().GetIndex() {
		sum.Created = row.GetCreated()
	}
	sum.Repositories++
	sum.Bytes += row.GetBytes()
	sum.Manifests += row.GetManifests()
	sum.Tags += row.GetTags()
	sum.Pulls += row.GetPulls()
	sum.LastPush = max(sum.GetLastPush(), row.GetLastPush())
	return sum
}

// Sharers returns at most n other manifests that need the blob of a link, in repositories that the caller may pull from.
// It returns at most perRepository from each repository, so that one repository cannot fill the list. more is true if
// some were omitted.
func (b Browser) Sharers(of Link, n, perRepository int) (out []Link, more bool, err error) {
	visit := func(rest, _ []byte) ([]byte, bool) {
		repository, manifest := cutName(rest)
		link, all := Link{of.Blob, repository, Digest(manifest)}, rest[:len(repository)+1]
		switch {
		case link == of:
		case !b.rights.Allows(policy.Pull, repository) || b.v.repository(repository).GetDeleting():
			return all, true
		case len(out) == n || (len(out) >= perRepository && out[len(out)-perRepository].Repository == repository):
			more = true
			return all, len(out) < n
		default:
			out = append(out, link)
		}
		return nil, true
	}
	// A base layer may be in every repository, so scan only the caller's.
	for _, begin := range patternPrefixes(b.rights.Reach(policy.Pull)) {
		if !b.v.scanSkipping(digestKey(nil, rangeReference, of.Blob), begin, nil, false, visit) {
			break
		}
	}
	return out, more, b.v.err
}

// Indexes returns at most n indexes that contain a manifest.
func (v *View) Indexes(repository string, d Digest, n int) ([]Digest, error) {
	all := v.parents(repository, d, n)
	return all, v.err
}

// Pinned reports whether a manifest or one of its platforms is pinned.
func (v *View) Pinned(repository string, d Digest) (bool, error) {
	pinned := pins{&v.rows, repository, v.now()}.checkImage(false, d) != nil
	return pinned, v.err
}
