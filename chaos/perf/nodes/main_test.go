// Package nodes measures joins, idle cost and pushes while a cluster grows from 3 to 50 nodes (make bench-nodes).
package nodes

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
