package meta

import (
	"bytes"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// keywords are the lower-case words of Query.Description.
type keywords [][]byte

func keywordsOf(q Query) keywords { return bytes.Fields(bytes.ToLower([]byte(q.Description))) }

// match reports whether text contains every word. An empty list matches nothing. It may change the case of text.
func (words keywords) match(text []byte) bool {
	for i, c := range text {
		if c >= utf8.RuneSelf {
			text = bytes.ToLower(text)
			break
		}
		if c >= 'A' && c <= 'Z' {
			text[i] += 'a' - 'A'
		}
	}
	return len(words) > 0 && !slices.ContainsFunc(words, func(word []byte) bool { return !bytes.Contains(text, word) })
}

// descriptionSearch matches the descriptions of repositories. It runs for each keystroke in the console, so it avoids seeks and
// decodes no description.
type descriptionSearch struct {
	descriptions, repositories nearbyCursor
	words                      keywords
	// prefix, text and row are buffers.
	prefix, text []byte
	row          metav1.Repository
}

// openDescriptionSearch returns a search that the caller must close.
func openDescriptionSearch(v *View, words keywords) *descriptionSearch {
	open := func(r byte) nearbyCursor {
		return nearbyCursor{cursor: newCursor(v, prefixKey(nil, r), prefixKey(nil, r+1))}
	}
	return &descriptionSearch{descriptions: open(rangeDescription), repositories: open(rangeRepository), words: words}
}

func (s *descriptionSearch) close() {
	s.descriptions.close()
	s.repositories.close()
}

// matches reports whether the description of a repository matches. It ignores deleted repositories of the same name.
func (s *descriptionSearch) matches(name []byte) bool {
	s.prefix = append(append(prefixKey(s.prefix[:0], rangeDescription), name...), '@')
	return s.descriptions.anyWithPrefix(s.prefix, func(key, value []byte) bool {
		s.text = append(s.text[:0], descriptionText(value)...)
		return s.words.match(s.text) && s.isCurrent(key)
	})
}

// isCurrent reports whether the key of a description belongs to an existing repository.
func (s *descriptionSearch) isCurrent(key []byte) bool {
	life, _ := cutLife(key[1:])
	return s.repositories.anyWithPrefix(nameKey(nil, rangeRepository, life.Repository), func(key, value []byte) bool {
		return s.repositories.view.decode(key, value, &s.row) && s.row.GetCreated().GetIndex() == life.Created
	})
}

// descriptionText returns the text of an encoded metav1.Description, which is its first field.
func descriptionText(value []byte) []byte {
	number, _, size := protowire.ConsumeTag(value)
	if number != 1 {
		return nil
	}
	text, _ := protowire.ConsumeBytes(value[size:])
	return text
}

// nearbyCursor looks up prefixes in any order. It seeks only if a prefix is far from the previous one, or before it.
type nearbyCursor struct {
	*cursor
	// previous is the last prefix. The cursor has passed no row that sorts after the rows with that prefix.
	previous []byte
}

// anyWithPrefix reports whether accept returns true for a row with a prefix. No prefix may be the start of another.
func (c *nearbyCursor) anyWithPrefix(prefix []byte, accept func(key, value []byte) bool) bool {
	if c.it != nil && bytes.Compare(prefix, c.previous) <= 0 {
		c.ok = c.it.Seek(prefix)
	}
	c.previous = append(c.previous[:0], prefix...)
	for ; c.advanceToPrefix(prefix); c.ok = c.it.Next() {
		if accept(c.it.Key(), c.it.Value()) {
			return true
		}
	}
	return false
}
