package stores

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

//test:bucket
func TestStoreSuite(t *testing.T) {
	file := os.Getenv(ownVariable)
	if file == "" {
		t.Log("NOT RUN: make test-bucket runs the suite on your own bucket")
		return
	}
	var conditional bool
	if !t.Run("Connect", func(t *testing.T) { conditional = hasConditionalWrites(t, newOwnBucket(t, file).open(t)) }) {
		return
	}
	if !t.Run("HasConditionalWritesOrMarkerLocation", func(t *testing.T) {
		own := newOwnBucket(t, file)
		if !conditional && !own.needsMarker && !rejectsOverwrites(t, own.open(t)) {
			t.Error("the service has no conditional writes, so nothing would be deleted: set storage.marker")
		}
	}) {
		return
	}
	blobstest.Run(t, func(t *testing.T) blobstest.Fixture {
		own := newOwnBucket(t, file)
		a, b := own.open(t), own.open(t)
		f := blobstest.Fixture{
			Nodes: []blobs.Store{blobstest.Shield(a.commonDriver, a.Probe), b.commonDriver},
			Part:  a.Boundary(0), Multipart: true, MayHideUploads: true, KeepsParts: own.settings.Driver == "azure",
			Heap: math.MaxInt64, // The use of memory does not depend on the service.
		}
		if conditional {
			f.Objects = []blobs.Objects{a, b}
			f.Archives = []blobs.Archive{blobs.RetryArchive(a.archive, new(blobstest.Watch)), b.archive}
		}
		return f
	})
}

// hasConditionalWrites reports whether the service supports both write conditions. The suite tests whether they are atomic.
func hasConditionalWrites(t *testing.T, d ownDriver) bool {
	const name = "probe"
	first, err := d.PutIfAbsent(t.Context(), name, []byte("1"))
	if errors.Is(err, blobs.ErrUnsupported) {
		return false
	}
	harness.Must(t, err)
	if _, err := d.PutIfAbsent(t.Context(), name, []byte("2")); err == nil {
		return false
	}
	_, err = d.PutIfMatch(t.Context(), name, []byte("3"), first)
	if errors.Is(err, blobs.ErrUnsupported) {
		return false
	}
	harness.Must(t, err)
	_, err = d.PutIfMatch(t.Context(), name, []byte("4"), first)
	return err != nil
}

// rejectsOverwrites reports whether the service can create an object only once, which is enough for a series of markers.
func rejectsOverwrites(t *testing.T, d ownDriver) bool {
	const name = "pontoon-backup/probe"
	err := d.archive.Put(t.Context(), name, []byte("1"))
	if errors.Is(err, blobs.ErrUnsupported) {
		return false
	}
	harness.Must(t, err)
	return errors.Is(d.archive.Put(t.Context(), name, []byte("2")), blobs.ErrExists)
}

func writeConfig(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "config.yml")
	harness.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestOnlyTheNewPrefixIsEmptied(t *testing.T) {
	server := blobstest.StartS3(t)
	whole := onS3(t, server)
	const theirs = "registry/pontoon-backup/theirs"
	harness.Must(t, whole.Put(t.Context(), theirs, []byte("x")))
	file := writeConfig(t, "storage:\n"+onS3(t, server, "rootdirectory: /registry").YAML())
	everything := ownBucket{settings: newOwnBucket(t, file).settings.At(server.Bucket, "")}
	list := func(t *testing.T) []string {
		keys, err := everything.open(t).glance(t.Context(), 100)
		harness.Must(t, err)
		return keys
	}

	t.Run("a test", func(t *testing.T) {
		d := newOwnBucket(t, file).open(t)
		hasConditionalWrites(t, d)
		harness.Must(t, d.archive.Put(t.Context(), "pontoon-backup/ours", []byte("x")))
		w, err := d.Writer(t.Context(), blobstest.NewLedger().Take(d, -1))
		harness.Must(t, err)
		_, err = w.Write(blobstest.Bytes(d.Boundary(0) + 1))
		harness.Must(t, err)
		_, err = w.Close(t.Context())
		harness.Must(t, err)
		if keys := list(t); len(keys) != 4 {
			t.Errorf("got %q, expected their object, and our probe, backup and tail", keys)
		}
	})
	if keys := list(t); !slices.Equal(keys, []string{theirs}) {
		t.Errorf("after the test, the bucket has %q", keys)
	}
}

func TestOnlyTheBucketOfTheFileIsUsed(t *testing.T) {
	file := writeConfig(t, `x-keys: &keys {accesskey: "0123", secretkey: b, regionendpoint: "http://127.0.0.1:1"}
storage:
  s3: {<<: *keys, bucket: layers, rootdirectory: /registry/}
  marker: {s3: {<<: *keys, bucket: production-marker}}
replica:
  s3: {<<: *keys, bucket: production-replica}
`)
	b, err := readOwnBucket(file, []string{"AWS_PROFILE=test"}, "new")
	harness.Must(t, err)
	if s := b.settings.S3; s.RootDirectory != "/registry/new" || s.AccessKey != "0123" || !b.needsMarker || strings.Contains(b.section, "production") {
		t.Errorf("got the root %q, the key %q, needsMarker %v and:\n%s", s.RootDirectory, s.AccessKey, b.needsMarker, b.section)
	}
	if _, err := readOwnBucket(file, []string{"REGISTRY_STORAGE_S3_ROOTDIRECTORY=/registry"}, "new"); err == nil {
		t.Error("a variable that would replace the prefix was accepted")
	}
	if _, err := readOwnBucket(writeConfig(t, "storage: {filesystem: {rootdirectory: /data}}"), nil, "new"); err == nil {
		t.Error("a file without a bucket was accepted")
	}
}
