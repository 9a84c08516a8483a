package replica

import (
	"strings"
	"testing"
)

func TestAClippedProblemHasNoPartialCommand(t *testing.T) {
	const command = "pontoon gc take-ownership --new-store"
	for _, first := range []string{"", "run: " + command + "\n"} {
		for padding := range maxProblemBytes {
			got := clipProblem(first + strings.Repeat("x", padding) + " run: " + command)
			if len(got) > maxProblemBytes || strings.Count(got, "pontoon ") != strings.Count(got, command) {
				t.Fatalf("got %q", got)
			}
		}
	}
}
