package e2e

import (
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

// TestDisksAreReplacedInTurn empties the disks of all three nodes, the leader's first, each as soon as the last node is ready,
// while clients push. Every push that was acknowledged is on every node at the end.
func TestDisksAreReplacedInTurn(t *testing.T) { loadgen.ReplaceDisksUnderLoad(t, "") }
