package console

import (
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"strconv"
	"strings"
	"sync"
)

const (
	languageCookie  = "pontoon-language"
	languageSeconds = 365 * 24 * 60 * 60
)

// language holds the translations from one directory of texts/, and the templates that use them.
type language struct {
	// Code is the directory name and the primary subtag of the language tag.
	Code  string
	texts map[string]string
	// fallback returns the text for a missing key. It is the function untranslated; tests replace it to make missing keys
	// visible.
	fallback func(key string) string
	// parts are the templates that all pages share.
	parts *template.Template
	pages map[string]func() (*template.Template, error)
}

// Name returns the language's own name, and Tag its BCP 47 tag.
func (l *language) Name() string { return l.texts["language.name"] }
func (l *language) Tag() string  { return l.texts["language.tag"] }

// languages is a list sorted by code.
type languages []*language

// embeddedLanguages returns the languages that all consoles of a process share. Callers must not modify them.
var embeddedLanguages = sync.OnceValues(func() (languages, error) {
	files, err := readAssets()
	if err != nil {
		return nil, err
	}
	return readLanguages(files)
})

func readLanguages(files assets) (languages, error) {
	folders, err := fs.ReadDir(embedded, "texts")
	if err != nil {
		return nil, fmt.Errorf("list languages: %w", err)
	}
	var all languages
	for _, folder := range folders {
		l := &language{Code: folder.Name(), fallback: untranslated}
		if l.texts, err = readTexts(l.Code); err != nil {
			return nil, err
		}
		if err := l.readPages(files); err != nil {
			return nil, err
		}
		all = append(all, l)
	}
	return all, nil
}

// readTexts loads a language's translations from lines of the form "key = text".
func readTexts(code string) (map[string]string, error) {
	names, err := fs.Glob(embedded, "texts/"+code+"/*.txt")
	if err != nil {
		return nil, fmt.Errorf("list texts: %w", err)
	}
	texts := map[string]string{}
	for _, name := range names {
		content, err := fs.ReadFile(embedded, name)
		if err != nil {
			return nil, fmt.Errorf("read texts: %w", err)
		}
		for i, line := range strings.Split(strings.TrimPrefix(string(content), "\uFEFF"), "\n") {
			line = strings.TrimSpace(line)
			if line == "" || line[0] == '#' {
				continue
			}
			key, text, _ := strings.Cut(line, "=")
			key, text = strings.TrimSpace(key), strings.TrimSpace(text)
			if text == "" || texts[key] != "" {
				return nil, fmt.Errorf("%s:%d: expected KEY = TEXT with a unique key", name, i+1)
			}
			texts[key] = text
		}
	}
	if code == "en" {
		addOptionLabels(texts)
	}
	return texts, nil
}

func (all languages) named(code string) *language {
	for _, l := range all {
		if strings.EqualFold(l.Code, code) {
			return l
		}
	}
	return nil
}

// of returns the language that the visitor chose, or else the best match for Accept-Language (RFC 9110, 12.5.4), or else
// English.
func (all languages) of(r *http.Request) *language {
	if cookie, err := r.Cookie(languageCookie); err == nil && all.named(cookie.Value) != nil {
		return all.named(cookie.Value)
	}
	best, bestWeight := all.named("en"), 0.0
	for preference := range strings.SplitSeq(r.Header.Get("Accept-Language"), ",") {
		tag, weight, weighed := strings.Cut(preference, ";")
		q := 1.0
		if weighed {
			q, _ = strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(weight), "q="), 64) // 0 if invalid
		}
		code, _, _ := strings.Cut(strings.TrimSpace(tag), "-")
		if l := all.named(code); l != nil && q > bestWeight {
			best, bestWeight = l, q
		}
	}
	return best
}

func (c *Console) chooseLanguage(v *visit) error {
	if l := c.languages.named(v.form("language")); l != nil {
		v.setCookie(languageCookie, l.Code, languageSeconds)
	}
	return v.redirect(localPath(v.form("next")))
}

// lookup returns the translation of a key.
func (l *language) lookup(key string) string {
	if text, ok := l.texts[key]; ok {
		return text
	}
	return l.fallback(key)
}

// untranslated is the fallback for a missing translation. Such a key has the form AREA.KIND.WORD, where WORD is a value
// from the server that this release does not know. The value is shown untranslated.
func untranslated(key string) string {
	parts := strings.SplitN(key, ".", 3)
	return strings.ReplaceAll(parts[len(parts)-1], "_", " ")
}

// plain returns a translation with its placeholders filled, as plain text.
func (l *language) plain(key string, args ...any) string {
	return fill(strings.ReplaceAll(l.lookup(key), "`", ""), args, func(arg any) string { return fmt.Sprint(arg) })
}

// html returns a translation with its placeholders filled, as HTML. Arguments are escaped unless they are template.HTML.
func (l *language) html(key string, args ...any) template.HTML {
	var text strings.Builder
	for i, part := range strings.Split(template.HTMLEscapeString(l.lookup(key)), "`") {
		if i%2 == 1 {
			part = "<code>" + part + "</code>"
		}
		text.WriteString(part)
	}
	return template.HTML(fill(text.String(), args, func(arg any) string {
		if markup, ok := arg.(template.HTML); ok {
			return string(markup)
		}
		return template.HTMLEscapeString(fmt.Sprint(arg))
	}))
}

// optional is like html for a key that need not have a text.
func (l *language) optional(key string) template.HTML {
	if l.texts[key] == "" {
		return ""
	}
	return l.html(key)
}

// counted is like html for a text whose {0} is a count. It uses key.one for 1 if the language has it, and otherwise
// key.other.
func (l *language) counted(key string, count any, args ...any) template.HTML {
	form := key + ".other"
	if integer(count) == 1 && l.texts[key+".one"] != "" {
		form = key + ".one"
	}
	return l.html(form, append([]any{formatNumber(count)}, args...)...)
}

// fill replaces {0} to {9} with the arguments. Placeholders inside arguments are not expanded.
func fill(text string, args []any, write func(any) string) string {
	if len(args) == 0 {
		return text
	}
	var out strings.Builder
	for i := 0; i < len(text); i++ {
		if text[i] == '{' && i+2 < len(text) && text[i+2] == '}' && int(text[i+1]-'0') < len(args) {
			out.WriteString(write(args[text[i+1]-'0']))
			i += 2
			continue
		}
		out.WriteByte(text[i])
	}
	return out.String()
}
