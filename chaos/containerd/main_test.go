// Package containerd holds the tests that cannot run without containerd. They require root and the programs of make
// e2e-tools.
package containerd

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
