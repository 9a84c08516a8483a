package backup

import (
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// inspectPage is the number of rows that are read at once.
const inspectPage = 1000

// Repository is a repository's name and metadata row.
type Repository struct {
	Name string
	*metav1.Repository
}

// Repositories calls each for every repository, in order.
func Repositories(v *meta.View, each func(Repository) error) error {
	return forEachRow(func(after string) ([]string, bool, error) { return v.Repositories(after, inspectPage) },
		func(name string) string { return name },
		func(name string) error {
			row, err := v.Repository(name)
			if err != nil {
				return err
			}
			return each(Repository{name, row})
		})
}

// Tags calls each for every tag of a repository, in order.
func Tags(v *meta.View, repository string, each func(meta.TagItem) error) error {
	return forEachRow(func(after string) ([]meta.TagItem, bool, error) { return v.Tags(repository, after, inspectPage) },
		func(t meta.TagItem) string { return t.Name }, each)
}

// forEachRow calls each for every row of a paginated list.
func forEachRow[T any](page func(after string) ([]T, bool, error), name func(T) string, each func(T) error) error {
	for after := ""; ; {
		rows, more, err := page(after)
		if err != nil {
			return err
		}
		for _, row := range rows {
			if err := each(row); err != nil {
				return err
			}
			after = name(row)
		}
		if !more {
			return nil
		}
	}
}

// Change is a difference between two states. It describes a tag, or the whole repository if Tag is empty.
type Change struct {
	Repository, Tag string
	// Before and After are the tag's digests. A digest is empty if the tag does not exist in that state.
	Before, After meta.Digest
	// Old and New are the repository's rows. A row is nil if the repository does not exist in that state.
	Old, New *metav1.Repository
}

// Changes calls each for every repository that was added, removed or modified, and then for each of its tags that was
// added, removed or moved. It keeps one page of each state in memory.
func Changes(before, after *meta.View, each func(Change) error) error {
	return merge(
		func(at string) ([]string, bool, error) { return before.Repositories(at, inspectPage) },
		func(at string) ([]string, bool, error) { return after.Repositories(at, inspectPage) },
		func(name string) string { return name },
		func(name string, oldName, newName *string) error {
			return repositoryChange(before, after, name, oldName != nil, newName != nil, each)
		})
}

func repositoryChange(before, after *meta.View, name string, was, is bool, each func(Change) error) (err error) {
	c := Change{Repository: name}
	if was {
		if c.Old, err = before.Repository(name); err != nil {
			return err
		}
	}
	if is {
		if c.New, err = after.Repository(name); err != nil {
			return err
		}
	}
	reported := false
	report := func(t Change) error {
		if !reported {
			reported = true
			if err := each(c); err != nil {
				return err
			}
		}
		if t.Tag == "" {
			return nil
		}
		return each(t)
	}
	if c.Old.GetManifests() != c.New.GetManifests() || c.Old.GetBytes() != c.New.GetBytes() || was != is {
		if err := report(c); err != nil {
			return err
		}
	}
	page := func(v *meta.View, exists bool) func(string) ([]meta.TagItem, bool, error) {
		return func(at string) ([]meta.TagItem, bool, error) {
			if !exists {
				return nil, false, nil
			}
			return v.Tags(name, at, inspectPage)
		}
	}
	return merge(page(before, was), page(after, is), func(t meta.TagItem) string { return t.Name },
		func(tag string, was, is *meta.TagItem) error {
			t := Change{Repository: name, Tag: tag}
			if was != nil {
				t.Before = meta.Digest(was.GetDigest())
			}
			if is != nil {
				t.After = meta.Digest(is.GetDigest())
			}
			if t.Before == t.After {
				return nil
			}
			return report(t)
		})
}

// merge iterates over two ordered lists together. It calls each for every name, with nil for a list that lacks the name.
func merge[T any](a, b func(after string) ([]T, bool, error), name func(T) string, each func(name string, a, b *T) error) error {
	left, right := pager[T]{page: a, name: name}, pager[T]{page: b, name: name}
	for {
		x, err := left.peek()
		if err != nil {
			return err
		}
		y, err := right.peek()
		if err != nil {
			return err
		}
		switch {
		case x == nil && y == nil:
			return nil
		case y == nil || (x != nil && name(*x) < name(*y)):
			y = nil
		case x == nil || name(*y) < name(*x):
			x = nil
		}
		at := ""
		if x != nil {
			at = name(*x)
			left.rows = left.rows[1:]
		}
		if y != nil {
			at = name(*y)
			right.rows = right.rows[1:]
		}
		if err := each(at, x, y); err != nil {
			return err
		}
	}
}

// pager reads a list a page at a time.
type pager[T any] struct {
	page  func(after string) ([]T, bool, error)
	name  func(T) string
	rows  []T
	after string
	begun bool
	more  bool
}

// peek returns the next row without consuming it, or nil at the end.
func (p *pager[T]) peek() (*T, error) {
	if len(p.rows) == 0 && (!p.begun || p.more) {
		var err error
		if p.rows, p.more, err = p.page(p.after); err != nil {
			return nil, err
		}
		p.begun = true
		if n := len(p.rows); n > 0 {
			p.after = p.name(p.rows[n-1])
		}
	}
	if len(p.rows) == 0 {
		return nil, nil
	}
	return &p.rows[0], nil
}
