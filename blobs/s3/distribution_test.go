package s3

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

func TestDistributionBucketIsCopiedServerSide(t *testing.T) {
	dir := t.TempDir()
	server, err := blobstest.NewS3(t.Context(), dir, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Stop)
	own, beside := open(t, configFor(server.S3Server, Config{})), open(t, configFor(server.S3Server, Config{RootDirectory: "/old regi+stry/"}))
	const key = blobs.OldFolder + "blobs/sha256/ab/abc/data"
	content := bytes.Repeat([]byte("0123456789a"), 1<<20)
	for _, root := range []string{"", "old regi+stry"} {
		path := filepath.Join(dir, server.Bucket, root, key)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	has := func(from blobs.Source, key string) bool {
		r, err := from.Open(t.Context(), key, 0, -1)
		if err != nil {
			return false
		}
		defer r.Close()
		got, err := io.ReadAll(r)
		return err == nil && bytes.Equal(got, content)
	}
	size := int64(len(content))
	for attempt, most := range map[string]int64{"whole": maxCopySize, "parts": 1} {
		to := blobs.Name{Epoch: "e", Upload: "u", Attempt: attempt}
		if err := own.copy(t.Context(), beside.Old(), key, size, to, most, 5<<20); err != nil || !has(own, to.Key(0)) {
			t.Errorf("%s: %v", attempt, err)
		}
		to.Upload = "missing"
		if err := own.copy(t.Context(), beside.Old(), key+"x", size, to, most, 5<<20); !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("%s of what is missing: got %v", attempt, err)
		}
	}
	for m := range own.ListMultiparts(t.Context(), "") {
		t.Errorf("left open: %+v", m)
	}
	to := blobs.Name{Epoch: "e", Upload: "u", Attempt: "refused"}
	if _, err := own.Copy(t.Context(), own.Old(), key, size-1, to); !errors.Is(err, blobs.ErrCorrupt) {
		t.Errorf("of another length: got %v", err)
	}
	far := beside.Old()
	far.s.config.RegionEndpoint += "/elsewhere"
	if _, err := own.Copy(t.Context(), far, key, size, to); !errors.Is(err, blobs.ErrUnsupported) {
		t.Errorf("from another endpoint: got %v", err)
	}

	// Two stores that share a bucket neither list nor delete each other's objects.
	var listed []string
	for o := range own.Old().List(t.Context(), "", "") {
		listed = append(listed, o.Key)
	}
	if !slices.Equal(listed, []string{key}) || own.Delete(t.Context(), key) == nil || own.Old().Delete(t.Context(), "e/u/whole") == nil {
		t.Errorf("the old store lists %v, or one has deleted in the other", listed)
	}
	if !has(own.Old(), key) || !has(own, "e/u/whole") {
		t.Error("an object has gone")
	}
}
