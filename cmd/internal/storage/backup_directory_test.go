package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
)

func TestBackupDirectoryMayBeUnmountedOrHang(t *testing.T) {
	dir := t.TempDir() + "/mount/backups"
	c := parseConfig(t, "", "REGISTRY_BACKUP_DIRECTORY="+dir).Config
	l, err := openBackupLocation(t.Context(), c, storageMetrics{metrics.New(), "backup"}, nil, true)
	must(t, err)
	defer func() { must(t, l.close()) }()
	if _, err := l.Archive.Get(t.Context(), "a-b/c"); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("not mounted: got %v", err)
	}

	must(t, os.MkdirAll(dir+"/a-b", 0o700))
	const files = 1030 // more than a page
	for i := range files {
		must(t, os.WriteFile(fmt.Sprint(dir, "/a-b/", i), nil, 0o600))
	}
	listed := 0
	for _, err := range l.Archive.List(t.Context(), "a-b/", "") {
		must(t, err)
		listed++
	}
	if listed != files {
		t.Errorf("listed %d of %d files", listed, files)
	}

	must(t, syscall.Mkfifo(dir+"/a-b/pipe", 0o600)) // Opening it blocks until it has a writer.
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := l.Archive.Get(ctx, "a-b/pipe"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("hanging: got %v", err)
	}
	writer, err := os.OpenFile(dir+"/a-b/pipe", os.O_RDWR, 0)
	must(t, err)
	t.Cleanup(func() { must(t, writer.Close()) })
}
