package units_test

import (
	"encoding/json"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
)

func TestEscapeReplacesControlAndFormatCharacters(t *testing.T) {
	for text, want := range map[string]string{
		`team/app:v1 "é" 镜像 a\b`: `team/app:v1 "é" 镜像 a\b`,
		"a\x1b[2J\a\x00\x7f":     `a\u001b[2J\u0007\u0000\u007f`,
		"a\r\nb\tc":              `a\r\nb\tc`,
		"\u009b31m\u0085":        `\u009b31m\u0085`,
		"\u202e\u2066\u200f":     `\u202e\u2066\u200f`,
		"\u061c\u2028\u2029":     `\u061c\u2028\u2029`,
		"\U000e0041":             `\udb40\udc41`,
		"a\x9bb":                 `a\ufffdb`,
	} {
		if got := units.Escape(text); got != want || units.Escape(got) != got {
			t.Errorf("Escape(%q) = %q, want %q, also when applied twice", text, got, want)
		}
	}
}

func TestEscapeKeepsTheValueOfJSON(t *testing.T) {
	const value = "a\\\u202e\u009b\x7f\n\U000e0041"
	document, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(units.Escape(string(document))), &got); err != nil || got != value {
		t.Errorf("got %q, %v, want %q", got, err, value)
	}
}
