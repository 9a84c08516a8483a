package verification

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/scrub"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/kv"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ledger is a single node without Raft. Unlike meta.Solo, it keeps its log.
type ledger struct {
	state *meta.State
	began time.Time
	mu    sync.Mutex // guards log
	log   []meta.LogEntry
}

func (l *ledger) View(_ context.Context, _ meta.Read, fn func(*meta.View) error) error {
	v := l.state.View()
	defer v.Close()
	return fn(v)
}

func (l *ledger) Propose(_ context.Context, c *metav1.Command) (*metav1.Result, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	data, err := proto.Marshal(&metav1.Entry{
		Format: 1, ClusterTime: int64(time.Since(l.began)), WallTime: time.Now().UnixNano(), Commands: []*metav1.Command{c},
	})
	if err != nil {
		return nil, err
	}
	l.log = append(l.log, meta.LogEntry{Index: uint64(len(l.log) + 1), Term: 1, Data: data})
	results, err := l.state.Apply(l.log[len(l.log)-1:])
	if err != nil {
		return nil, err
	}
	return results[0][0], meta.FromRefusal(results[0][0].GetRefusal())
}

func (l *ledger) State() (uint64, []byte) { return l.state.Hash() }

func (l *ledger) Entries(after uint64, _ int64) ([]meta.LogEntry, []byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, chain := l.state.Hash()
	return slices.Clone(l.log[after:]), chain, nil
}

// cost counts the requests to a store, and the bytes of layers that were read.
type cost struct{ layerGets, heads, backupGets, lists, layerBytes int64 }

// store is an in-memory store that counts the calls through itself and through countedArchive.
type store struct {
	*mem.Store
	archive *mem.Archive
	// unmounted makes Site.Open fail, and hung blocks listings.
	unmounted, hung atomic.Bool
	// archived holds the keys that have a size, but cannot be read.
	archived sync.Map
	mu       sync.Mutex // guards cost
	cost     cost
}

func newStore() *store { return &store{Store: mem.New(0), archive: mem.New(0).Archive()} }

func (s *store) count(counter *int64, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*counter += n
}

// spent returns the cost since the last call.
func (s *store) spent() (c cost) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, s.cost = s.cost, cost{}
	return c
}

func (s *store) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if _, archived := s.archived.Load(meta.ReplicaKey(key)); archived {
		return nil, errors.New("the object is archived")
	}
	s.count(&s.cost.layerGets, 1)
	s.count(&s.cost.layerBytes, length)
	return s.Store.Open(ctx, meta.ReplicaKey(key), offset, length)
}

func (s *store) Stat(ctx context.Context, key string) (int64, error) {
	s.count(&s.cost.heads, 1)
	return s.Store.Stat(ctx, meta.ReplicaKey(key))
}

type countedArchive struct {
	blobs.Archive
	store *store
}

func (a countedArchive) Get(ctx context.Context, name string) ([]byte, error) {
	a.store.count(&a.store.cost.backupGets, 1)
	return a.Archive.Get(ctx, name)
}

func (a countedArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	a.store.count(&a.store.cost.lists, 1)
	if a.store.hung.Load() {
		<-ctx.Done()
	}
	return a.Archive.List(ctx, prefix, after)
}

// slowArchive takes time for each write. Otherwise a backup that one check requests could reach the replica in the same simulated
// instant, before the next check has seen the damage there.
type slowArchive struct{ blobs.Archive }

func (a slowArchive) Put(ctx context.Context, name string, body []byte) error {
	time.Sleep(time.Millisecond)
	return a.Archive.Put(ctx, name, body)
}

// fixture is a registry with encrypted backups, whose backup, replica and scrub jobs are the real ones.
type fixture struct {
	t                    testing.TB
	ledger               *ledger
	primary, second, old *store
	cfg                  Config
	service              Service
	jobs                 health.Registry
	// stop ends the verification job.
	stop func()
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newKeys(t testing.TB) crypt.Keys {
	own, ownErr := age.GenerateX25519Identity()
	offline, err := age.GenerateX25519Identity()
	must(t, errors.Join(ownErr, err))
	keys, err := crypt.ForNode([]age.Identity{own}, []age.Recipient{offline.Recipient()})
	must(t, err)
	return keys
}

// run calls test in simulated time, when the registry has been verified.
func run(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, meta.NewestVersion)
		f.startReplica(f.startBackups())
		f.lead()
		f.await("disks bucket site")
		test(t, f)
	})
}

func newFixture(t testing.TB, version uint32) *fixture {
	rows, err := kv.OpenMemory()
	must(t, err)
	state, err := meta.Open(rows)
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(state.Close(), rows.Close())) })
	f := &fixture{t: t, ledger: &ledger{state: state, began: time.Now()}, primary: newStore(), second: newStore(), old: newStore()}
	f.propose(&metav1.Command{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: "c0", Epoch: "e0", Incarnation: 1, Version: version, Name: "test",
	}}})
	term := &metav1.OpenTerm{Term: 1, NodeId: "n1", Settings: meta.DefaultSettings()}
	f.propose(&metav1.Command{Kind: &metav1.Command_OpenTerm{OpenTerm: term}})
	f.cfg = Config{
		Ledger: f.ledger, Log: f.ledger, Scheduled: true, Interval: time.Hour, Layers: 256, Bytes: 1 << 20, BytesPerSecond: 1 << 30,
		MayScrub: true, Scratch: filepath.Join(t.TempDir(), "scratch"), Room: func() error { return nil }, Keys: newKeys(t),
		Logger: slog.New(slog.DiscardHandler),
	}
	return f
}

func (f *fixture) start(job func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var group sync.WaitGroup
	group.Go(func() {
		if err := job(ctx); err != nil {
			f.t.Error(err)
		}
	})
	stop = func() { cancel(); group.Wait() }
	f.t.Cleanup(stop)
	return stop
}

func succeed(context.Context) error { return nil }

func (f *fixture) site(s *store, through func(context.Context) uint64) *Site {
	return &Site{
		Location: "here", Archive: countedArchive{s.archive, s}, Owns: succeed,
		Lag: func(context.Context) (time.Duration, error) { return 0, nil },
		Source: func(name string) (blobs.Source, error) {
			if name == "old" && s == f.primary {
				return f.old, nil
			}
			return s, nil
		},
		Open: func(ctx context.Context) (uint64, error) {
			index := through(ctx)
			switch {
			case s.unmounted.Load():
				return 0, errors.New("not mounted")
			case index == 0:
				return 0, ErrPending
			}
			return index, nil
		},
	}
}

func (f *fixture) startBackups() *backup.Keeper {
	keeper, err := backup.New(backup.Config{
		Ledger: f.ledger, Log: f.ledger, Archive: f.cfg.Keys.Archive(slowArchive{f.primary.archive}), Owns: succeed,
		Logger: f.cfg.Logger, Metrics: metrics.New(),
	})
	must(f.t, err)
	f.start(keeper.Run)
	f.cfg.Primary = f.site(f.primary, func(context.Context) uint64 { return keeper.Archived().Head })
	return keeper
}

func (f *fixture) startReplica(keeper *backup.Keeper) {
	adapt := func(s *store) replica.Store {
		return replica.Store{Blobs: s.Store, Keys: s.Store, Objects: s.Store, Archive: s.archive}
	}
	allow := func(context.Context, string, string, int64) error { return nil }
	r := replica.New(replica.Config{
		Ledger: f.ledger, Primary: adapt(f.primary), Replica: adapt(f.second), PrimaryName: "main", Imported: f.cfg.Primary.Source,
		Admit: succeed, Owns: succeed, MayBeLost: allow, Archived: keeper.Archived, BackupKeys: f.cfg.Keys, KeepFor: 720 * time.Hour,
		Log: f.cfg.Logger,
	})
	f.start(r.Lead)
	f.start(scrub.New(scrub.Config{
		Ledger: f.ledger, Primary: f.primary, PrimaryName: "main", Imported: f.cfg.Primary.Source, Admit: succeed, Probe: allow,
		MayBeLost: allow, Log: f.cfg.Logger,
		Replica: &scrub.Replica{Blobs: f.second, Verify: true, Probe: succeed, Repair: r.Repair, PrimaryKeys: f.primary},
	}).Run)
	f.cfg.Replica = f.site(f.second, func(ctx context.Context) uint64 {
		marker, _, err := replica.ReadMarker(ctx, f.second.Store)
		if err != nil || marker.Complete.Index == 0 {
			return 0
		}
		return marker.Backups.Index
	})
}

// lead starts the job with the current configuration, as a new leader does.
func (f *fixture) lead() {
	if f.stop != nil {
		f.stop()
	}
	cfg := f.cfg
	f.stop = f.start(func(ctx context.Context) error {
		return f.jobs.Run(ctx, "verification", true, func(ctx context.Context) error { return f.service.Lead(ctx, cfg) })
	})
	synctest.Wait()
}

func (f *fixture) propose(c *metav1.Command) *metav1.Result {
	f.t.Helper()
	c.Envelope = &metav1.Envelope{NodeId: "n1"}
	r, err := f.ledger.Propose(f.t.Context(), c)
	must(f.t, err)
	return r
}

func (f *fixture) digest(content string) []byte {
	d, err := meta.ParseDigest(fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content))))
	must(f.t, err)
	return d.Bytes()
}

func (f *fixture) put(s *store, key, content string) {
	must(f.t, s.PutKey(f.t.Context(), meta.ReplicaKey(key), int64(len(content)), strings.NewReader(content)))
}

// push pushes an image whose only layer contains its tag, and returns the layer's key.
func (f *fixture) push(tag string) string {
	name := blobs.Name{Epoch: "e0", Upload: backup.NewID(), Attempt: backup.NewID()}
	open := &metav1.OpenUpload{Repository: "app", Id: name.Upload, Algorithm: uint32(meta.SHA256), Store: "main"}
	revision := f.propose(&metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: open}}).GetUpload().GetRevision()
	f.put(f.primary, name.Key(0), tag)
	f.propose(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: &metav1.CommitUpload{
		Id: name.Upload, Repository: "app", Revision: revision, Digest: f.digest(tag), Size: int64(len(tag)), Key: name.Key(0),
	}}})
	body := fmt.Sprintf(`{"of":%q}`, tag)
	f.propose(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
		Repository: "app", MediaType: meta.MediaTypeImage, Body: []byte(body), Digest: f.digest(body), Size: int64(len(body)),
		Blobs: [][]byte{f.digest(tag)}, Tags: []string{tag},
	}}})
	return name.Key(0)
}

// pushMany pushes the images v000, v001 and so on, and lets them reach the replica.
func (f *fixture) pushMany(n int) (keys []string) {
	for i := range n {
		keys = append(keys, f.push(fmt.Sprintf("v%03d", i)))
	}
	time.Sleep(time.Minute)
	return keys
}

// backups returns the names of the backup objects that contain part.
func (f *fixture) backups(s *store, part string) (names []string) {
	for o, err := range s.archive.List(f.t.Context(), "", "") {
		must(f.t, err)
		if strings.Contains(o.Key, part) {
			names = append(names, o.Key)
		}
	}
	return names
}

func survivable(p *adminv1.Protection) string {
	var kinds []string
	for _, l := range p.GetLosses() {
		if l.GetSurvivable() {
			kinds = append(kinds, l.GetKind())
		}
	}
	return strings.Join(kinds, " ")
}

// await advances the clock, by at most a minute, until exactly the given losses are survivable.
func (f *fixture) await(want string) (p *adminv1.Protection) {
	f.t.Helper()
	for range 120 {
		p = f.service.Status(f.t.Context())
		if survivable(p) == want {
			return p
		}
		time.Sleep(time.Second / 2)
	}
	f.t.Fatalf("want %q to be survivable: %v; %+v", want, p, f.jobs.Status(f.t.Context()))
	return nil
}

// verify requests a verification, and checks the number of problems that it finds.
func (f *fixture) verify(problems int) *adminv1.Protection {
	f.t.Helper()
	res, err := f.service.Verify(f.t.Context(), func() error { return nil })
	must(f.t, err)
	if len(res.GetProblems()) != problems {
		f.t.Fatalf("got %q, want %d problems", res.GetProblems(), problems)
	}
	return res.GetProtection()
}

func (f *fixture) expectJobProblems(want int) {
	f.t.Helper()
	if got := f.jobs.Status(f.t.Context())[0].Problems; len(got) != want {
		f.t.Errorf("the job has the problems %v, want %d", got, want)
	}
}
