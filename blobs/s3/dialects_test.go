package s3

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

var wholeSuite = flag.Bool("dialects", false, "run the suite of all stores on every dialect and service, over HTTP and HTTPS: minutes")

// lacksConditionalWrites reports whether the dialect's conditional writes cannot protect an ownership marker or a backup.
func lacksConditionalWrites(name string) bool {
	return hasNonAtomicConditions(name) || slices.Contains([]string{"no-conditions", "conditions-ignored", "b2", "swift", "seaweedfs", "garage", "google"}, name) || onlyCreates(name)
}

// onlyCreates reports whether the dialect can create an object if it is absent, but has no conditional replace.
func onlyCreates(name string) bool {
	return slices.Contains([]string{"oss-forbid-overwrite", "cos-forbid-overwrite", "no-if-match", "oss", "cos"}, name)
}

// hasNonAtomicConditions reports whether the dialect honors write conditions only if the writes are not concurrent.
func hasNonAtomicConditions(name string) bool {
	return name == "conditions-early" || name == "seaweedfs-4"
}

// openInDialect opens a store for a server with the named dialect. It sets EqualParts explicitly, because Cloudflare R2
// is normally recognized by its endpoint.
func openInDialect(t *testing.T, name string, c Config) *Store {
	t.Helper()
	c.Memory, c.EqualParts = cmp.Or(c.Memory, 64<<20), requiresEqualParts(name)
	s := open(t, c)
	s.gapless = false
	return s
}

func requiresEqualParts(name string) bool { return name == "equal-parts" || name == "r2" }

// TestBasicOperationsWorkInEachDialect makes the calls in which services differ, once per dialect. It uses HTTPS because the
// other tests use HTTP.
func TestBasicOperationsWorkInEachDialect(t *testing.T) {
	server := blobstest.StartS3(t)
	for _, name := range blobstest.Dialects() {
		t.Run(name, func(t *testing.T) {
			s := openInDialect(t, name, configFor(blobstest.Speak(t, server, true, name), Config{RootDirectory: "dialects/" + name}))
			checkLayers(t, s)
			honoured := !lacksConditionalWrites(name) || hasNonAtomicConditions(name)
			checkConditionalWrites(t, s, honoured || onlyCreates(name), honoured)
			checkBackups(t, s)
		})
	}
}

// checkLayers pushes a single-part layer and a multipart layer (in several requests), then pulls them in full and by
// range.
func checkLayers(t *testing.T, s *Store) {
	t.Helper()
	several := []int{9 << 20, 1000}
	if s.layout.Equal > 0 { // the second request leaves a part and a tail, from which the third resumes
		several = []int{9 << 20, 8 << 20, 8 << 20}
	}
	for _, sizes := range [][]int{{100_000}, several} {
		var data []byte
		l := blobstest.NewLedger()
		for _, size := range sizes {
			more := blobstest.Bytes(int64(size))
			put(t, s, l, more)
			data = append(data, more...)
		}
		done, err := s.Finish(t.Context(), l.Name(), l.Progress)
		if err != nil {
			t.Fatalf("Finish: %v", err)
		}
		for _, part := range [][2]int{{0, len(data)}, {0, 1000}, {len(data) / 2, 70_000 % len(data) / 2}, {len(data) - 1, 1}} {
			if got := pull(t, s, done.Key, part[0], part[1]); !bytes.Equal(got, data[part[0]:part[0]+part[1]]) {
				t.Errorf("%d bytes from %d of %d: other bytes came", part[1], part[0], len(data))
			}
		}
		if err := s.Delete(t.Context(), done.Key, done.Key+".9"); err != nil {
			t.Errorf("Delete: %v", err)
		}
		if _, err := s.Stat(t.Context(), done.Key); !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("Stat of what was deleted: %v", err)
		}
	}
}

// pull reads a byte range as it is read for a client.
func pull(t *testing.T, s *Store, key string, offset, length int) []byte {
	t.Helper()
	r, err := s.Open(t.Context(), key, int64(offset), int64(length))
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	got, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil {
		t.Errorf("%d bytes from %d: cut after %d: %v", length, offset, len(got), err)
	}
	return got
}

// checkConditionalWrites creates and replaces a small object with conditional writes.
func checkConditionalWrites(t *testing.T, s *Store, creates, honoured bool) {
	t.Helper()
	ctx := t.Context()
	first, err := s.PutIfAbsent(ctx, "owner", []byte("one"))
	if err != nil {
		t.Fatalf("PutIfAbsent: %v", err)
	}
	_, again := s.PutIfAbsent(ctx, "owner", []byte("two"))
	_, wrong := s.PutIfMatch(ctx, "owner", []byte("two"), `"0123456789abcdef0123456789abcdef"`)
	if creates != errors.Is(again, blobs.ErrExists) || honoured != errors.Is(wrong, blobs.ErrChanged) {
		t.Errorf("conditions that do not hold: %v, %v", again, wrong)
	}
	if !honoured {
		return
	}
	body, version, err := s.Get(ctx, "owner")
	if err != nil || string(body) != "one" || version != first {
		t.Fatalf("Get = %q, %q, %v, want one, %q", body, version, err, first)
	}
	if _, err := s.PutIfMatch(ctx, "owner", []byte("two"), version); err != nil {
		t.Errorf("a condition that holds: %v", err)
	}
	if body, _, err := s.Get(ctx, "owner"); err != nil || string(body) != "two" {
		t.Errorf("Get = %q, %v, want two", body, err)
	}
}

// checkBackups writes, reads and deletes an archive object.
func checkBackups(t *testing.T, s *Store) {
	t.Helper()
	const name = "pontoon-backup/x"
	a, body := s.Archive(), blobstest.Bytes(300_000)
	err := a.Put(t.Context(), name, body)
	if err != nil {
		t.Fatalf("Put of a backup: %v", err)
	}
	if got, err := a.Get(t.Context(), name); err != nil || !bytes.Equal(got, body) {
		t.Errorf("a backup of %d bytes came back as %d, %v", len(body), len(got), err)
	}
	if err := a.Delete(t.Context(), name); err != nil {
		t.Errorf("Delete of a backup: %v", err)
	}
	if _, err := a.Get(t.Context(), name); !errors.Is(err, blobs.ErrNotFound) {
		t.Errorf("Get of a backup that was deleted: %v", err)
	}
}

// TestTheSuiteOfAllStoresPassesInEachDialect runs the full blobstest suite against every dialect and service.
//
//test:dialects
func TestTheSuiteOfAllStoresPassesInEachDialect(t *testing.T) { suiteInEachDialect(t, false) }

//test:dialects
func TestTheSuiteOfAllStoresPassesInEachDialectWithTLS(t *testing.T) { suiteInEachDialect(t, true) }

func suiteInEachDialect(t *testing.T, secure bool) {
	if !*wholeSuite {
		t.Log("NOT RUN: make dialects takes the minutes that it needs")
		return
	}
	for _, name := range append(blobstest.Dialects(), blobstest.Services()...) {
		t.Run(name, func(t *testing.T) { suiteIn(t, name, secure) })
	}
}

func suiteIn(t *testing.T, name string, secure bool) {
	dir := t.TempDir()
	server, err := blobstest.NewS3(t.Context(), dir, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Stop)
	cut := objstore.Layout{}
	if requiresEqualParts(name) {
		cut.Equal = objstore.MinPart // only equality matters, and smaller parts are cheaper
	}
	part := cut.Boundary(0)
	var fixtures atomic.Int32
	blobstest.Run(t, func(t *testing.T) blobstest.Fixture {
		c := configFor(blobstest.Speak(t, server.S3Server, secure, name), Config{Memory: (objstore.MaxConcurrentParts + 1) * part}) // the most that one upload can use
		c.RootDirectory = fmt.Sprintf("/registry/%d/", fixtures.Add(1))
		removeOnCleanup(t, filepath.Join(dir, server.Bucket, c.RootDirectory))
		a, b := openInDialect(t, name, c), openInDialect(t, name, c)
		a.layout, b.layout = cut, cut
		f := blobstest.Fixture{
			Nodes: []blobs.Store{blobstest.Shield(a, a.Probe), b}, CAFile: c.CAFile, Part: part, Multipart: true, Heap: 2*c.Memory + 16<<20,
			Damage: func(t *testing.T, key string) { damage(t, filepath.Join(dir, server.Bucket, c.RootDirectory, key)) },
		}
		if name == "babel" { // dialects affect request headers, and this one combines nearly all of them
			f.Stream = 128 << 20
		}
		if !lacksConditionalWrites(name) {
			f.Objects = []blobs.Objects{a, b}
		}
		if !lacksConditionalWrites(name) || onlyCreates(name) {
			f.Archives = []blobs.Archive{blobs.RetryArchive(a.Archive(), new(blobstest.Watch)), b.Archive()}
		}
		return f
	})
}

// pushInChunks pushes a layer in requests of the given sizes. declared sets Attempt.Chunk.
func pushInChunks(t *testing.T, s *Store, declared bool, sizes ...int) error {
	t.Helper()
	l := blobstest.NewLedger()
	for _, size := range sizes {
		a := l.Take(s, int64(size))
		a.Chunk = declared
		w, err := s.Writer(t.Context(), a)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(blobstest.Bytes(int64(size))); err != nil {
			t.Fatal(err)
		}
		p, err := w.Close(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		l.Save(p, 0)
	}
	_, err := s.Finish(t.Context(), l.Name(), l.Progress)
	return err
}

// TestEqualPartsRequirementIsDetected verifies that equal part sizes need no setting: the first push succeeds if its requests are
// declared as chunks, and otherwise the second does.
func TestEqualPartsRequirementIsDetected(t *testing.T) {
	server := blobstest.Speak(t, blobstest.StartS3(t), false, "equal-parts")
	sizes := []int{14_000_000, 10_000_000, 7 << 20, 3 << 20}
	if err := pushInChunks(t, open(t, configFor(server, Config{})), true, sizes...); err != nil {
		t.Errorf("chunks: %v", err)
	}
	s := open(t, configFor(server, Config{}))
	if err := pushInChunks(t, s, false, sizes...); !errors.Is(err, blobs.ErrTakeover) {
		t.Errorf("the first push of requests that do not say that they are chunks: %v, want the client to start over", err)
	}
	if err := pushInChunks(t, s, false, sizes...); err != nil {
		t.Errorf("the second: %v", err)
	}
	if err := s.handleUnevenParts(blobs.Progress{Size: objstore.EvenSize + 1}, errors.New("x")); errors.Is(err, blobs.ErrTakeover) || !strings.Contains(err.Error(), "storage.s3.equalparts: true") {
		t.Errorf("a layer whose parts must grow: %v, want the setting by its name", err)
	}
	r2 := "https://0123.r2.cloudflarestorage.com"
	if s := open(t, Config{RegionEndpoint: r2, Bucket: "b", AccessKey: "a", SecretKey: "b"}); s.layout.Equal != objstore.EqualPart || s.gapless {
		t.Errorf("parts for %s: of one size %d, without gaps %v; want the first alone", r2, s.layout.Equal, s.gapless)
	}
}

// TestFinishSurvivesPerKeyRateLimit covers a server that limits the write rate per key. An empty layer has one key per attempt,
// and Finish may be called twice.
func TestFinishSurvivesPerKeyRateLimit(t *testing.T) {
	s := open(t, configFor(blobstest.Speak(t, blobstest.StartS3(t), false, "slow-key"), Config{}))
	l := blobstest.NewLedger()
	name := l.Name()
	for range 2 {
		if _, err := s.Finish(t.Context(), name, l.Progress); err != nil {
			t.Fatal(err)
		}
	}
}
