package stores

import (
	"log/slog"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cmd/config"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestOpenAndJoinReturnTheStores(t *testing.T) {
	old := config.OldStoreConfig{Name: "old"}
	old.Storage.Filesystem.RootDirectory = t.TempDir()
	opened, err := Open(t.Context(), []config.OldStoreConfig{old}, Own{}, func(string) Watcher { return nil })
	if err != nil || len(opened.Stores) != 1 {
		t.Fatalf("got %v, %v", opened, err)
	}
	defer func() { _ = opened.Close() }()
	settings := &metav1.Settings{Grace: 1, UploadLifetime: 1}
	node, err := cluster.Open(t.Context(), cluster.Config{DataDir: t.TempDir(), Name: "a", Settings: settings, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	joined := Join(adopted.Config{Ledger: node, Stores: opened.Stores, Log: slog.New(slog.DiscardHandler)}, node)
	if _, err := joined.Source("old"); err != nil {
		t.Error(err)
	}
}
