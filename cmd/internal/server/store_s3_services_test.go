package server

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	stdflag "flag" // flag is the config's
	"fmt"
	"log/slog"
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
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var everyDialect = stdflag.Bool("dialects", false, "collect and back up on every dialect and service of S3, over HTTP and HTTPS: minutes")

// lacksConditionalWrites reports whether the named service or dialect has no conditional writes, or ignores the
// conditions.
func lacksConditionalWrites(name string) bool {
	return slices.Contains([]string{"no-conditions", "conditions-ignored", "conditions-early", "b2", "seaweedfs", "seaweedfs-4", "garage", "google"}, name)
}

// Garbage collection and backups, which delete data, are tested against simulations of the services' documented behavior.
//
//test:dialects
func TestCollectionAndBackupsWorkOnEachService(t *testing.T) {
	names, schemes := []string{"ceph", "minio-2024", "akamai", "garage", "seaweedfs-4"}, []bool{true}
	if *everyDialect {
		names, schemes = append(blobstest.Dialects(), blobstest.Services()...), []bool{false, true}
	}
	server := blobstest.StartS3(t)
	t.Run("all", func(t *testing.T) { // waits for the parallel subtests
		for _, name := range names {
			for _, secure := range schemes {
				t.Run(fmt.Sprintf("%s,tls=%v", name, secure), func(t *testing.T) {
					t.Parallel()
					front := blobstest.Speak(t, server, secure, name)
					s, err := s3.Open(t.Context(), s3.Config{
						RegionEndpoint: front.Endpoint, Bucket: front.Bucket, AccessKey: front.AccessKey, SecretKey: front.SecretKey, CAFile: front.CAFile,
						ForcePathStyle: true, RootDirectory: fmt.Sprintf("%s-%v", name, secure), EqualParts: name == "equal-parts" || name == "r2",
					})
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { _ = s.Close() })
					w := newBucketCluster(t, s)
					w.checkGC(!lacksConditionalWrites(name))
					w.checkBackups(!lacksConditionalWrites(name))
				})
			}
		}
	})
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
	w.mark = owner.NewHeldMark(s, func(context.Context) (owner.Ownership, error) {
		return owner.Ownership{Cluster: "solo", Epoch: "solo", Incarnation: 1}, nil
	}, w.logger())
	if err := w.mark.Claim(t.Context(), "solo", "solo"); err != nil {
		t.Fatal(err)
	}
	return w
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
		Repository: "a/x", Id: name.Upload, Algorithm: 1, Store: storeName}}})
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
	c, err := gc.New(gc.Config{Ledger: w.solo, Store: w.s, StoreName: storeName, Mark: collectorMark{w.mark}, Schedule: "never", Poll: 10 * time.Millisecond,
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

// checkGC checks that an unreferenced layer is deleted if and only if the service has conditional writes.
func (w *bucketCluster) checkGC(guarded bool) {
	w.t.Helper()
	key := w.push(blobstest.Bytes(1000))
	for _, later := range []time.Duration{2 * time.Hour, 26 * time.Hour} { // gc.grace, then gc.delay
		w.ahead.Add(int64(later))
		w.cycle()
	}
	_, err := w.s.Stat(w.t.Context(), key)
	if guarded != errors.Is(err, blobs.ErrNotFound) {
		w.t.Errorf("after the delay the layer is there: %v, want it deleted: %v\n%s", err, guarded, w.log)
	}
	if raised := w.mark.Raise(w.t.Context(), 1<<20); (raised == nil) != guarded || !guarded && !errors.Is(raised, owner.ErrNotOwner) {
		w.t.Errorf("raising the mark: %v", raised)
	}
}

// checkBackups checks that a backup is written and then replaced by the next, or rejected if there are no conditional
// writes.
func (w *bucketCluster) checkBackups(guardable bool) {
	w.t.Helper()
	archive := withWriteProbe(blobs.RetryArchive(w.s.Archive(), nopWatcher{}), w.logger())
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
	p := withWriteProbe(overwritingArchive{place}, slog.New(slog.NewTextHandler(log, nil)))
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
	if got, err := place.Get(t.Context(), name); err != nil || !bytes.Equal(got, []byte("x")) {
		t.Errorf("Get = %q, %v", got, err)
	}
}
