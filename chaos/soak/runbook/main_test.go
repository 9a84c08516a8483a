// Package runbook_test runs the runbooks for planned work and the troubleshooting table (make runbook). It requires root.
package runbook_test

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
