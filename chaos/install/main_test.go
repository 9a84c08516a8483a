// Package install tests make release, go install, and the Debian package on minimal hosts with systemd (make installs). It
// requires root.
package install

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
