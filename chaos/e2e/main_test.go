// Package e2e holds the short end-to-end tests, which CI runs. They start real nodes and clients with package harness. With
// LONG=1 (make e2e), some run longer and with more clients.
package e2e

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
