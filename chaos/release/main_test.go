// Package release packages the binary under test and tests the archive, the install script, the Debian package and the image.
// CI runs it. The slower tests of whole releases are in chaos/install.
package release

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
