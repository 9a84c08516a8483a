package s3

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

func TestBucketPassesTheSuite(t *testing.T) {
	suite(t, Config{Memory: 32 << 20}, 8<<20)
}

// suite runs blobstest against one server. Every fixture has its own root directory.
func suite(t *testing.T, c Config, part int64) {
	t.Helper()
	dir := t.TempDir()
	server, err := blobstest.NewS3(t.Context(), dir, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Stop)
	var fixtures atomic.Int32
	c = configFor(server.S3Server, c)
	blobstest.Run(t, func(t *testing.T) blobstest.Fixture {
		c := c
		c.RootDirectory = fmt.Sprintf("/registry/%d/", fixtures.Add(1))
		removeOnCleanup(t, filepath.Join(dir, server.Bucket, c.RootDirectory))
		a, b := open(t, c), open(t, c)
		return blobstest.Fixture{
			Nodes:     []blobs.Store{blobstest.Shield(a, a.Probe), b}, // decorated as in production, and undecorated
			Objects:   []blobs.Objects{a, b},
			Archives:  []blobs.Archive{blobs.RetryArchive(a.Archive(), new(blobstest.Watch)), b.Archive()},
			Part:      part,
			Multipart: true,
			Heap:      2*c.Memory + 16<<20,
			Stream:    160 << 20,
			Damage: func(t *testing.T, key string) {
				damage(t, filepath.Join(dir, server.Bucket, c.RootDirectory, key))
			},
		}
	})
}

// removeOnCleanup removes a fixture's folder as soon as its test ends, so that short-lived files are never flushed to
// disk.
func removeOnCleanup(t *testing.T, folder string) {
	t.Cleanup(func() { _ = os.RemoveAll(folder) }) // anything left is removed with the server's directory
}

// configFor returns c with the server's endpoint, bucket and credentials.
func configFor(server blobstest.S3Server, c Config) Config {
	c.RegionEndpoint, c.Bucket = server.Endpoint, server.Bucket
	c.AccessKey, c.SecretKey = server.AccessKey, server.SecretKey
	c.ForcePathStyle = true
	if c.CAFile == "" {
		c.CAFile = server.CAFile
	}
	return c
}

func open(t *testing.T, c Config) *Store {
	t.Helper()
	s, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		http.DefaultTransport.(*http.Transport).CloseIdleConnections()
	})
	return s
}

// damage flips a bit in the middle of a file.
func damage(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	if _, err := f.ReadAt(b[:], info.Size()/2); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b[:], info.Size()/2); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}
