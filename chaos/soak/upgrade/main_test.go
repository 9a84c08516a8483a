// Package upgrade tests rolling upgrades from earlier releases, and rollbacks, under load. PONTOON_TEST_BIN must contain the
// binaries of those releases (make previous).
package upgrade

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
