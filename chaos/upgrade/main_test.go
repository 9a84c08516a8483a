// Package upgrade tests that upgrades from released versions, and rollbacks to them, keep data and permissions. CI runs it.
// PONTOON_TEST_BIN must contain the binaries of those releases (make previous). The longer tests are in chaos/soak/upgrade.
package upgrade

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
