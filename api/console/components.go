package console

import (
	"fmt"
	"html/template"
	"strings"
)

// components are the functions of templates. Those that make markup do it by a template of pages/parts/frame.html (CONSOLE-3).
func (l *language) components(files assets) template.FuncMap {
	type list = []any
	one := func(name string) any { return func(a any) (template.HTML, error) { return l.part(name, a) } }
	two := func(name string) any {
		return func(a, b any) (template.HTML, error) { return l.part(name, list{a, b}) }
	}
	return template.FuncMap{
		"t": l.html, "n": l.counted, "link": link, "asset": files.url,
		"number": grouped, "bytes": size, "duration": l.duration, "time": l.time, "ago": l.ago,

		"icon": one("icon"), "search": one("search"), "column": one("column"),
		"pager": one("pager"), "problem": one("problem"),
		"badge": two("badge"), "note": two("note"), "empty": two("empty"), "copy": two("copy"), "copyButton": two("copyButton"),

		"toneIcon": toneIcon,
		"english":  func(said any) (template.HTML, error) { return l.part("english", quotes(fmt.Sprint(said))) },
		"digest":   func(d string) (template.HTML, error) { return l.part("digest", list{d, shortDigest(d)}) },
		"meter": func(used, limit any) (template.HTML, error) {
			return l.part("meter", list{integer(used), max(integer(limit), 1)})
		},
		"crumbs": func(pairs ...any) (template.HTML, error) {
			var steps []list
			for ; len(pairs) >= 2; pairs = pairs[2:] {
				steps = append(steps, pairs[:2])
			}
			return l.part("crumbs", steps)
		},
	}
}

func (l *language) part(name string, data any) (template.HTML, error) {
	var out strings.Builder
	err := l.parts.ExecuteTemplate(&out, "frame."+name, data)
	return template.HTML(out.String()), err
}

// quote is a piece of a sentence: words, and then a command if that is not empty.
type quote struct{ Words, Command string }

// quotes cuts a sentence of the server at the commands that it has between backticks.
func quotes(said string) (all []quote) {
	for {
		words, rest, _ := strings.Cut(said, "`")
		command, rest, closed := strings.Cut(rest, "`")
		if !closed {
			return append(all, quote{Words: said})
		}
		all, said = append(all, quote{words, command}), rest
	}
}

// toneIcon is the shape of a tone; empty if it has none.
func toneIcon(t tone) string {
	switch t {
	case good:
		return "check"
	case bad:
		return "cross"
	case warn, info:
		return t
	}
	return ""
}

// searchBox is a field whose text is sent as the parameter q. The script sends it as one types.
type searchBox struct {
	// Key is the text of its label.
	Key, Action, Value string
	// Keep are the other parameters that are sent.
	Keep map[string]string
}

// search is the box that searches this page. Of the page's parameters it keeps those that are named.
func (v *visit) search(key string, keep ...string) searchBox {
	box := searchBox{Key: key, Action: v.r.URL.EscapedPath(), Value: v.query("q"), Keep: map[string]string{}}
	for _, name := range keep {
		if value := v.query(name); value != "" {
			box.Keep[name] = value
		}
	}
	return box
}

// column is the head of a column by which a table can be sorted.
type column struct {
	// Key is the text of its name, and Href the page that is sorted by it, or the other way round.
	Key, Href string
	// Sorted is "ascending" or "descending" if the table is sorted by this column.
	Sorted string
	// Number aligns it to the right, and Wide hides it on narrow screens.
	Number, Wide bool
}

// pager has the URLs of other pages of a list. An empty one is not offered.
type pager struct{ First, Previous, Next string }
