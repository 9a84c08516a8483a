package cli

import (
	"io"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// escapingWriter escapes control and bidirectional characters, except newlines and tabs. Commands print through it, so
// that text from a registry or an archive cannot control the terminal. Escaping does not change the meaning of JSON
// output. It is safe for concurrent use.
type escapingWriter struct {
	// edit, if set before the first write, changes the text before it is escaped.
	edit func(string) string

	mu  sync.Mutex // guards the fields below
	dst io.Writer
	// partial holds the first bytes of a UTF-8 character that the previous write left incomplete.
	partial string
}

func (w *escapingWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := w.partial + string(p)
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < end; i++ {
		if !utf8.FullRuneInString(text[i:]) {
			end = i
		}
	}
	w.partial = strings.Clone(text[end:])
	text = text[:end]
	if w.edit != nil {
		text = w.edit(text)
	}
	if _, err := io.WriteString(w.dst, escapeLines(text)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// escapeLines applies units.Escape to everything but newlines and tabs.
func escapeLines(text string) string {
	var b strings.Builder
	b.Grow(len(text))
	for {
		i := strings.IndexAny(text, "\n\t")
		if i < 0 {
			b.WriteString(units.Escape(text))
			return b.String()
		}
		b.WriteString(units.Escape(text[:i]))
		b.WriteByte(text[i])
		text = text[i+1:]
	}
}
