package console

import (
	"fmt"
	"html/template"
	"strings"
)

// components returns the template functions. Those that produce markup use the templates in pages/parts/frame.html
// (CONSOLE-3).
func (l *language) components(files assets) template.FuncMap {
	type list = []any
	one := func(name string) any { return func(a any) (template.HTML, error) { return l.part(name, a) } }
	two := func(name string) any {
		return func(a, b any) (template.HTML, error) { return l.part(name, list{a, b}) }
	}
	return template.FuncMap{
		"t": l.html, "n": l.counted, "link": link, "asset": files.url,
		"number": formatNumber, "bytes": size, "duration": l.duration, "time": l.time, "ago": l.ago,

		"icon": one("icon"), "search": one("search"), "column": one("column"),
		"pager": one("pager"), "problem": one("problem"),
		"badge": two("badge"), "note": two("note"), "empty": two("empty"), "copy": two("copy"), "copyButton": two("copyButton"),

		"draw": l.draw, "optional": l.optional,

		"toneIcon": toneIcon,
		"english":  func(message any) (template.HTML, error) { return l.part("english", quotes(fmt.Sprint(message))) },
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

// quote is a piece of a message: text, optionally followed by a command.
type quote struct{ Text, Command string }

// quotes splits a server message at the commands in backticks.
func quotes(message string) (all []quote) {
	for {
		words, rest, _ := strings.Cut(message, "`")
		command, rest, closed := strings.Cut(rest, "`")
		if !closed {
			return append(all, quote{Text: message})
		}
		all, message = append(all, quote{words, command}), rest
	}
}

// toneIcon returns the name of a tone's icon, or "" if it has none.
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

// searchBox is a field that is submitted as the parameter q. The script submits it while the user types.
type searchBox struct {
	// Key is the translation key of the label.
	Key, Action, Value string
	// Keep holds the other parameters to submit.
	Keep map[string]string
}

// search returns a search box for the current page that preserves the parameters in keep.
func (v *visit) search(key string, keep ...string) searchBox {
	box := searchBox{Key: key, Action: v.r.URL.EscapedPath(), Value: v.query("q"), Keep: map[string]string{}}
	for _, name := range keep {
		if value := v.query(name); value != "" {
			box.Keep[name] = value
		}
	}
	return box
}

// column is the header of a sortable table column.
type column struct {
	// Key is the translation key of the name. Href sorts by this column, or reverses the order.
	Key, Href string
	// Sorted is "ascending" or "descending" if the table is sorted by this column.
	Sorted string
	// Number aligns the column to the right, Text lets long words wrap, and Wide hides the column on narrow screens.
	Number, Text, Wide bool
}

// pager holds the URLs of a list's other pages. Empty URLs are not shown.
type pager struct{ First, Previous, Next string }
