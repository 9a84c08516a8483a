package caching

import (
	"log/slog"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestNewReturnsACache(t *testing.T) {
	settings := &metav1.Settings{Grace: 1, UploadLifetime: 1}
	node, err := cluster.Open(t.Context(), cluster.Config{DataDir: t.TempDir(), Name: "a", Settings: settings, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if c, err := New(cache.Config{Dir: t.TempDir()}, node, Layers{Ledger: node}); c == nil || err != nil {
		t.Errorf("got %v, %v", c, err)
	}
}
