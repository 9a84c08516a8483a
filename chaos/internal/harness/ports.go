package harness

import (
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

// FreeAddr returns a loopback address that no other test on this machine gets while the test binary runs.
func FreeAddr(t testing.TB) string {
	t.Helper()
	addr, err := testport.Reserve()
	Must(t, err)
	return addr
}
