package meta

import (
	"bytes"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// keywords are the lower-case words of Query.Description.
type keywords []string

func keywordsOf(q Query) keywords { return strings.Fields(strings.ToLower(q.Description)) }

// match reports whether text contains every word. An empty list matches nothing.
func (words keywords) match(text string) bool {
	text = strings.ToLower(text)
	return len(words) > 0 && !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

// descriptionSearch matches the descriptions of repositories. It seeks with one iterator, which is much cheaper than a read
// for each name, because names arrive almost in key order.
type descriptionSearch struct {
	*cursor
	words  keywords
	prefix []byte
	row    metav1.Description
}

// openDescriptionSearch returns a search that the caller must close.
func openDescriptionSearch(v *View, words keywords) *descriptionSearch {
	return &descriptionSearch{cursor: newCursor(v, prefixKey(nil, rangeDescription), prefixKey(nil, rangeDescription+1)), words: words}
}

// matches reports whether the description of a repository matches. It ignores deleted repositories of the same name.
func (s *descriptionSearch) matches(name []byte) bool {
	if !s.ok { // no repository has a description
		return false
	}
	s.prefix = append(append(prefixKey(s.prefix[:0], rangeDescription), name...), '@')
	for ok := s.it.Seek(s.prefix); ok && bytes.HasPrefix(s.it.Key(), s.prefix); ok = s.it.Next() {
		if !s.view.decode(s.it.Key(), s.it.Value(), &s.row) || !s.words.match(s.row.GetText()) {
			continue
		}
		if life, _ := cutLife(s.it.Key()[1:]); life == s.view.life(string(name)) {
			return true
		}
	}
	return false
}
