// Package docs tests the README, the documentation and the shipped configuration files. It checks links, commands and
// settings, and runs the commands of the tutorials, the login guides and the emergency runbooks. CI runs it.
package docs

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
