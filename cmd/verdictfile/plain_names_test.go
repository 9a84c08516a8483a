package verdictfile

import (
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

var plainPolicy = strings.NewReplacer("require:", "signature_policies:", "gates:", "vulnerability_policies:", "refuse", "deny").
	Replace(fullPolicy)

func TestPlainAndEarlierKeysGiveTheSamePolicy(t *testing.T) {
	const extra = "  - {name: extra, repositories: bank/**, severity: low}\n"
	path := filepath.Join(folder(t, asIs), "p.yml")
	want, err := Parse(path, []byte(fullPolicy+extra))
	if err != nil {
		t.Fatal(err)
	}
	mixed := strings.Replace(fullPolicy, "  - {name: both", "signature_policies:\n  - {name: both", 1) + "vulnerability_policies:\n"
	for _, text := range []string{plainPolicy + extra, mixed + extra, plainPolicy + extra + "require: []\ngates: []\n"} {
		got, err := Parse(path, []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		want.Policy.Source = text
		if !proto.Equal(got.Policy, want.Policy) {
			t.Errorf("got %v from\n%s", got.Policy, text)
		}
	}
}

func TestErrorsUnderPlainKeysIncludeTheLine(t *testing.T) {
	path := filepath.Join(folder(t, asIs), "p.yml")
	for _, c := range []struct{ old, changed, want string }{
		{"name: both", "name: Both", `p.yml:9: signature_policies: "Both"`},
		{"7d", "999d", "p.yml:11: vulnerability_policies: "},
		{"pulls: deny", "pulls: block", `p.yml:8: pulls: got "block", expected warn or deny`},
		{"  - {name: both", "require:\n  - {name: signed", `"signed" is already used in line`},
		{"7d}\n", "7d}\ngates:\n", "p.yml:12: gates: got nothing"},
	} {
		_, err := Parse(path, []byte(strings.Replace(plainPolicy, c.old, c.changed, 1)))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %q: got %v, want %q", c.changed, err, c.want)
		}
	}
}
