package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	digest "github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// testKeepFor is how long the replica keeps backups. The primary store keeps one, and takes one every testBackupInterval.
	testKeepFor        = 2 * time.Minute
	testBackupInterval = time.Minute
	// untilExpired is enough for a released layer to expire, and for the next sweep to run.
	untilExpired = testBackupInterval + 2*testKeepFor + 10*time.Second
	// untilCopied is enough for a change to be archived, copied and published.
	untilCopied = 10 * time.Second

	primaryName, importedName = "main", "old"
)

var discard = slog.New(slog.DiscardHandler)

// testStore is a store in memory with fault injection.
type testStore struct {
	*mem.Store
	blobs   *blobstest.Faulty
	archive *blobstest.FaultyArchive
	// markerCalls counts the calls of blobs.Objects.
	markerCalls atomic.Int64
	// markerDeleted hides the marker until it is created again, because package mem cannot delete it.
	markerDeleted atomic.Bool
	// adapt, if set, changes the result of adapter.
	adapt func(*Store)

	mu sync.Mutex // guards the fields below
	// markerErr is returned for writes of a marker. beforePut and afterDelete are called for each layer and each deletion.
	markerErr   error
	beforePut   func(ctx context.Context, key string, content io.Reader) (io.Reader, error)
	afterDelete func()
}

func newTestStore() *testStore {
	s := &testStore{Store: mem.New(0)}
	s.blobs, s.archive = blobstest.NewFaulty(s.Store), blobstest.NewFaultyArchive(s.Archive())
	return s
}

func (s *testStore) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *testStore) adapter() Store {
	adapter := Store{Location: "memory", Blobs: observedBlobs{s.blobs, s}, Keys: s, Objects: s, Archive: s.archive}
	if s.adapt != nil {
		s.adapt(&adapter)
	}
	return adapter
}

// observedBlobs calls afterDelete.
type observedBlobs struct {
	blobs.Store
	s *testStore
}

func (o observedBlobs) Delete(ctx context.Context, keys ...string) error {
	err := o.Store.Delete(ctx, keys...)
	var after func()
	if o.s.set(func() { after = o.s.afterDelete }); after != nil {
		after()
	}
	return err
}

func (s *testStore) PutKey(ctx context.Context, key string, size int64, r io.Reader) (err error) {
	var before func(context.Context, string, io.Reader) (io.Reader, error)
	if s.set(func() { before = s.beforePut }); before != nil {
		if r, err = before(ctx, key, r); err != nil {
			return err
		}
	}
	return s.Store.PutKey(ctx, key, size, r)
}

// rejectPuts makes the copies of the given keys fail, or of all keys if there are none.
func (s *testStore) rejectPuts(keys ...string) {
	s.set(func() {
		s.beforePut = func(_ context.Context, key string, r io.Reader) (io.Reader, error) {
			if len(keys) == 0 || slices.Contains(keys, key) {
				return nil, blobs.ErrUnavailable
			}
			return r, nil
		}
	})
}

func (s *testStore) acceptPuts() { s.set(func() { s.beforePut = nil }) }

func (s *testStore) Get(ctx context.Context, name string) ([]byte, string, error) {
	s.markerCalls.Add(1)
	if s.markerDeleted.Load() {
		return nil, "", blobs.ErrNotFound
	}
	return s.Store.Get(ctx, name)
}

func (s *testStore) PutIfAbsent(ctx context.Context, name string, body []byte) (_ string, err error) {
	if s.set(func() { err = s.markerErr }); err != nil {
		return "", err
	}
	if s.markerDeleted.Swap(false) {
		_, version, _ := s.Store.Get(ctx, name)
		return s.Store.PutIfMatch(ctx, name, body, version)
	}
	return s.Store.PutIfAbsent(ctx, name, body)
}

func (s *testStore) PutIfMatch(ctx context.Context, name string, body []byte, version string) (_ string, err error) {
	s.markerCalls.Add(1)
	if s.set(func() { err = s.markerErr }); err != nil {
		return "", err
	}
	if s.markerDeleted.Load() {
		return "", blobs.ErrNotFound
	}
	return s.Store.PutIfMatch(ctx, name, body, version)
}

// empty deletes all objects.
func (s *testStore) empty(t *testing.T) {
	s.markerDeleted.Store(true)
	for o := range s.List(t.Context(), "", "") {
		check(t, s.Delete(t.Context(), o.Key))
	}
	for o := range s.Archive().List(t.Context(), "", "") {
		check(t, s.Archive().Delete(t.Context(), o.Key))
	}
}

// has reports whether the store has an intact copy of the layer.
func (s *testStore) has(l paced.Layer) bool {
	l.Key = meta.ReplicaKey(l.Key)
	return unlimited.Copy(context.Background(), io.Discard, s.Store, l) == nil
}

// importedStore is a store that was imported in place. Its keys are too long for package mem.
type importedStore struct{ *mem.Store }

func (s importedStore) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	return s.Store.Open(ctx, meta.ReplicaKey(key), offset, length)
}

func (s importedStore) Stat(ctx context.Context, key string) (int64, error) {
	return s.Store.Stat(ctx, meta.ReplicaKey(key))
}

// testCluster is a cluster without Raft, with the real state machine, backup job and replica job. It implements meta.Ledger
// and backup.Entries; meta.Solo does not, because it keeps no log.
type testCluster struct {
	t                *testing.T
	state            *meta.State
	primary, replica *testStore
	imported         importedStore
	// node is the current leader's Replica. stop ends its jobs.
	node *Replica
	stop func()
	jobs health.Registry
	// notOwner and wrongStore make Config.Owns and Config.Admit fail.
	notOwner, wrongStore atomic.Bool
	began                time.Time
	clock                int64
	// postponed makes Config.MayDelete postpone deletions.
	postponed atomic.Bool
	// checkpointBytes is Config.CheckpointBytes.
	checkpointBytes int64
	// standbyMaxAge is Config.StandbyMaxAge. backupInterval defaults to testBackupInterval.
	standbyMaxAge, backupInterval time.Duration

	mu  sync.Mutex // guards log, and serializes proposals
	log []meta.LogEntry
}

// withCluster runs a test in simulated time, with a new cluster that has no leader yet.
func withCluster(t *testing.T, fn func(*testing.T, *testCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, openKV(t), newTestStore(), newTestStore())
		c.must(`init_cluster {cluster_id: "c0" epoch: "e0" incarnation: 1 version: %d name: "test"}`, meta.ReplicaVersion)
		c.openTerm()
		c.must(`link_manifests {done: true}`)
		c.must(`adopt_store {name: %q}`, importedName)
		fn(t, c)
	})
}

func openKV(t *testing.T) *kv.Store {
	store, err := kv.OpenMemory()
	check(t, err)
	t.Cleanup(func() { check(t, store.Close()) })
	return store
}

func openCluster(t *testing.T, store *kv.Store, primary, replica *testStore) *testCluster {
	state, err := meta.Open(store)
	check(t, err)
	c := &testCluster{t: t, state: state, primary: primary, replica: replica, imported: importedStore{mem.New(0)}, began: time.Now(), stop: func() {}}
	c.view(func(v *meta.View) { c.clock = v.ClusterTime() })
	t.Cleanup(func() { c.stop(); check(t, state.Close()) })
	return c
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (c *testCluster) openTerm() {
	settings := meta.DefaultSettings()
	settings.Grace, settings.DeleteDelay = int64(time.Second), int64(time.Second)
	term := &metav1.OpenTerm{Term: c.system().GetTerm() + 1, NodeId: "n1", Settings: settings}
	c.do(&metav1.Command{Kind: &metav1.Command_OpenTerm{OpenTerm: term}})
}

// lead replaces the leader: it stops the running jobs, and starts new ones that know only the metadata and the stores.
func (c *testCluster) lead() {
	c.stop()
	failIf := func(flag *atomic.Bool) func(context.Context) error {
		return func(context.Context) error {
			if flag.Load() {
				return errors.New("it is another cluster's store")
			}
			return nil
		}
	}
	keeper, err := backup.New(backup.Config{Ledger: c, Archive: c.primary.archive, Log: c, Owns: failIf(&c.notOwner), Keep: 1,
		Schedule: "@every " + cmp.Or(c.backupInterval, testBackupInterval).String(), Logger: discard, Metrics: noMetrics{}})
	check(c.t, err)
	node := New(Config{
		Ledger: c, Primary: c.primary.adapter(), Replica: c.replica.adapter(), PrimaryName: primaryName,
		Imported: func(string) (blobs.Source, error) { return c.imported, nil },
		Admit:    failIf(&c.wrongStore), Owns: failIf(&c.notOwner), Archived: keeper.Archived, OnlyTicksAfter: keeper.OnlyTicksAfter,
		MayDelete: func(context.Context) error {
			if c.postponed.Load() {
				return job.ErrPostponed
			}
			return nil
		},
		MayBeLost: func(ctx context.Context, _, _ string, _ int64) error { return failIf(&c.notOwner)(ctx) },
		KeepFor:   max(testKeepFor, c.backupInterval), MaxDeletePercent: 25, Log: discard, CheckpointBytes: c.checkpointBytes, StandbyMaxAge: c.standbyMaxAge,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var jobs sync.WaitGroup
	for i, run := range []func(context.Context) error{keeper.Run, node.Lead, node.Run} {
		jobs.Go(func() {
			if err := c.jobs.Run(ctx, []string{"backup", "replica", "replica-watch"}[i], false, run); err != nil {
				c.t.Error(err)
			}
		})
	}
	c.node, c.stop = node, func() { cancel(); jobs.Wait() }
}

type noMetrics struct{}

func (noMetrics) BackupVerified(time.Time)        {}
func (noMetrics) BackupLag(uint64, time.Duration) {}
func (noMetrics) BackupFailed(string)             {}
func (noMetrics) BackupIdle()                     {}

func (c *testCluster) View(_ context.Context, _ meta.Read, fn func(*meta.View) error) error {
	v := c.state.View()
	defer v.Close()
	return fn(v)
}

func (c *testCluster) Propose(_ context.Context, command *metav1.Command) (*metav1.Result, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if command.Envelope == nil {
		command.Envelope = &metav1.Envelope{NodeId: "n1"}
	}
	data, err := proto.Marshal(&metav1.Entry{Format: 1, ClusterTime: c.clock + int64(time.Since(c.began)), WallTime: time.Now().UnixNano(),
		Commands: []*metav1.Command{command}})
	if err != nil {
		return nil, err
	}
	index, term := c.state.Applied()
	entry := meta.LogEntry{Index: index + 1, Term: max(1, term), Data: data}
	results, err := c.state.Apply([]meta.LogEntry{entry})
	if err != nil {
		return nil, err
	}
	c.log = append(c.log, entry)
	return results[0][0], meta.FromRefusal(results[0][0].GetRefusal())
}

func (c *testCluster) State() (uint64, []byte) { return c.state.Hash() }

func (c *testCluster) Entries(after uint64, _ int64) ([]meta.LogEntry, []byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, chain := c.state.Hash()
	return slices.DeleteFunc(slices.Clone(c.log), func(e meta.LogEntry) bool { return e.Index <= after }), chain, nil
}

// do commits a command and returns its index.
func (c *testCluster) do(command *metav1.Command) uint64 {
	c.t.Helper()
	result, err := c.Propose(context.Background(), command)
	check(c.t, err)
	return result.GetIndex()
}

func (c *testCluster) must(format string, args ...any) uint64 {
	c.t.Helper()
	command := &metav1.Command{}
	check(c.t, prototext.Unmarshal(fmt.Appendf(nil, format, args...), command))
	return c.do(command)
}

func (c *testCluster) view(fn func(*meta.View)) {
	v := c.state.View()
	defer v.Close()
	fn(v)
}

func (c *testCluster) system() (s *metav1.System) {
	c.view(func(v *meta.View) { s, _ = v.System() })
	return s
}

// testLayer is a layer, its content and the index of its push.
type testLayer struct {
	paced.Layer
	content []byte
	index   uint64
}

func newLayer(size int) testLayer {
	content := append([]byte(job.NewID()), blobstest.Bytes(int64(size))...)
	return testLayer{Layer: paced.Layer{Digest: digest.FromBytes(content).String(), Size: int64(len(content))}, content: content}
}

func (l testLayer) packed() []byte {
	d, _ := meta.ParseDigest(l.Digest)
	return d.Bytes()
}

// push stores a new layer of about the given size.
func (c *testCluster) push(size int) testLayer {
	c.t.Helper()
	return c.pushLayer(newLayer(size))
}

func (c *testCluster) pushLayer(l testLayer) testLayer {
	c.t.Helper()
	id := job.NewID()
	l.Key = c.system().GetEpoch() + "/" + id + "/a"
	c.write(c.primary.Store, l.Key, l.content)
	revision := c.must(`open_upload {repository: "a" id: %q algorithm: 1 store: %q}`, id, primaryName)
	commit := &metav1.CommitUpload{Id: id, Repository: "a", Revision: revision, Digest: l.packed(), Size: l.Size, Key: l.Key}
	l.index = c.do(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: commit}})
	return l
}

func (c *testCluster) pushMany(n int) (all []testLayer) {
	for range n {
		all = append(all, c.push(10))
	}
	return all
}

// importInPlace imports a layer from a distribution bucket. No manifest references it.
func (c *testCluster) importInPlace(l testLayer) testLayer {
	c.t.Helper()
	hex := strings.TrimPrefix(l.Digest, "sha256:")
	l.Key = "docker/registry/v2/blobs/sha256/" + hex[:2] + "/" + hex + "/data"
	c.write(c.imported.Store, meta.ReplicaKey(l.Key), l.content)
	m := newLayer(0)
	l.index = c.do(&metav1.Command{Kind: &metav1.Command_AdoptContent{AdoptContent: &metav1.AdoptContent{
		Store: importedName, Repository: "a", Manifests: []*metav1.AdoptManifest{{
			Digest: m.packed(), Body: m.content, Facts: &metav1.Manifest{MediaType: "application/x", Size: m.Size},
			Blobs: []*metav1.AdoptBlob{{Digest: l.packed(), Key: l.Key, Size: l.Size}},
		}},
	}}})
	return l
}

func (c *testCluster) write(to *mem.Store, key string, content []byte) {
	c.t.Helper()
	check(c.t, to.PutKey(context.Background(), key, int64(len(content)), bytes.NewReader(content)))
}

// damage changes the last byte of a stored layer.
func (c *testCluster) damage(in *testStore, l testLayer) {
	content := bytes.Clone(l.content)
	content[len(content)-1]++
	c.write(in.Store, l.Key, content)
}

// release marks layers for deletion, as garbage collection does.
func (c *testCluster) release(layers ...testLayer) {
	c.t.Helper()
	time.Sleep(2 * time.Second)
	condemn := &metav1.CondemnBlobs{Cycle: c.must(`begin_cycle {trigger: CYCLE_TRIGGER_SCHEDULE}`)}
	for _, l := range layers {
		condemn.Digests = append(condemn.Digests, l.packed())
	}
	result, err := c.Propose(context.Background(), &metav1.Command{Kind: &metav1.Command_CondemnBlobs{CondemnBlobs: condemn}})
	if err != nil || result.GetCount().GetRows() != int64(len(layers)) {
		c.t.Fatalf("release %d layers: %v, %v", len(layers), result, err)
	}
	c.must(`advance_cycle {cycle: %d outcome: CYCLE_OUTCOME_DONE}`, condemn.GetCycle())
}

// collect releases layers, and deletes them from the primary store once its backups no longer need them.
func (c *testCluster) collect(layers ...testLayer) {
	c.t.Helper()
	c.release(layers...)
	time.Sleep(testBackupInterval + untilCopied)
	c.forget(layers...)
}

func (c *testCluster) forget(layers ...testLayer) {
	c.t.Helper()
	for _, l := range layers {
		c.must(`forget_keys {store: %q keys: %q}`, primaryName, l.Key)
		check(c.t, c.primary.Delete(context.Background(), l.Key))
	}
}

func (c *testCluster) isLost(l testLayer) (lost bool) {
	c.view(func(v *meta.View) { blob, _ := v.StoredBlob(meta.Digest(l.packed())); lost = blob.GetLost() })
	return lost
}

func (c *testCluster) status() Status { return c.node.Status(context.Background()) }

// load returns the state that the replica restores at an index, starting from the newest possible snapshot.
func (c *testCluster) load(index uint64) *kv.Store {
	c.t.Helper()
	ctx := context.Background()
	stored, err := backup.List(ctx, c.replica.Archive(), c.system().GetClusterId())
	check(c.t, err)
	for _, s := range slices.Backward(stored) {
		if s.Complete && s.Index <= index {
			snapshot, err := backup.OpenStored(ctx, c.replica.Archive(), s.Place)
			check(c.t, err)
			store := openKV(c.t)
			_, err = backup.Load(ctx, snapshot, store, backup.Target{Index: index}, nil)
			check(c.t, errors.Join(err, snapshot.Close()))
			return store
		}
	}
	c.t.Fatalf("the replica has no snapshot for index %d", index)
	return nil
}

// checkRestorable checks that the replica alone has the state at an index and all its layers.
func (c *testCluster) checkRestorable(index uint64) {
	c.t.Helper()
	state, err := meta.Open(c.load(index))
	check(c.t, err)
	v := state.View()
	err = v.EachBlob(func(d meta.Digest, b *metav1.Blob) error {
		if !b.GetLost() && !c.replica.has(paced.Layer{Key: b.GetKey(), Digest: d.String(), Size: b.GetSize()}) {
			c.t.Errorf("the replica lacks a layer that its backup of index %d needs: %s", index, b.GetKey())
		}
		return nil
	})
	v.Close()
	check(c.t, errors.Join(err, state.Close()))
}

// checkClaim checks the moment that the status reports as complete, if there is one (REPLICA-1).
func (c *testCluster) checkClaim() Status {
	c.t.Helper()
	synctest.Wait()
	s := c.status()
	if s.Complete.Index > 0 {
		c.checkRestorable(s.Complete.Index)
	}
	return s
}

// expectComplete checks that the replica has all changes made so far, within the given time.
func (c *testCluster) expectComplete(within time.Duration) {
	c.t.Helper()
	index, _ := c.state.Applied()
	time.Sleep(within)
	if s := c.checkClaim(); s.Complete.Index < index || len(s.Problems) > 0 {
		c.t.Fatalf("status = %+v, want complete up to %d", s, index)
	}
}

func (c *testCluster) expectProblem(text string) {
	c.t.Helper()
	if s := c.status(); !strings.Contains(strings.Join(s.Problems, "\n"), text) {
		c.t.Errorf("status = %+v, want the problem %q", s, text)
	}
}

// expectCopies checks whether the replica has the layers.
func (c *testCluster) expectCopies(want bool, layers ...testLayer) {
	c.t.Helper()
	for _, l := range layers {
		if c.replica.has(l.Layer) != want {
			c.t.Fatalf("the replica has %s: %v, want %v", l.Key, !want, want)
		}
	}
}

// restore returns a paused cluster with the given ID, which is restored from the replica and uses the same stores.
func (c *testCluster) restore(id string, index uint64) *testCluster {
	c.t.Helper()
	store := c.load(index)
	check(c.t, meta.Restore(store, meta.Restoration{ClusterID: id, Epoch: "e" + id, Life: id, NodeID: "n1", Configuration: []byte{1}, WallTime: time.Now().UnixNano()}))
	restored := openCluster(c.t, store, c.primary, c.replica)
	restored.openTerm()
	return restored
}
