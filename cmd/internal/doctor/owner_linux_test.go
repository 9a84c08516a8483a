package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

func TestRootWritesAsTheOwnerOfTheDataDirectory(t *testing.T) {
	const owner = 65532
	var c config.Config
	c.Cluster.DataDir = t.TempDir()
	c.Storage.Filesystem.RootDirectory = t.TempDir()
	if err := os.Chown(c.Cluster.DataDir, owner, owner); err != nil {
		t.Log("NOT RUN: it takes root: ", err)
		return
	}
	if err := errors.Join(os.Chmod(filepath.Dir(c.Cluster.DataDir), 0o755), os.Chmod(c.Cluster.DataDir, 0o500), os.Chmod(c.Storage.Filesystem.RootDirectory, 0o755)); err != nil {
		t.Fatal(err)
	}
	p := target{config: &c, outsideNode: true}
	if got := brief(append(p.checkFsync(t.Context()), p.checkStore(t.Context())...)); got != "problem fsync; problem store" {
		t.Errorf("got %q where only root may write", got)
	}
	if _, err := timeSyncs(c.Cluster.DataDir); err != nil {
		t.Errorf("root is not root any more: %v", err)
	}
}
