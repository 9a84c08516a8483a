package accessfile

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	utf16 "golang.org/x/text/encoding/unicode"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func example(t testing.TB) string {
	t.Helper()
	body, err := os.ReadFile("testdata/access.yml")
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func mustParse(t testing.TB, text string) *File {
	t.Helper()
	f, err := Parse("a.yml", []byte(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return f
}

func mustFormat(t testing.TB, p *metav1.Policy) string {
	t.Helper()
	text, err := Format(p, false)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

const (
	rule       = "rules:\n- name: r\n  who: user:ann\n  role: developer\n  repositories: a/**\n"
	protection = "protect:\n- name: p\n  repositories: a/**\n  tags: v*\n"
)

func TestParseKeepsScalarsAsWritten(t *testing.T) {
	f := mustParse(t, "x-base: &base {role: developer, who: everybody}\nprotect: []\n"+
		"rules:\n- <<: *base\n  name: 007\n  repositories: a/**\n  tags: [1.10, 1e3, no, 2026-01-02, 'null']\n")
	want := &metav1.Policy{Rules: []*metav1.Rule{{
		Name: "007", Who: []string{"everybody"}, Role: "developer", Repositories: []string{"a/**"}, Tags: []string{"1.10", "1e3", "no", "2026-01-02", "null"},
	}}}
	if !proto.Equal(f.Policy, want) || !slices.Equal(f.Sections, []string{"protect", "rules"}) {
		t.Errorf("got %v in %v", f.Policy, f.Sections)
	}
}

func TestParseRejectsNonSpecificTag(t *testing.T) {
	for _, tags := range []string{"[! v*]", "! v*", "! [v*]", "[a, &b ! 'v*']", "!\r\n  - v*"} {
		wantParseError(t, rule+"  tags: "+tags+"\n", `a.yml:6: got "!"`)
	}
	if p := mustParse(t, "# ! look\nrobots: [{name: a, description: '! a ! b'}]\n").Policy; p.GetRobots()[0].GetDescription() != "! a ! b" {
		t.Errorf("got %v", p)
	}
}

func TestParseAcceptsWindowsEncodings(t *testing.T) {
	want := mustParse(t, example(t)).Policy
	crlf := strings.ReplaceAll(example(t), "\n", "\r\n")
	wide, err := utf16.UTF16(utf16.LittleEndian, utf16.UseBOM).NewEncoder().String(crlf)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{crlf, "\ufeff" + crlf, wide} {
		if f := mustParse(t, text); !proto.Equal(f.Policy, want) || f.Ragged != 0 {
			t.Errorf("got %v, ragged %d", f.Policy, f.Ragged)
		}
	}
}

func invalidFiles() map[string]string {
	aliasBomb := "x-0: &a0 [a, a, a, a]\n"
	for i := range 40 {
		aliasBomb += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	return map[string]string{
		"":                                      "a.yml: is empty",
		"# only words\n":                        "a.yml: is empty",
		"{}":                                    "a.yml: is empty",
		"---\n":                                 "got nothing",
		"rules:\n":                              "a.yml:1: rules: is empty",
		"groups:\n  a:\n":                       `a.yml:2: groups: "a": is empty`,
		"rule: []\n":                            `a.yml:1: unknown key: got "rule"`,
		"rules: {name: r}\n":                    "a.yml:1: rules: got a key with a value, expected a list",
		"groups:\n  a: []\n  a: []\n":           `a.yml:3: groups: "a" is a duplicate, first used in line 2`,
		"groups:\n  a: [user: ann]\n":           "without a space after its colon",
		"groups:\n  a: user:ann, ben\n":         "a list in brackets",
		"groups:\n  a: [ann]\n":                 `a.yml:2: groups: "a": members: got "ann"`,
		"groups:\n\u00a0 a: []\n":               "no-break space",
		"groups:\n  a: [user:a,\u00a0user:b]\n": "no-break space",
		rule + "  tag: v1\n":                    `a.yml:6: rules: unknown key: got "tag"`,
		rule + "  role: admin\n":                `a.yml:6: rules: "role" is a duplicate`,
		rule + rule[len("rules:\n"):]:           `a.yml:6: rules: "r": the name is used twice`,
		rule + "---\n" + rule:                   "a.yml:6: contains more than one YAML document",
		rule + "  tags: [*]\n":                  "a.yml:6: has a value that begins with",
		rule + "  tags: **\n":                   "put quotes around it",
		rule + "  tags: [*-dev]\n":              "a.yml:6: refers to an undefined YAML anchor: put quotes",
		rule + "  tags: [!latest v1]\n":         "patterns cannot be negated",
		rule + "  tags: [a/b]\n":                `a.yml:6: rules: "r": tags: pattern "a/b" matches nothing`,
		rule + "  tags: [~]\n":                  "a.yml:6: rules: tags: got nothing",
		protection + "  owner: ['**']\n":        `a.yml:5: protect: unknown key: got "owner"`,
		rule + "  tags: !not [v*]\n":            "patterns cannot be negated",
		rule + "  <<: [limits]\n":               `a.yml:6: <<: got "limits"`,
		rule + "  <<: {<<: [[v1]]}\n":           "a.yml:6: <<: got a list",
		rule + "  <<: {tags: a*, tags: ab}\n":   `"tags" is a duplicate`,
		rule + "  <<: {}\n  <<: {tags: a}\n":    `a.yml:7: rules: "<<" is a duplicate`,
		"rules: &a [*a]\n":                      "a recursive alias",
		aliasBomb + rule:                        "when its aliases are expanded",
	}
}

func wantParseError(t *testing.T, text, want string) {
	t.Helper()
	if _, err := Parse("a.yml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%.200q: got %v, expected %s", text, err, want)
	}
}

func TestParseErrorsReportLineAndCause(t *testing.T) {
	for text, want := range invalidFiles() {
		wantParseError(t, text, want)
	}
	wantParseError(t, rule+strings.Repeat("\n", yamlfile.MaxBytes), "is longer than")
}

func TestParseRejectsEmptyRestrictions(t *testing.T) {
	for _, empty := range []string{"", " []", " {}", " ''", " ~", " null", " # later", "\n  # - v1"} {
		wantParseError(t, rule+"  tags:"+empty+"\n", "a.yml:6: rules: tags: is empty")
		wantParseError(t, protection+"  move: nobody\n  delete:"+empty+"\n", "a.yml:6: protect: delete: is empty")
		wantParseError(t, protection+"  delete: nobody\n  move:"+empty+"\n", "a.yml:6: protect: move: is empty")
		wantParseError(t, "robots:\n- name: ci\n  from:"+empty+"\n", "a.yml:3: robots: from: is empty")
	}
}

func TestParseRejectsTruncatedFormatOutput(t *testing.T) {
	text := mustFormat(t, mustParse(t, example(t)).Policy)
	for n := range len(text) - 1 {
		wantParseError(t, text[:n], "a.yml")
	}
}

func TestParseDetectsTruncatedLine(t *testing.T) {
	text := example(t)
	for n := 1; n <= len(text); n++ {
		if f, err := Parse("a.yml", []byte(text[:n])); err == nil && (f.Ragged == 0) != (text[n-1] == '\n') {
			t.Errorf("cut after %q: ragged is %d", text[max(0, n-20):n], f.Ragged)
		}
	}
}

// FuzzParse checks that a parsed policy is valid, and is unchanged after it is formatted and parsed again.
func FuzzParse(f *testing.F) {
	f.Add(example(f))
	f.Add("groups: {'<<': [], 'null': ['user:a, b'], '1.10': 'user:#é'}\nrobots: [{name: '1', description: ' a: b ', from: '::1'}]")
	for text := range invalidFiles() {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Parse("a.yml", []byte(text))
		if err != nil {
			return
		}
		if again := mustParse(t, mustFormat(t, file.Policy)); !proto.Equal(again.Policy, file.Policy) || len(again.Sections) != 4 {
			t.Errorf("%v came back as %v", file.Policy, again.Policy)
		}
	})
}
