package yamlfile

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/meta/units"
)

func TestAWordKeepsItsValueWhenTheOutputIsEscaped(t *testing.T) {
	const want = "a\u200cb\u202ec"
	text, err := yaml.Marshal(Word(want))
	if err != nil {
		t.Fatal(err)
	}
	var got string
	if err := yaml.Unmarshal([]byte(units.Escape(strings.TrimSpace(string(text)))), &got); err != nil || got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
