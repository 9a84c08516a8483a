// Package leader tests that leadership is stable on an overloaded machine, and that a new leader completes the jobs of one
// that exited.
package leader

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
