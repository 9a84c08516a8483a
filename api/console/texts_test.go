package console

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	placeholder = regexp.MustCompile("\\{[0-9]\\}|`[^`]*`")
	literal     = regexp.MustCompile(`"([a-z][a-zA-Z0-9_-]*(?:\.[a-zA-Z0-9_-]*)+)"`)
	// usedKey matches a complete key that is passed to a translation function.
	usedKey = regexp.MustCompile(`(?:[{(]-? ?[tn] |v\.text\(|\btr(?:Count)?\(|v\.search\(|badRequest\(|Key: +|refuse\([\w.]+, )"(\w+\.[\w.-]*\w)"`)
	// optionalText matches the ending of a text that a component derives from another key.
	optionalText = regexp.MustCompile(`\.(hint|help|title)$`)
	plural       = regexp.MustCompile(`\.(one|other)$`)
)

// sources returns the console's templates and non-test Go files by name.
func sources(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, _ fs.DirEntry, err error) error {
		if ext := path.Ext(name); err != nil || ext != ".go" && ext != ".html" || strings.HasSuffix(name, "_test.go") {
			return err
		}
		content, err := os.ReadFile(name)
		all[name] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func textsOf(t *testing.T, code string) map[string]string {
	t.Helper()
	texts, err := readTexts(code)
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func TestEachLanguageHasEachTextWithItsPlaceholders(t *testing.T) {
	marks := func(text string) []string {
		return slices.Compact(slices.Sorted(slices.Values(placeholder.FindAllString(text, -1))))
	}
	english := textsOf(t, "en")
	for _, l := range newHarness(t).console.languages {
		for _, key := range slices.Sorted(maps.Keys(english)) {
			switch text, ok := l.texts[key]; {
			case !ok && strings.HasSuffix(key, ".one") && l.texts[plural.ReplaceAllString(key, ".other")] != "":
			case !ok:
				t.Errorf("%s lacks %s", l.Code, key)
			case !slices.Equal(marks(text), marks(english[key])):
				t.Errorf("%s has %q in %s, English has %q", l.Code, marks(text), key, marks(english[key]))
			case strings.Count(text, "`")%2 != 0:
				t.Errorf("%s: %s has a backtick without its pair", l.Code, key)
			}
		}
		for key := range l.texts {
			if english[key] == "" {
				t.Errorf("%s has %s, which English has not", l.Code, key)
			}
		}
	}
}

func TestEachTextIsUsedAndEachKeyHasAText(t *testing.T) {
	english, named := textsOf(t, "en"), map[string]bool{}
	for name, source := range sources(t) {
		for _, m := range literal.FindAllStringSubmatch(source, -1) {
			named[m[1]] = true
		}
		for _, m := range usedKey.FindAllStringSubmatch(source, -1) {
			if english[m[1]] == "" && english[m[1]+".other"] == "" {
				t.Errorf("%s asks for %s, which has no text", name, m[1])
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(english)) {
		used := named[key] || named[optionalText.ReplaceAllString(key, "")] || strings.HasPrefix(key, "frame.button.") || named[plural.ReplaceAllString(key, "")]
		for i := range key { // A prefix such as "look.kind." uses all keys that start with it.
			used = used || key[i] == '.' && named[key[:i+1]]
		}
		if !used {
			t.Errorf("%s is not used", key)
		}
	}
}

// TestTemplatesHaveNoLiteralWords verifies that templates contain no literal words, which would not be translated.
// Commands and names belong in <code>.
func TestTemplatesHaveNoLiteralWords(t *testing.T) {
	action := regexp.MustCompile(`(?s)\{\{.*?\}\}`)
	markup := regexp.MustCompile(`(?s)<code[^>]*>.*?</code>|<[^>]*>|&\w+;|Pontoon|UTC`)
	spoken := regexp.MustCompile(`(?:aria-label|title|alt)="([^"]*)"`)
	word := regexp.MustCompile(`\pL{2,}`)
	for name, source := range sources(t) {
		if path.Ext(name) != ".html" {
			continue
		}
		source = action.ReplaceAllString(source, " ")
		text := markup.ReplaceAllString(source, " ")
		for _, m := range spoken.FindAllStringSubmatch(source, -1) {
			text += " " + m[1]
		}
		if words := word.FindAllString(text, -1); words != nil {
			t.Errorf("%s has the words %q", name, words)
		}
	}
}

func TestTemplatesUseOnlyClassesAndIconsThatExist(t *testing.T) {
	all := sources(t)
	sheet, err := fs.ReadFile(embedded, "static/console.css")
	if err != nil {
		t.Fatal(err)
	}
	styled := regexp.MustCompile(`\.[a-z][\w-]*`).FindAllString(string(sheet), -1)
	styled = append(styled, ".restore") // Browser tests use this class to find a link.
	action := regexp.MustCompile(`(?s)\w*\{\{.*?\}\}`)
	for name, source := range all {
		for _, m := range regexp.MustCompile(`\bicon "(\w+)"`).FindAllStringSubmatch(source, -1) {
			if !strings.Contains(all["pages/parts/icons.html"], `id="i-`+m[1]+`"`) {
				t.Errorf("%s has the icon %s, which is not drawn", name, m[1])
			}
		}
		for _, m := range regexp.MustCompile(`class="([^"]*)"`).FindAllStringSubmatch(action.ReplaceAllString(source, " "), -1) {
			for class := range strings.FieldsSeq(m[1]) {
				if !slices.Contains(styled, "."+class) {
					t.Errorf("%s has the class %s, which has no style", name, class)
				}
			}
		}
	}
}

func TestTextWithoutTranslationFallsBackToKey(t *testing.T) {
	all, err := readLanguages(nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := all.named("zh").html("look.ending.<taken>_in_v1.2"); got != "&lt;taken&gt; in v1.2" {
		t.Errorf("got %s", got)
	}
}
