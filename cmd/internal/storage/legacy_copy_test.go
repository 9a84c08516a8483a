package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
)

func TestMigrationLinksLayersOnlyIntoThePrimaryStore(t *testing.T) {
	own, old := t.TempDir(), t.TempDir()
	must(t, os.WriteFile(filepath.Join(old, "layer"), []byte("x"), 0o600))
	c := parseConfig(t, fmt.Sprintf(`version: 0.1
storage: {filesystem: {rootdirectory: %q}}
replica: {filesystem: {rootdirectory: %q}}
stores: [{name: old, filesystem: {rootdirectory: %q}}]`, own, t.TempDir(), old))
	set, err := Open(t.Context(), c.Config, Options{Metrics: metrics.New(), Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	defer set.Close()
	link := (&Member{Stores: set}).storesToMigrate()[0].Copy
	if link == nil {
		t.Fatal("layers are copied between directories instead of being linked")
	}

	set.state.Store(&rolesState{Roles: Roles{Primary: set.Second, Replica: set.First}})
	if _, err := link(t.Context(), "layer", 1, blobs.Name{}); !errors.Is(err, blobs.ErrUnsupported) {
		t.Errorf("after a swap, got %v, want a copy through the node", err)
	}
}
