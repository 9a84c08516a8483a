package objectfile

import (
	"strings"
	"testing"
)

func TestPlainExportDiffersOnlyInNames(t *testing.T) {
	objects := asListed(valid(t, load(everything)))
	released := exportText(t, objects)
	want := released
	for earlier, plain := range map[string]string{
		"\nrequire:": "\nsignature_policies:", "\ngates:": "\nvulnerability_policies:", "\nmirrors:": "\nreplications:",
		"pulls: refuse": "pulls: deny",
	} {
		if !strings.Contains(released, earlier) {
			t.Errorf("the default export lacks %q", earlier)
		}
		want = strings.ReplaceAll(want, earlier, plain)
	}
	exported, err := Export(objects)
	must(t, err)
	exported.UsePlainNames()
	got, err := exported.YAML()
	must(t, err)
	if string(got) != want {
		t.Fatalf("got\n%s\nwant\n%s", got, want)
	}
	must(t, compileSchema(t).Validate(decode(t, want)))
	if again := exportText(t, asListed(valid(t, loadText(want)))); again != released {
		t.Errorf("the plain export was read as\n%s", again)
	}
}

func TestBothSpellingsOfASectionAreRead(t *testing.T) {
	for earlier, keys := range map[string]string{
		"require": "repositories: a/**, signed_by: release",
		"gates":   "repositories: a/**, severity: high",
		"mirrors": "source: a/**, target: 'hub:'",
	} {
		text := earlier + ": [{name: first, " + keys + "}]\n" + plainSection(earlier) + ": [{name: second, " + keys + "}]\n"
		if objects := valid(t, loadText(text)); len(objects) != 2 || kindOf(objects[0]) != kindOf(objects[1]) {
			t.Errorf("got %s from\n%s", labels(objects), text)
		}
		problems := problemText(loadText(strings.Replace(text, "second", "first", 1)).Problems)
		if !strings.Contains(problems, "is defined twice") {
			t.Errorf("%s: got %q for one name under both keys", earlier, problems)
		}
	}
}
