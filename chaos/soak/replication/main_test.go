// Package replication tests imports, mirrors, remotes and the pull-through cache against other registries. Cases that need
// distribution 3 or zot run only if PEER_DISTRIBUTION or PEER_ZOT is set.
package replication

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
