package login

import (
	"io"
	"strings"
	"testing"
)

func TestPasswordsAreReadAsEditorsSaveThem(t *testing.T) {
	read := func(input string) (string, error) {
		return NewPrompter(strings.NewReader(input), io.Discard).AskNewPassword()
	}
	for _, input := range []string{"ü ", "ü \nnext\n", "\ufeffü \r\n", "\xff\xfe\xfc\x00 \x00\r\x00\n\x00"} {
		if got, err := read(input); got != "ü " || err != nil {
			t.Errorf("%q: got %q, %v", input, got, err)
		}
	}
	for input, want := range map[string]string{
		"": "next line", "\n": "next line", "a\x00b\x00": "UTF-16", "gr\xfcn": "UTF-8", strings.Repeat("a", 5000): "longer than 4096",
	} {
		if _, err := read(input); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: got %v, want %q", input, err, want)
		}
	}
}
