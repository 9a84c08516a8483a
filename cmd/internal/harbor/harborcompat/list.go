package harborcompat

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

const (
	// defaultPageSize and maxPageSize are Harbor's.
	defaultPageSize, maxPageSize = 10, 100
	// maxUnpaged limits the lists for which Harbor has no limit: search results, and a page_size of 0 or -1.
	maxUnpaged = 1000
	maxPage    = 10_000_000
)

// columns describes how a list can be filtered and sorted.
type columns[T any] struct {
	filters map[string]func(T, pattern) bool
	orders  map[string]func(a, b T) int
	// defaultOrder also breaks the ties of other orders. It must have no ties itself.
	defaultOrder func(a, b T) int
}

// pattern is the value of a filter: text for an exact match, or ~text for a substring.
type pattern string

func (p pattern) matches(text string) bool {
	if part, fuzzy := strings.CutPrefix(string(p), "~"); fuzzy {
		return strings.Contains(text, part)
	}
	return text == string(p)
}

// matchesName is like matches, but ignores the case of a substring.
func (p pattern) matchesName(name string) bool {
	if strings.HasPrefix(string(p), "~") {
		return pattern(strings.ToLower(string(p))).matches(strings.ToLower(name))
	}
	return p.matches(name)
}

// selection counts the items that match a query, and keeps those that can be on its page or an earlier one.
type selection[T any] struct {
	filters    []func(T) bool
	orders     []func(a, b T) int
	page, size int
	unpaged    bool

	total int
	kept  []T
}

func newSelection[T any](query url.Values, cols columns[T]) (*selection[T], error) {
	page, pageErr := intParameter(query, "page", 1, 0, maxPage)
	size, sizeErr := intParameter(query, "page_size", defaultPageSize, -1, maxPageSize)
	s := &selection[T]{page: max(page, 1), size: size}
	if size <= 0 {
		s.page, s.size, s.unpaged = 1, maxUnpaged, true
	}
	return s, cmp.Or(pageErr, sizeErr, s.parseFilters(unescape(query.Get("q")), cols), s.parseOrders(query.Get("sort"), cols))
}

// selectAll returns a selection without filters or pages, for a list of at most limit items.
func selectAll[T any](cols columns[T], limit int) *selection[T] {
	return &selection[T]{orders: []func(a, b T) int{cols.defaultOrder}, page: 1, size: limit, unpaged: true}
}

func intParameter(query url.Values, name string, fallback, low, high int) (int, error) {
	if query.Get(name) == "" {
		return fallback, nil
	}
	n, err := strconv.Atoi(query.Get(name))
	if err != nil || n < low || n > high {
		return 0, badRequest("%s: got %.80q, expected a number from 1 to %d", name, query.Get(name), high)
	}
	return n, nil
}

func isComma(r rune) bool { return r == ',' }

func (s *selection[T]) parseFilters(q string, cols columns[T]) error {
	for term := range strings.FieldsFuncSeq(q, isComma) {
		key, value, _ := strings.Cut(term, "=")
		filter := cols.filters[key]
		if filter == nil || value == "" || strings.ContainsAny(value, `[{(\`) {
			return badRequest("q: Pontoon does not support the filter %.80q: use KEY=VALUE or KEY=~PART with one of the keys %v",
				term, slices.Sorted(maps.Keys(cols.filters)))
		}
		s.filters = append(s.filters, func(item T) bool { return filter(item, pattern(value)) })
	}
	return nil
}

func (s *selection[T]) parseOrders(sort string, cols columns[T]) error {
	for term := range strings.FieldsFuncSeq(sort, isComma) {
		key, descending := strings.CutPrefix(term, "-")
		switch order := cols.orders[key]; {
		case order == nil:
			return badRequest("sort: Pontoon cannot sort this list by %.80q, only by %v", key, slices.Sorted(maps.Keys(cols.orders)))
		case len(s.orders) == len(cols.orders):
			return badRequest("sort: a key is repeated")
		case descending:
			s.orders = append(s.orders, reversed(order))
		default:
			s.orders = append(s.orders, order)
		}
	}
	s.orders = append(s.orders, cols.defaultOrder)
	return nil
}

func reversed[T any](order func(a, b T) int) func(a, b T) int {
	return func(a, b T) int { return order(b, a) }
}

func (s *selection[T]) compare(a, b T) int {
	for _, order := range s.orders {
		if result := order(a, b); result != 0 {
			return result
		}
	}
	return 0
}

// end returns the number of items up to the end of the page.
func (s *selection[T]) end() int { return s.page * s.size }

func (s *selection[T]) add(item T) {
	for _, matches := range s.filters {
		if !matches(item) {
			return
		}
	}
	wasTrimmed := s.total > len(s.kept)
	s.total++
	if wasTrimmed && s.compare(item, s.kept[s.end()-1]) > 0 {
		return
	}
	s.kept = append(s.kept, item)
	if len(s.kept) == 2*s.end() {
		s.trim()
	}
}

func (s *selection[T]) trim() {
	slices.SortFunc(s.kept, s.compare)
	s.kept = s.kept[:min(s.end(), len(s.kept))]
}

// convertPage converts the items of the page. The result is never nil, so that it is a JSON array.
func convertPage[T, R any](s *selection[T], convert func(T) (R, error)) ([]R, error) {
	if s.unpaged && s.total > s.size {
		return nil, badRequest("there are %d results, and at most %d are returned at once: request pages, or narrow q", s.total, s.size)
	}
	s.trim()
	out := []R{}
	for _, item := range s.kept[min(s.end()-s.size, len(s.kept)):] {
		converted, err := convert(item)
		if err != nil {
			return nil, err
		}
		out = append(out, converted)
	}
	return out, nil
}

// respondWithPage responds with the items of the page, the total, and links to the adjacent pages.
func respondWithPage[T, R any](c *call, s *selection[T], convert func(T) (R, error)) error {
	items, err := convertPage(s, convert)
	if err != nil {
		return err
	}
	var links []string
	if s.page > 1 && len(items) > 0 {
		links = append(links, c.link("prev", s.page-1, s.size))
	}
	if s.end() < s.total {
		links = append(links, c.link("next", s.page+1, s.size))
	}
	if len(links) > 0 {
		c.header.Set("Link", strings.Join(links, " , "))
	}
	c.header.Set("X-Total-Count", strconv.Itoa(s.total))
	return respond(c, items)
}

func (c *call) link(relation string, page, size int) string {
	query := maps.Clone(c.query)
	query.Set("page", strconv.Itoa(page))
	query.Set("page_size", strconv.Itoa(size))
	return fmt.Sprintf("<%s?%s>; rel=%q", c.r.URL.EscapedPath(), query.Encode(), relation)
}
