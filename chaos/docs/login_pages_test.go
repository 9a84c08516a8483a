package docs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// isLoginPage reports whether a page, given by its path from the root of the tree, describes a login method.
func isLoginPage(page string) bool {
	return filepath.Dir(page) == "deploy/docs/admin/auth" && filepath.Base(page) != "README.md"
}

// TestThePagesAboutLoginsAreExecuted verifies that every login guide is read by some test.
func TestThePagesAboutLoginsAreExecuted(t *testing.T) {
	t.Parallel()
	var tests strings.Builder
	harness.Must(t, filepath.WalkDir(harness.RepoPath("chaos"), func(path string, _ os.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		tests.Write(text)
		return err
	}))
	for page := range pages(t) {
		name := strings.TrimPrefix(strings.TrimSuffix(page, ".md"), docpage.GuideDir)
		if isLoginPage(page) && !strings.Contains(tests.String(), `ReadGuide(t, "`+name+`"`) {
			t.Errorf("no test executes %s", page)
		}
	}
}
