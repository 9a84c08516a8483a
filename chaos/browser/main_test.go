// Package browser tests the web console in Chromium, on one cluster that is filled with sample content. Any warning or error
// in the browser fails a scene.
//
// With BRIEF=1, as in CI, it runs only the main path. Otherwise (make browser) it runs all scenes and checks each page with
// axe-core, which .ci/install downloads. Pages that another page links to are found automatically; a page that only a form leads
// to needs a scene.
package browser

import (
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
