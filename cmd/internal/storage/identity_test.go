package storage

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

func TestADirectoryThatAProbeSwitchedToIsChecked(t *testing.T) {
	ctx, dir := t.Context(), filepath.Join(t.TempDir(), "mount")
	var c config.StorageConfig
	c.Filesystem.RootDirectory = dir
	s, err := openStore(ctx, c, storeOptions{section: "storage", create: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.close() }()
	var w *owner.Watch
	isReplaced := false
	w = owner.NewWatch(s.ownerStore(), owner.Cluster{
		Ours:     func() ([]string, error) { return []string{"one"}, nil },
		Regional: func(context.Context, bool) (decided bool, problem string) { return true, "" },
		Layers: func(context.Context) ([]owner.Layer, error) {
			if isReplaced && w.Admit(ctx) == nil {
				t.Error("a request was admitted during the check")
			}
			return nil, nil
		},
	}, slog.New(slog.DiscardHandler))
	if err := errors.Join(w.Look(ctx), w.Admit(ctx)); err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(os.Rename(dir, dir+"-hidden"), os.Mkdir(dir, 0o700), s.CheckMounted(ctx)); err != nil {
		t.Fatal(err)
	}
	if w.Admit(ctx) == nil {
		t.Error("a request was admitted before the check")
	}
	isReplaced = true
	if err := errors.Join(w.Look(ctx), w.Admit(ctx)); err != nil {
		t.Errorf("after the check: %v", err)
	}
}
