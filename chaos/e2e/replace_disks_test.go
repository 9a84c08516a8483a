package e2e

import (
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// TestDisksAreReplacedInTurn wipes the disks of all three nodes while clients push, starting with the leader and
// continuing as soon as each node is ready. Every node must end up with every acknowledged push.
func TestDisksAreReplacedInTurn(t *testing.T) { loadgen.ReplaceDisksUnderLoad(t, "") }
