package cli

import (
	"errors"
	"strings"
	"testing"

	"connectrpc.com/connect"
)

func TestATableCellCannotAddARowOrAColumn(t *testing.T) {
	var out strings.Builder
	streamPrinter{}.writeTable(&out, "A\tB", [][]string{{"x\ty\nz", "\x1b[2J\u202e"}})
	if want := "A        B\n" + `x\ty\nz  \u001b[2J\u202e` + "\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestOutputIsEscapedAcrossSplitWrites(t *testing.T) {
	const text, want = "镜像\t\u202e🙂\r\x9b\n", "镜像\t" + `\u202e🙂\r\ufffd` + "\n"
	for i := range len(text) {
		var out strings.Builder
		w := &escapingWriter{dst: &out}
		for _, part := range []string{text[:i], text[i:]} {
			if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
				t.Fatalf("write %q: got %d, %v", part, n, err)
			}
		}
		if out.String() != want {
			t.Errorf("split at %d: got %q, want %q", i, out.String(), want)
		}
	}
}

func TestErrorMessagesAreEscaped(t *testing.T) {
	var out strings.Builder
	printError(&out, connect.NewWireError(connect.CodeAborted, errors.New("held by \x1b]0;x\a\u202e\nforged")))
	if want := `pontoon: held by \u001b]0;x\u0007\u202e` + "\n  forged\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
