package gcs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

const part = 8 << 20

func configFor(g *blobstest.GCS) Config {
	return Config{Endpoint: g.Endpoint, Bucket: g.Bucket, KeyFile: g.KeyFile, RootDirectory: "/my registry+1/", Memory: 32 << 20}
}

func open(t *testing.T, c Config) *Store {
	t.Helper()
	s, err := Open(t.Context(), c)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("the error is %v, want %q in it", err, text)
		}
	}
}

const smallKey = "e1/u1/a1"

func putSmall(t *testing.T, s *Store) {
	t.Helper()
	must(t, s.PutKey(t.Context(), smallKey, 3, strings.NewReader("abc")))
}

func readAll(ctx context.Context, s blobs.Source, key string) ([]byte, error) {
	r, err := s.Open(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(r)
	return content, errors.Join(err, r.Close())
}

// download fetches a URL without credentials.
func download(t *testing.T, url string) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	must(t, err)
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	must(t, err)
	content, err := io.ReadAll(resp.Body)
	must(t, errors.Join(err, resp.Body.Close()))
	return resp.StatusCode, string(content)
}

// count returns a counter of the requests whose path ends with suffix.
func count(g *blobstest.GCS, suffix string) *atomic.Int32 {
	n := new(atomic.Int32)
	g.Intercept(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.HasSuffix(r.URL.Path, suffix) {
			n.Add(1)
		}
		next.ServeHTTP(w, r)
	})
	return n
}

func TestDialectPassesTheSuite(t *testing.T) {
	blobstest.Run(t, func(t *testing.T) blobstest.Fixture {
		g := blobstest.StartGCS(t)
		c := configFor(g)
		a, b := open(t, c), open(t, c)
		return blobstest.Fixture{
			Nodes:    []blobs.Store{blobstest.Shield(a, a.Probe), b},
			Objects:  []blobs.Objects{a, b},
			Archives: []blobs.Archive{blobs.RetryArchive(a.Archive(), new(blobstest.Watch)), b.Archive()},
			Part:     part, Multipart: true, Heap: 2*c.Memory + 16<<20, Stream: 96 << 20,
			Damage: func(t *testing.T, key string) { g.Damage(t, c.prefix()+key) },
		}
	})
}

func TestS3AndGCSDriversShareABucket(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	g, ctx := blobstest.StartGCS(t), t.Context()
	native := open(t, configFor(g))
	hmac, err := s3.Open(ctx, s3.Config{
		RegionEndpoint: g.Endpoint, Bucket: g.Bucket, RootDirectory: configFor(g).RootDirectory, AccessKey: g.AccessKey, SecretKey: g.SecretKey, Memory: 32 << 20,
	})
	must(t, err)
	defer func() { must(t, hmac.Close()) }()

	data, ledger := blobstest.Bytes(2*part+300), blobstest.NewLedger()
	for i, end := range []int64{100, part + 100, part + 200, int64(len(data))} {
		store, chunk := []blobs.Store{native, hmac}[i%2], data[ledger.Progress.Size:end]
		w, err := store.Writer(ctx, ledger.Take(store, int64(len(chunk))))
		must(t, err)
		_, err = w.Write(chunk)
		must(t, err)
		progress, err := w.Close(ctx)
		must(t, err)
		ledger.Save(progress, 0)
	}
	done, err := native.Finish(ctx, ledger.Name(), ledger.Progress)
	must(t, err)
	for _, store := range []blobs.Store{native, hmac} {
		if got, err := readAll(ctx, store, done.Key); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%T read %d other bytes: %v", store, len(got), err)
		}
	}

	_, err = hmac.PutIfAbsent(ctx, "marker", []byte("one"))
	must(t, err)
	_, version, err := native.Get(ctx, "marker")
	must(t, err)
	_, err = native.PutIfMatch(ctx, "marker", []byte("two"), version)
	must(t, err)
	if _, next, err := native.Get(ctx, "marker"); err != nil || !strings.HasSuffix(version, blobs.Unconditional) || strings.HasSuffix(next, blobs.Unconditional) {
		t.Errorf("the S3 driver wrote version %q, and this driver %q: %v", version, next, err)
	}
	if body, _, err := hmac.Get(ctx, "marker"); err != nil || string(body) != "two" {
		t.Errorf("the S3 driver read %q, %v", body, err)
	}
}

func TestDamageIsDetected(t *testing.T) {
	g, ctx := blobstest.StartGCS(t), t.Context()
	s := open(t, configFor(g))
	putSmall(t, s)
	must(t, s.Archive().Put(ctx, "pontoon-backup/a", []byte("rows")))
	for _, name := range g.Names() {
		g.Damage(t, name)
	}
	if _, err := readAll(ctx, s, smallKey); !errors.Is(err, blobs.ErrCorrupt) {
		t.Errorf("reading a damaged layer: %v", err)
	}
	if _, err := s.Archive().Get(ctx, "pontoon-backup/a"); !errors.Is(err, blobs.ErrCorrupt) {
		t.Errorf("reading a damaged backup: %v", err)
	}
	g.Intercept(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte("sent"), []byte("bent"))))
		next.ServeHTTP(w, r)
	})
	for _, err := range []error{s.Archive().Put(ctx, "pontoon-backup/b", []byte("sent")), s.PutKey(ctx, "e1/u1/a2", 4, strings.NewReader("sent"))} {
		if !errors.Is(err, blobs.ErrCorrupt) {
			t.Errorf("writing bytes that change in transit: %v", err)
		}
	}
}

func TestWritesToOneNameAreASecondApart(t *testing.T) {
	t.Parallel()
	g, ctx := blobstest.StartGCS(t), t.Context()
	a, b := open(t, configFor(g)), open(t, configFor(g))
	version, err := a.PutIfAbsent(ctx, "marker", []byte("1"))
	must(t, err)
	version, err = a.PutIfMatch(ctx, "marker", []byte("2"), version)
	if err != nil || g.Throttled() > 0 {
		t.Fatalf("the node's own second write: %v, throttled %d times", err, g.Throttled())
	}
	_, err = b.PutIfMatch(ctx, "marker", []byte("3"), version)
	if err != nil || g.Throttled() > 1 {
		t.Fatalf("another node's write: %v, throttled %d times", err, g.Throttled())
	}
	must(t, b.DeleteObject(ctx, "marker"))
	must(t, b.DeleteObject(ctx, "marker"))
	if names := g.Names(); len(names) > 0 {
		t.Errorf("after DeleteObject: %q", names)
	}
}

func TestAContinuousWriterLeavesRoomForAnother(t *testing.T) {
	t.Parallel()
	g, ctx := blobstest.StartGCS(t), t.Context()
	leader, standby := open(t, configFor(g)), open(t, configFor(g))
	version, err := leader.PutIfAbsent(ctx, "marker", []byte("0"))
	must(t, err)
	version, err = leader.PutIfMatch(ctx, "marker", []byte("1"), version)
	must(t, err)
	leaderErr := make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			version, err = leader.PutIfMatch(ctx, "marker", []byte(version), version)
		}
		leaderErr <- err
	}()
	err = blobs.ErrChanged
	for try := 0; try < 8 && errors.Is(err, blobs.ErrChanged); try++ {
		_, seen, getErr := standby.Get(ctx, "marker")
		must(t, getErr)
		_, err = standby.PutIfMatch(ctx, "marker", []byte("taken"), seen)
	}
	must(t, err)
	if err := <-leaderErr; !errors.Is(err, blobs.ErrChanged) {
		t.Errorf("the leader's next write: %v", err)
	}
}

func TestOnlyGenerationsMatch(t *testing.T) {
	g := blobstest.StartGCS(t)
	s := open(t, configFor(g))
	for _, version := range []string{"0", "-1", `"etag"`} {
		if _, err := s.PutIfMatch(t.Context(), "marker", nil, version); !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("PutIfMatch of version %s: %v, want ErrNotFound", version, err)
		}
	}
}

func TestReadsCopiesAndDeletesDistributionsLayout(t *testing.T) {
	g, ctx := blobstest.StartGCS(t, "old"), t.Context()
	c := configFor(g)
	s := open(t, c)
	c.Bucket = "old"
	from := open(t, c)
	const key = blobs.OldFolder + "blobs/sha256/ab/abcd/data"
	_, err := from.upload(ctx, key, []byte("layer"), absent)
	must(t, err)
	old := from.Old()
	if keys, err := old.Glance(ctx, 5); err != nil || len(keys) != 1 || keys[0] != key {
		t.Errorf("Glance = %q, %v", keys, err)
	}
	url, err := old.Presign(ctx, key, time.Minute)
	must(t, err)
	if status, body := download(t, url); body != "layer" {
		t.Errorf("the signed URL gives %d %s", status, body)
	}
	name := blobs.Name{Epoch: "e", Upload: "u", Attempt: "a"}
	copied, err := s.Copy(ctx, old, key, 5, name)
	must(t, err)
	if got, err := readAll(ctx, s, copied); err != nil || string(got) != "layer" {
		t.Errorf("the copy is %q, %v", got, err)
	}
	if name.Attempt = "b"; !errors.Is(second(s.Copy(ctx, old, key, 6, name)), blobs.ErrCorrupt) {
		t.Error("a copy of another size is accepted")
	}
	if s.Delete(ctx, key) == nil || old.Delete(ctx, copied) == nil {
		t.Error("a key of the other layout is accepted")
	}
	must(t, old.Delete(ctx, key))
	if _, err := readAll(ctx, old, key); !errors.Is(err, blobs.ErrNotFound) {
		t.Errorf("after Delete: %v", err)
	}
}

func second[T any](_ T, err error) error { return err }

func TestValidateNamesEachSetting(t *testing.T) {
	err := Config{Bucket: "gs://b/x", KeyFile: "k", Credentials: "{}", Endpoint: "https://user:hunter2@host/x", MaxCalls: -1, RootDirectory: "a/../b"}.Validate()
	wantError(t, err, "gcs: bucket", "gcs: keyfile and credentials", "gcs: endpoint", "gcs: maxconcurrency", "gcs: rootdirectory")
	if strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "s3") {
		t.Errorf("the error has a password or another driver's name: %v", err)
	}
	must(t, Config{Bucket: "my_bucket.example.com"}.Validate())
}

func TestAPublicBucketIsDetected(t *testing.T) {
	g := blobstest.StartGCS(t)
	s := open(t, configFor(g))
	putSmall(t, s)
	if s.IsPublic(t.Context()) {
		t.Error("a private bucket counts as public")
	}
	g.Intercept(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Header.Get("Authorization") != "" || !strings.HasSuffix(r.URL.Path, smallKey) {
			next.ServeHTTP(w, r)
		}
	})
	if !s.IsPublic(t.Context()) {
		t.Error("a bucket that accepts anonymous requests counts as private")
	}
}
