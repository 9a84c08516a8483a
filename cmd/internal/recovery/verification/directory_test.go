package verification

import (
	"os"
	"path/filepath"
	"testing"
)

// The fixture's backups stay complete, as they are when a snapshot has been written to the mount point.
func TestAnUnmountedBackupDirectoryIsNoProtection(t *testing.T) {
	remedies := map[string]func(dir, volume string) error{
		"mounted again": func(dir, volume string) error { return os.CopyFS(dir, os.DirFS(volume)) },
		"accepted":      func(dir, _ string) error { return os.WriteFile(filepath.Join(dir, markerFile), nil, 0o600) },
	}
	for name, remedy := range remedies {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, f *fixture) {
				dir, volume := t.TempDir(), filepath.Join(t.TempDir(), "volume")
				f.stop()
				f.cfg.Primary.Directory = dir
				f.lead()
				f.verify(0)

				must(t, os.Rename(dir, volume))
				must(t, os.Mkdir(dir, 0o700))
				f.await("bucket site")
				f.lead()
				f.verify(1)
				f.expectJobProblems(1)

				must(t, remedy(dir, volume))
				f.await(all)
			})
		})
	}
}
