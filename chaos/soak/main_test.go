// Package soak holds end-to-end tests that take minutes (make soak): alerts, ACME, the layer cache, LDAP, secret files and
// webhooks. Its subdirectories hold groups that can be run separately. CI does not run them.
package soak

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
