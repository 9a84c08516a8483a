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

// Browser answers what people look through, within the rights of one caller. It is valid as long as its View, which must not be
// one of Suppose.
type Browser struct {
	v      *View
	rights policy.Rights
}

// Browse is the view's, for one caller.
func (v *View) Browse(rights policy.Rights) Browser { return Browser{v, rights} }

// TagPage answers a page of what item makes of the tags of a repository. The caller has judged the right to list them.
// The orders by time are KIND_UNSUPPORTED before version 9, and see View.Unordered.
func TagPage[T any](v *View, repository string, q Query, item func(TagItem) T) (Page[T], error) {
	if err := v.visible(repository, metav1.Noun_NOUN_REPOSITORY); err != nil {
		return Page[T]{}, err
	}
	head, l := nameKey(nil, rangeTag, repository), ladder[[]byte]{}
	l.climb = func(bound []byte, down bool, each func(place, value []byte) bool) {
		v.sweep(head, "", bound, down, func(rest, value []byte) ([]byte, bool) { return nil, each(rest[:len(rest)-1], value) })
	}
	switch q.Order {
	case LargestFirst:
		return Page[T]{}, invalid(metav1.Noun_NOUN_CURSOR, "order: tags cannot be sorted by size, only by name, version or time")
	case ByVersion, ByVersionDescending:
		if n, most := v.repository(repository).GetTags(), cmp.Or(q.sorted, MaxVersions); n > int64(most) {
			return Page[T]{}, tooLarge(metav1.Noun_NOUN_TAG, "order: %d tags are too many to sort by version, at most %d are: list them by name or by time", n, most)
		}
		var all []rung[[]byte]
		l.climb(nil, false, func(name, _ []byte) bool {
			all = append(all, rung[[]byte]{place: versionPlace(name)})
			return true
		})
		l = sorted(0, all)
		l.versions = true
	case NewestFirst, OldestFirst:
		if err := needsVersion(versionOfConsole, v.system); err != nil {
			return Page[T]{}, err
		}
		head[0], l.rank = rangeRecent, recentRank
	}
	p, err := turn(l, q, func(name string, value []byte) (none T, _ bool) {
		row := &metav1.Tag{}
		if q.Order.byName() && v.decode(head, value, row) || !q.Order.byName() && v.read(tagKey(nil, repository, name), row) {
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

// Repositories answers a page of those that the caller may list; of one project, unless that is empty. By time is by creation.
func (b Browser) Repositories(project string, q Query) (Page[RepositoryItem], error) {
	if q.Order.byVersion() {
		return Page[RepositoryItem]{}, noVersions()
	}
	item := func(name string, value []byte) (RepositoryItem, bool) {
		it := RepositoryItem{name, &metav1.Repository{}}
		return it, b.v.decode([]byte(name), value, it.Repository) && !it.GetDeleting()
	}
	if q.Order.byName() {
		p, err := turn(ladder[[]byte]{climb: func(bound []byte, down bool, each func(place, value []byte) bool) {
			b.listed(project, bound, down, func(name, value []byte) ([]byte, bool) { return nil, each(name, value) })
		}}, q, item)
		return p, cmp.Or(b.v.err, err)
	}
	var all []rung[[]byte]
	search, row, read := newSearch(q), &metav1.Repository{}, 0
	b.listed(project, nil, false, func(name, value []byte) ([]byte, bool) {
		if read++; search.finds(name) && b.v.decode(name, value, row) {
			all = append(all, rung[[]byte]{ranked(q.Order, string(name), row.GetCreated(), row.GetBytes()), bytes.Clone(value)})
		}
		return nil, read <= q.mostSorted()
	})
	if read > q.mostSorted() {
		return Page[RepositoryItem]{}, tooLarge(metav1.Noun_NOUN_REPOSITORY,
			"order: more than %d repositories are too many to sort: list them by name, or those of one project", q.mostSorted())
	}
	p, err := turn(sorted(rankOf(q.Order), all), q, item)
	return p, cmp.Or(b.v.err, err)
}

func noVersions() error {
	return invalid(metav1.Noun_NOUN_CURSOR, "order: only tags can be sorted by version: sort by name, time or size")
}

func rankOf(o Order) int {
	if o.byName() {
		return 0
	}
	return 8
}

// ranked is the place of a project or a repository.
func ranked(o Order, name string, created *metav1.Stamp, size int64) []byte {
	rank := created.GetIndex()
	if o == LargestFirst {
		rank = uint64(size)
	}
	return append(binary.BigEndian.AppendUint64(nil, ^rank)[:rankOf(o)], name...)
}

// listed sweeps over the repositories that the caller may list, and reads only the ranges that their patterns begin with.
func (b Browser) listed(project string, bound []byte, down bool, each func(name, value []byte) (over []byte, on bool)) {
	begins, all := beginnings(b.rights.Listed()), b.rights.Allows(policy.List, policy.Everything)
	if down {
		slices.Reverse(begins)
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
	for _, begin := range begins {
		switch within := project + "/"; {
		case project == "" || project == bareProject || strings.HasPrefix(begin, within):
		case strings.HasPrefix(within, begin):
			begin = within
		default:
			continue
		}
		if !b.v.sweep(oneRow(nil, rangeRepository), begin, bound, down, visit) {
			return
		}
	}
}

// ListsAll says whether the caller may list whatever a project can have.
func (b Browser) ListsAll(project string) bool {
	return b.rights.Allows(policy.List, project+"/**") && (project != bareProject || b.rights.Allows(policy.List, policy.Everything))
}

// Projects answers a page of those in which the caller may list a repository, each with the sums of these; only one, unless that
// is empty. It reads a row for each project that they may list as a whole, and for each other repository.
func (b Browser) Projects(only string, q Query) (Page[Project], error) {
	if q.Order.byVersion() {
		return Page[Project]{}, noVersions()
	}
	sums, read := map[string]*metav1.Usage{}, 0
	b.listed(only, nil, false, func(name, value []byte) (over []byte, _ bool) {
		project, row := ProjectOf(string(name)), &metav1.Repository{}
		if read++; b.ListsAll(project) {
			if sums[project] == nil {
				sums[project] = b.v.usage(project)
			}
			if bytes.IndexByte(name, '/') >= 0 {
				over = name[:len(project)+1]
			}
		} else if b.v.decode(name, value, row) && !row.GetDeleting() {
			sums[project] = withRepository(sums[project], row)
		}
		return over, read <= q.mostSorted()
	})
	if read > q.mostSorted() {
		return Page[Project]{}, tooLarge(metav1.Noun_NOUN_PROJECT, "more than %d projects and repositories are too many to total: select one project", q.mostSorted())
	}
	if only != "" && sums[only] == nil && b.ListsAll(only) {
		sums[only] = &metav1.Usage{} // it may have a quota, and a trash
	}
	all := make([]rung[*metav1.Usage], 0, len(sums))
	for name, sum := range sums {
		all = append(all, rung[*metav1.Usage]{ranked(q.Order, name, sum.GetCreated(), sum.GetBytes()), sum})
	}
	p, err := turn(sorted(rankOf(q.Order), all), q, func(name string, sum *metav1.Usage) (Project, bool) { return Project{name, sum}, true })
	return p, cmp.Or(b.v.err, err)
}

// withRepository adds to a sum, which may be nil.
func withRepository(sum *metav1.Usage, row *metav1.Repository) *metav1.Usage {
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
	return sum
}

// Sharers answers at most n other manifests that need the blob of a link, in repositories that the caller may pull from. So that
// one repository's versions do not hide all else, each gives at most perRepository. more says that some were left out.
func (b Browser) Sharers(of Link, n, perRepository int) (out []Link, more bool, err error) {
	visit := func(rest, _ []byte) ([]byte, bool) {
		repository, manifest := cutName(rest)
		link, all := Link{of.Blob, repository, Digest(manifest)}, rest[:len(repository)+1]
		switch {
		case link == of:
		case !b.rights.Allows(policy.Pull, repository) || b.v.repository(repository).GetDeleting():
			return all, true
		case len(out) == n || len(out) >= perRepository && out[len(out)-perRepository].Repository == repository:
			more = true
			return all, len(out) < n
		default:
			out = append(out, link)
		}
		return nil, true
	}
	for _, begin := range beginnings(b.rights.Reach(policy.Pull)) { // a base layer is in all repositories
		if !b.v.sweep(digestKey(nil, rangeReference, of.Blob), begin, nil, false, visit) {
			break
		}
	}
	return out, more, b.v.err
}

// Indexes answers at most n that name a manifest.
func (v *View) Indexes(repository string, d Digest, n int) ([]Digest, error) {
	all := v.parents(repository, d, n)
	return all, v.err
}

// Pinned says whether a manifest or one of its platforms is.
func (v *View) Pinned(repository string, d Digest) (bool, error) {
	pinned := pins{&v.rows, repository, v.now()}.keep(false, d) != nil
	return pinned, v.err
}
