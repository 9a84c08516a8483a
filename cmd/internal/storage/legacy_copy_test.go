package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
)

func TestMigrationCopiesLayersOnlyIntoThePrimaryStore(t *testing.T) {
	own, old := t.TempDir(), t.TempDir()
	c := parseConfig(t, fmt.Sprintf(`version: 0.1
storage: {filesystem: {rootdirectory: %q}}
replica: {filesystem: {rootdirectory: %q}}
stores: [{name: old, filesystem: {rootdirectory: %q}}]`, own, t.TempDir(), old))
	set, err := Open(t.Context(), c.Config, Options{Metrics: metrics.New(), Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	defer set.Close()
	if set.legacy.Stores[0].Copy != nil {
		t.Error("layers are linked, so they would keep their old dates")
	}
	set.legacy.Stores[0].Copy = func(context.Context, string, int64, blobs.Name) (string, error) { return "key", nil }
	copyOnServer := (&Member{Stores: set}).storesToMigrate()[0].Copy
	_, err = copyOnServer(t.Context(), "layer", 1, blobs.Name{})
	must(t, err)

	set.state.Store(&rolesState{Roles: Roles{Primary: set.Second, Replica: set.First}})
	if _, err := copyOnServer(t.Context(), "layer", 1, blobs.Name{}); !errors.Is(err, blobs.ErrUnsupported) {
		t.Errorf("after a swap, got %v, want a copy through the node", err)
	}
}
