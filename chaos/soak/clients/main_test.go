// Package clients tests pushes, pulls, logins and signatures with real clients. With LONG=1 (make e2e), it uses all
// supported clients and 1 GiB layers, and requires root.
package clients

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
