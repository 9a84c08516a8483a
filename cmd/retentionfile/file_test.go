package retentionfile

import (
	"strings"
	"testing"

	utf16 "golang.org/x/text/encoding/unicode"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func parsed(t *testing.T, text, project string) *File {
	t.Helper()
	f, err := Parse("f", []byte(text), project)
	if err != nil {
		t.Fatalf("%v, in\n%s", err, text)
	}
	return f
}

func wantRejected(t *testing.T, text, project, want string) {
	t.Helper()
	if _, err := Parse("f", []byte(text), project); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q, for\n%s", err, want, text)
	}
}

const everyKey = `# begin of retention rules
schedule: '@daily'
approve_above: 25%
rules:
  - name: a
    repositories: ['**']
    except_repositories: [base/**]
    tags: ['*']
    except_tags: ["1.10"]
    keep: {newest: 10, last_pulled: 2, count: images, pushed: 1d12h, pulled: 25h0m1s}
    delete: {after: 90d}
  - name: b
    repositories: [team/*]
    tags: [v*]
    keep: always
  - name: c
    repositories: [team/*]
    tags: [x]
    delete: now
# end of retention rules
`

func TestAllKeysRoundTripInEachEncoding(t *testing.T) {
	want := &metav1.RetentionRule{
		Name: "a", Repositories: []string{"**"}, ExceptRepositories: []string{"base/**"}, Tags: []string{"*"}, ExceptTags: []string{"1.10"},
		KeepNewest: 10, KeepLastPulled: 2, CountImages: true, KeepPushed: 36 * units.Hour, KeepPulled: 25*units.Hour + units.Second, DeleteAfter: new(90 * units.Day),
	}
	wide, _ := utf16.UTF16(utf16.LittleEndian, utf16.UseBOM).NewEncoder().String(everyKey)
	for _, text := range []string{everyKey, wide, "\ufeff" + strings.NewReplacer("\n", "\r\n", `"`, "", "%", " %").Replace(everyKey)} {
		p := parsed(t, text, "").Policy
		if back, err := Format(p); err != nil || string(back) != everyKey || !proto.Equal(p.GetRules()[0], want) {
			t.Errorf("got %v, %v\n%s", p, err, back)
		}
	}
}

func TestTruncatedFileIsRejected(t *testing.T) {
	for i := range len(everyKey) - 1 {
		wantRejected(t, everyKey[:i], "", "")
	}
}

const rulePrefix = "rules:\n- name: a\n  repositories: team/**\n  tags: '*'\n"

func TestInvalidValuesAreRejectedWithLine(t *testing.T) {
	for _, value := range []string{"", "''", "{}", "[]", "{<<: {}}", "true", "0", "90d", "{after: }", "{after: ''}", "{after: 0d}", "{after: 90}", "{after: -1h}", "{afer: 1d}"} {
		wantRejected(t, rulePrefix+"  delete: "+value+"\n", "", "f:5")
	}
	for _, line := range []string{
		"keep:", "keep: {}", "keep: 10", "keep: {newest: }", "keep: {newest: 0}", "keep: {newest: 4294967297}", "keep: {pulled: }", "keep: {count: 5}",
		"keep: {count: images}", "kepe: always", "x-keep: always", "except_tags:", "except_tags: []", "except_tags: a, b", "except_tags: '^v.*'", "tags: b",
	} {
		wantRejected(t, rulePrefix+"  "+line+"\n  delete: now\n", "", "f:5")
	}
	for _, line := range []string{"schedule:", "schedule: ''", "schedule: daily", "approve_above: 0%", "approve_above: 10", "approve_above: 101%"} {
		wantRejected(t, "rules: []\n"+line+"\n", "", "f:2")
	}
	wantRejected(t, "rules:\n", "", "f:1")
	wantRejected(t, "approve_above: 5%\n", "", "no rules key")
	wantRejected(t, rulePrefix, "", "neither a keep nor a delete action")
	wantRejected(t, strings.Replace(everyKey, "name: c", "name: b", 1), "", "is a duplicate")
	wantRejected(t, everyKey, "team", "not a Harbor policy")
}

func TestMinutesCauseAWarning(t *testing.T) {
	if got := parsed(t, rulePrefix+"  delete: {after: 6m}\n", "").Warnings; len(got) != 1 {
		t.Errorf("got %q", got)
	}
}

func TestDifferenceListsOnlyChanges(t *testing.T) {
	got, lacks := Difference(parsed(t, everyKey, "").Policy, parsed(t, strings.Replace(everyKey, "90d", "9d", 1), "").Policy)
	if got != "~ rule a\n    - delete: {after: 90d}\n    + delete: {after: 9d}\n" || !lacks {
		t.Errorf("got %t and\n%s", lacks, got)
	}
}
