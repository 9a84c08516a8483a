// Package churn changes the membership of a cluster repeatedly while clients push and pull (make churn).
package churn

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
