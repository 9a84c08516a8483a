package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestPowerCutDiscardsUnsyncedData verifies that a simulated power cut discards unsynced data. Otherwise the tests that
// use it would prove nothing.
func TestPowerCutDiscardsUnsyncedData(t *testing.T) {
	if err := harness.CheckVolumeSupport(t); err != nil {
		t.Log("NOT RUN, like all other power cut tests: ", err)
		return
	}
	v, err := harness.NewVolume(t, filepath.Join(t.TempDir(), "disk"), 32)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"synced", "not synced"} {
		f, err := os.Create(filepath.Join(v.Path, name))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write(harness.RandomBytes(name, 100_000)); err != nil {
			t.Fatal(err)
		}
		if name == "synced" {
			if err := f.Sync(); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := v.Snapshot(v.File + ".cut"); err != nil {
		t.Fatal(err)
	}
	if err := v.RestoreFrom(v.File + ".cut"); err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(filepath.Join(v.Path, "synced")); err != nil || harness.DigestOf(content) != harness.DigestOf(harness.RandomBytes("synced", 100_000)) {
		t.Errorf("the synced file has %d bytes, %v", len(content), err)
	}
	if content, err := os.ReadFile(filepath.Join(v.Path, "not synced")); err == nil && len(content) > 0 {
		t.Errorf("unsynced data survived: %d bytes", len(content))
	}
}
