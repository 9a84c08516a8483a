package storage

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	stdflag "flag"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var everyDialect = stdflag.Bool("dialects", false, "collect and back up on every dialect and service of S3, over HTTP and HTTPS: minutes")

// needsMarkerLocation reports whether the named service or dialect cannot even create an object only if it is absent.
func needsMarkerLocation(name string) bool {
	return slices.Contains([]string{"no-conditions", "conditions-ignored", "conditions-early", "b2", "swift", "seaweedfs", "seaweedfs-4", "garage", "google"}, name)
}

// Garbage collection and backups, which delete data, are tested against simulations of the services' documented behavior.
//
//test:dialects
//test:check
func TestCollectionAndBackupsWorkOnEachService(t *testing.T) {
	names, schemes := []string{"ceph", "minio-2024", "akamai", "garage", "seaweedfs-4", "b2", "oss", "cos"}, []bool{true}
	if *everyDialect {
		names, schemes = append(blobstest.Dialects(), blobstest.Services()...), []bool{false, true}
	}
	server := blobstest.StartS3(t)
	t.Run("all", func(t *testing.T) { // waits for the parallel subtests
		for _, name := range names {
			for _, secure := range schemes {
				t.Run(fmt.Sprintf("%s,tls=%v", name, secure), func(t *testing.T) {
					t.Parallel()
					checkCollectionAndBackups(t, blobstest.Speak(t, server, secure, name), s3.Config{
						RootDirectory: fmt.Sprintf("%s-%v", name, secure), EqualParts: name == "equal-parts" || name == "r2",
					}, needsMarkerLocation(name))
				})
			}
		}
	})
}

func openTestBucket(t *testing.T, server blobstest.S3Server, c s3.Config) *s3.Store {
	c.RegionEndpoint, c.Bucket, c.AccessKey, c.SecretKey, c.CAFile, c.ForcePathStyle = server.Endpoint, server.Bucket, server.AccessKey, server.SecretKey, server.CAFile, true
	s, err := s3.Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// checkCollectionAndBackups checks that garbage collection and backups work, if needsLocation is set only after an operator has
// configured a marker location and taken ownership.
func checkCollectionAndBackups(t *testing.T, server blobstest.S3Server, c s3.Config, needsLocation bool) {
	w := newBucketCluster(t, openTestBucket(t, server, c))
	if needsLocation {
		w.checkGC(false)
		w.moveMarker()
		c.RootDirectory += "-rejected" // A backup that keeps failing would retain the layers of w.
		newBucketCluster(t, openTestBucket(t, server, c)).checkBackups(false)
	}
	w.checkGC(true)
	w.checkBackups(true)
}

// Versioning makes OSS ignore its only condition.
//
//test:check
func TestCollectionStopsWhenVersioningIsEnabledOnOSS(t *testing.T) {
	server := blobstest.Speak(t, blobstest.StartS3(t), false, "oss")
	w := newBucketCluster(t, openTestBucket(t, server, s3.Config{}))
	w.checkGC(true)
	if err := server.Send(t.Context(), http.MethodPut, "?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"); err != nil {
		t.Fatal(err)
	}
	w.checkGC(false)
	w.moveMarker()
	w.checkGC(true)
}

// Earlier releases wrote no marker to these services.
//
//test:check
func TestNewClusterDoesNotClaimAnUnmarkedBucketWithLayers(t *testing.T) {
	server := blobstest.StartS3(t)
	for _, name := range []string{"oss", "b2"} {
		b := openTestBucket(t, blobstest.Speak(t, server, false, name), s3.Config{RootDirectory: name})
		newBucketCluster(t, b).push(blobstest.Bytes(10))
		s := &Store{stack: stack{Blobs: b}, driverObjects: b, Archive: b.Archive(), close: b.Close, explain: s3.Refusal}
		var c config.StorageConfig
		if name == "b2" {
			c.Marker = directoryLocation(t)
		}
		if err := errors.Join(b.DeleteObject(t.Context(), owner.MarkName), s.openMarkers(t.Context(), c, "storage")); err != nil {
			t.Fatal(err)
		}
		mark := bootstrapMark{s.mark(slog.New(slog.DiscardHandler)), setOf(s)}
		err := mark.Claim(t.Context(), "second", "second")
		if id, _, _ := mark.Owner(t.Context()); err != nil || id != "" {
			t.Errorf("%s: the owner is %q, %v", name, id, err)
		}
		if err := s.close(); err != nil {
			t.Error(err)
		}
	}
}

// directoryLocation returns a marker location in a directory that does not exist yet.
func directoryLocation(t *testing.T) *config.StorageConfig {
	return &config.StorageConfig{Driver: "filesystem", Filesystem: config.FilesystemConfig{RootDirectory: filepath.Join(t.TempDir(), "marker")}}
}

// bucketCluster is a single-node cluster without Raft on a bucket. Its clock can be advanced.
type bucketCluster struct {
	t     *testing.T
	s     *s3.Store
	solo  *meta.Solo
	mark  *owner.HeldMark
	ahead atomic.Int64
	log   *syncedText
}

// syncedText is a log buffer that is safe for concurrent use.
type syncedText struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (s *syncedText) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(p)
}

func (s *syncedText) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func newBucketCluster(t *testing.T, s *s3.Store) *bucketCluster {
	state, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	w := &bucketCluster{t: t, s: s, log: &syncedText{}}
	if w.solo, err = meta.NewSolo(state, func() int64 { return w.now().UnixNano() }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(w.solo.Close(), state.Close()); err != nil {
			t.Error(err)
		}
	})
	w.openMark(nil)
	if err := w.mark.Claim(t.Context(), "solo", "solo"); err != nil {
		t.Fatal(err)
	}
	return w
}

// openMark opens the ownership marker as a restarted node does. location may be nil.
func (w *bucketCluster) openMark(location *owner.Location) {
	w.mark = owner.NewHeldMark(newMarkers(w.s, w.s.Archive(), "storage.marker", location), func(context.Context) (owner.Ownership, error) {
		return owner.Ownership{Cluster: "solo", Epoch: "solo", Incarnation: 1}, nil
	}, w.logger())
}

// moveMarker follows the advice in the status: it configures a marker location, and takes ownership.
func (w *bucketCluster) moveMarker() {
	w.t.Helper()
	if problem := w.mark.Last().Problem(); !strings.Contains(problem, "storage.marker.s3") || !strings.Contains(problem, "pontoon gc take-ownership") {
		w.t.Errorf("the status lacks the setting or the command: %s", problem)
	}
	location, err := openMarkerLocation(w.t.Context(), directoryLocation(w.t), "storage.marker")
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = location.closeDriver() })
	w.openMark(location.Location)
	w.checkGC(false)
	plan, err := w.mark.JudgeAdoption(w.t.Context(), "", nil)
	if err == nil {
		_, err = w.mark.Adopt(w.t.Context(), plan, 0)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *bucketCluster) now() time.Time { return time.Now().Add(time.Duration(w.ahead.Load())) }

func (w *bucketCluster) logger() *slog.Logger { return slog.New(slog.NewTextHandler(w.log, nil)) }

func (w *bucketCluster) propose(c *metav1.Command) *metav1.Result {
	w.t.Helper()
	r, err := w.solo.Propose(w.t.Context(), c)
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// until waits until done reports true.
func (w *bucketCluster) until(what string, done func(v *meta.View) (bool, error)) {
	w.t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(2 * time.Minute); ; {
		finished := false
		err := w.solo.View(w.t.Context(), meta.Read{}, func(v *meta.View) (err error) { finished, err = done(v); return err })
		if err != nil || !finished && time.Now().After(end) {
			w.t.Fatalf("%s: not yet, %v\n%s", what, err, w.log)
		}
		if finished {
			return
		}
		<-tick.C
	}
}

// push stores a layer that no manifest references, and returns its key.
func (w *bucketCluster) push(data []byte) string {
	w.t.Helper()
	name := blobstest.NewLedger().Name()
	name.Epoch = "solo"
	u := w.propose(&metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: &metav1.OpenUpload{
		Repository: "a/x", Id: name.Upload, Algorithm: 1, Store: Name}}})
	wr, err := w.s.Writer(w.t.Context(), blobs.Attempt{Name: name, PartBase: 1, Length: int64(len(data))})
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := wr.Write(data); err != nil {
		w.t.Fatal(err)
	}
	p, err := wr.Close(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	done, err := w.s.Finish(w.t.Context(), name, p)
	if err != nil {
		w.t.Fatal(err)
	}
	sum := sha256.Sum256(data)
	w.propose(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: &metav1.CommitUpload{
		Id: name.Upload, Repository: "a/x", Revision: u.GetUpload().GetRevision(), Digest: append([]byte{1}, sum[:]...), Size: done.Size, Key: done.Key,
	}}})
	return done.Key
}

// collectorMark adapts the ownership marker to gc.Mark.
type collectorMark struct{ *owner.HeldMark }

func (s collectorMark) Raise(ctx context.Context, sweptThrough uint64) error {
	err := s.HeldMark.Raise(ctx, sweptThrough)
	if errors.Is(err, owner.ErrNotOwner) {
		return fmt.Errorf("%w: %w", gc.ErrNotOwner, err)
	}
	return err
}

// cycle runs one garbage collection cycle.
func (w *bucketCluster) cycle() (last *metav1.Cycle) {
	w.t.Helper()
	c, err := gc.New(gc.Config{Ledger: w.solo, Store: w.s, StoreName: Name, Mark: collectorMark{w.mark}, Schedule: "never", Poll: 10 * time.Millisecond,
		Log: w.logger(), Now: w.now})
	if err != nil {
		w.t.Fatal(err)
	}
	w.propose(&metav1.Command{Kind: &metav1.Command_RequestCycle{RequestCycle: &metav1.RequestCycle{}}})
	defer w.lead(c.Run)()
	w.until("the cycle", func(v *meta.View) (bool, error) {
		row, err := v.Collection()
		if err != nil || row.GetRequested() != nil || row.GetRunning() != nil {
			return false, err
		}
		rows, err := v.Cycles(1)
		if err == nil && len(rows) == 1 {
			last = rows[0]
		}
		return last != nil, err
	})
	return last
}

// lead runs a leader job until stop is called.
func (w *bucketCluster) lead(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var job sync.WaitGroup
	job.Go(func() {
		if err := run(ctx); err != nil {
			w.t.Errorf("the duty ended: %v", err)
		}
	})
	return func() { cancel(); job.Wait() }
}

// checkGC checks that an unreferenced layer is deleted if and only if guarded is set.
func (w *bucketCluster) checkGC(guarded bool) {
	w.t.Helper()
	key := w.push([]byte(rand.Text()))
	for _, later := range []time.Duration{2 * time.Hour, 26 * time.Hour} { // gc.grace, then gc.delay
		w.ahead.Add(int64(later))
		w.cycle()
	}
	_, err := w.s.Stat(w.t.Context(), key)
	if guarded != errors.Is(err, blobs.ErrNotFound) {
		w.t.Errorf("after the delay the layer is there: %v, want it deleted: %v\n%s", err, guarded, w.log)
	}
	if raised := w.mark.Raise(w.t.Context(), 1); (raised == nil) != guarded || !guarded && !errors.Is(raised, owner.ErrNotOwner) {
		w.t.Errorf("raising the mark: %v", raised)
	}
}

// checkBackups checks that a backup is written and then replaced by the next, or rejected unless guardable is set.
func (w *bucketCluster) checkBackups(guardable bool) {
	w.t.Helper()
	owns := func(ctx context.Context) error { return w.mark.Raise(ctx, 0) }
	archive := newProbedArchive(blobs.RetryArchive(w.s.Archive(), new(blobstest.Watch)), owns, w.logger())
	k, err := backup.New(backup.Config{Ledger: w.solo, Archive: archive, Owns: func(context.Context) error { return nil }, Schedule: "@every 1h", Keep: 1,
		Release: "test", Logger: w.logger(), Metrics: metrics.New(), Now: w.now})
	if err != nil {
		w.t.Fatal(err)
	}
	defer w.lead(k.Run)()
	if !guardable {
		w.until("the refusal", func(*meta.View) (bool, error) {
			return strings.Contains(w.log.String(), errNoConditionalWrites.Error()), nil
		})
		for o, err := range archive.List(w.t.Context(), backup.Prefix, "") {
			w.t.Errorf("left behind: %+v, %v", o, err)
		}
		return
	}
	var first string
	complete := func(v *meta.View) (bool, error) {
		rows, err := v.Backups()
		if err != nil || len(rows) != 1 || rows[0].GetState() != metav1.BackupState_BACKUP_STATE_COMPLETE || rows[0].ID == first {
			return false, err
		}
		first = rows[0].ID
		return true, nil
	}
	w.until("the first backup", complete)
	w.ahead.Add(int64(2 * time.Hour))
	w.until("the second, and the end of the first", complete)
	for o, err := range archive.List(w.t.Context(), backup.Prefix, "") {
		if err != nil || !strings.Contains(o.Key, first) {
			w.t.Errorf("there is more than the second backup: %+v, %v", o, err)
		}
	}
}

// overwritingArchive is an archive that overwrites existing objects.
type overwritingArchive struct{ blobs.Archive }

func (h overwritingArchive) Put(ctx context.Context, name string, body []byte) error {
	if err := h.Delete(ctx, name); err != nil {
		return err
	}
	return h.Archive.Put(ctx, name, body)
}

// A cluster that already has backups there continues, with a warning.
func TestArchiveWithoutConditionalWritesIsRejectedOnlyForNewCluster(t *testing.T) {
	place := mem.New(0).Archive()
	log := &syncedText{}
	owns := func(context.Context) error { return owner.ErrNotOwner }
	p := newProbedArchive(overwritingArchive{place}, owns, slog.New(slog.NewTextHandler(log, nil)))
	const name = "pontoon-backup/one/a"
	if err := p.Put(t.Context(), name, []byte("x")); !errors.Is(err, errNoConditionalWrites) {
		t.Errorf("a new cluster: %v", err)
	}
	if _, err := place.Get(t.Context(), name); !errors.Is(err, blobs.ErrNotFound) {
		t.Errorf("what was refused is there: %v", err)
	}
	for _, earlier := range []string{"pontoon-backup/two/a", "pontoon-backup/one/earlier"} {
		if err := place.Put(t.Context(), earlier, nil); err != nil {
			t.Fatal(err)
		}
		err := p.Put(t.Context(), name, []byte("x"))
		if ours := strings.Contains(earlier, "one"); ours != (err == nil) || ours != strings.Contains(log.String(), "ignores conditional writes") {
			t.Errorf("with %s there: %v\n%s", earlier, err, log)
		}
	}
	if err := p.Put(t.Context(), name, []byte("y")); !errors.Is(err, blobs.ErrExists) {
		t.Errorf("a second write: %v", err)
	}
	if got, err := place.Get(t.Context(), name); err != nil || !bytes.Equal(got, []byte("x")) {
		t.Errorf("Get = %q, %v", got, err)
	}
}
