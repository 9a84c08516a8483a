package server

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

func TestAReloadDoesNotReplaceALostGeneratedSecret(t *testing.T) {
	r := &registry{cfg: &config.Config{}}
	r.cfg.Cluster.DataDir = t.TempDir()
	if err := r.reloadSecrets(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want an error about the missing file", err)
	}
	if _, err := os.Stat(r.cfg.SecretPath()); err == nil {
		t.Error("a new secret was generated")
	}
}
