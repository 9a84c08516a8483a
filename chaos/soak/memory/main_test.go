// Package memory tests that nodes with 1 GiB survive many large requests. It needs root, to create cgroups.
package memory

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
