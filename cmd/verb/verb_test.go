package verb

import (
	"errors"
	"strings"
	"testing"
)

func TestArgumentsAndWarningsCannotForgeALine(t *testing.T) {
	var out strings.Builder
	Say(&out, "%-3s|%s\n%v %q %d", "a", "b\nforged", errors.New("c\x1b[2J"), "d\n", 7)
	Warn(&out, []string{"e\nforged"})
	want := `a  |b\nforged
c\u001b[2J "d\n" 7
warning: e
  forged
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}
