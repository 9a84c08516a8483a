package fs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestDistributionListingIsSortedAndFollowsSymlinks(t *testing.T) {
	root, disk := t.TempDir(), t.TempDir()
	names := []string{"r/a-b/link", "r/a.b/link", "r/a/link", "r/a0"}
	for _, name := range names {
		path := filepath.Join(disk, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(name), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	old := OpenOld(root)
	if _, err := old.Stat(t.Context(), blobs.OldFolder+names[0]); !errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, blobs.ErrNotFound) {
		t.Errorf("before it is mounted: got %v", err)
	}
	folder := filepath.Join(root, blobs.OldFolder)
	if err := errors.Join(os.MkdirAll(folder, 0o755), os.Symlink(filepath.Join(disk, "r"), filepath.Join(folder, "r"))); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		prefix, after string
		want          []string
	}{{"", "", names}, {"r/a/", "", names[2:3]}, {"r/a", "r/a.b/link", names[2:]}, {"r/none/", "", nil}, {"r/a0/", "", nil}, {"r/../r/", "", nil}} {
		var got []string
		for o, err := range old.List(t.Context(), blobs.OldFolder+c.prefix, blobs.OldFolder+c.after) {
			if name := strings.TrimPrefix(o.Key, blobs.OldFolder); err != nil || o.Size != int64(len(name)) {
				t.Errorf("got %+v, %v", o, err)
			}
			got = append(got, strings.TrimPrefix(o.Key, blobs.OldFolder))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("below %q after %q: got %v, expected %v", c.prefix, c.after, got, c.want)
		}
	}
	for _, key := range []string{"e/u/a", blobs.OldFolder + "../../../e/u/a"} {
		if old.Delete(t.Context(), key) == nil {
			t.Errorf("%s was taken for a key", key)
		}
	}
}
