// Package conformance runs the official OCI conformance suite against a cluster (make conformance). The flag -conformance
// names the built suite.
package conformance

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
