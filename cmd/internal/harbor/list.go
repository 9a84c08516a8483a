package harbor

import (
	"context"
	"fmt"
	"strings"
)

const (
	// pageSize is the largest page that Harbor returns.
	pageSize = 100
	// maxEntries limits one list.
	maxEntries = 2_000_000
)

// entry is an element of a list. Most embed Row.
type entry interface{ id() int64 }

// List reads all pages of a list, and then again in reverse order. The second pass finds the entries that concurrent deletions have
// moved to earlier pages, which an import would otherwise prune.
func List[T entry](ctx context.Context, c *Client, path string) ([]T, error) {
	l := listing[T]{client: c, path: path}
	pages, err := l.readAll(ctx)
	for n := pages - 1; n > 0 && err == nil; n-- {
		_, err = l.readPage(ctx, n)
	}
	return l.entries, err
}

// listOnce is like List without the second pass.
func listOnce[T entry](ctx context.Context, c *Client, path string) ([]T, error) {
	l := listing[T]{client: c, path: path}
	_, err := l.readAll(ctx)
	return l.entries, err
}

// listing collects the entries of a list without duplicates.
type listing[T entry] struct {
	client  *Client
	path    string
	entries []T
	seen    map[int64]bool
}

func (l *listing[T]) readAll(ctx context.Context) (pages int, _ error) {
	l.seen = map[int64]bool{}
	for n := 1; ; n++ {
		before := len(l.entries)
		size, err := l.readPage(ctx, n)
		switch {
		case err != nil, size < pageSize:
			return n, err
		case len(l.entries) == before:
			return n, fmt.Errorf("list %s: page %d repeats earlier entries: check that no proxy drops the query", l.path, n)
		case len(l.entries) > maxEntries:
			return n, fmt.Errorf("list %s: has more than %d entries", l.path, maxEntries)
		}
	}
}

func (l *listing[T]) readPage(ctx context.Context, n int) (size int, _ error) {
	separator := "?"
	if strings.Contains(l.path, "?") {
		separator = "&"
	}
	page, err := Get[[]T](ctx, l.client, fmt.Sprintf("%s%spage_size=%d&page=%d", l.path, separator, pageSize, n))
	if err != nil {
		return 0, err
	}
	for _, e := range page {
		if !l.seen[e.id()] {
			l.seen[e.id()] = true
			l.entries = append(l.entries, e)
		}
	}
	return len(page), nil
}
