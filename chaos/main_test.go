package chaos

import (
	"fmt"
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestMain prints the result of TestChaos as the last line of the output.
func TestMain(m *testing.M) {
	code := harness.Main(m)
	if verdict.ran {
		if !verdict.Passed() {
			code = max(code, 1)
		} else if code != 0 { // another test failed
			verdict.Void = append(verdict.Void, "a test failed")
		}
		fmt.Println(verdict.Verdict)
	}
	os.Exit(code)
}
