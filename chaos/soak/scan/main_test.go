// Package scan tests vulnerability scanning and policies with the real govulncheck and Trivy.
package scan

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
