package release

import (
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/releasecheck"
)

// TestTheFilesOfARelease packages the binary under test, which takes seconds, and verifies the files and their
// reproducibility. TestInstallsOfAWholeRelease builds for every platform.
func TestTheFilesOfARelease(t *testing.T) {
	t.Parallel()
	dist := packaged(t, harness.Binary(t), "v1.2.3-rc.1")
	releasecheck.CheckDist(t, dist)
	t.Run("script", func(t *testing.T) { checkInstallScript(t, dist) })
	t.Run("script URLs", func(t *testing.T) { checkInstallURLs(t, dist) })
	if got := releasecheck.Bash(t, dist, nil, "dpkg-deb --field *.deb Version"); got != "1.2.3~rc.1" {
		t.Errorf("the package has version %s", got)
	}
	releasecheck.Bash(t, dist, nil, `diff SHA256SUMS "$1/SHA256SUMS"`, packaged(t, harness.Binary(t), "v1.2.3-rc.1"))
}

// packaged builds the release files for one binary and returns their directory.
func packaged(t *testing.T, binary, version string) string {
	t.Helper()
	dist := t.TempDir()
	releasecheck.Bash(t, harness.RepoPath("."), []string{"SOURCE_DATE_EPOCH=1700000000"}, `go run ./deploy/release -binary "$1" -version "$2" -out "$3"`, binary, version, dist)
	return dist
}
