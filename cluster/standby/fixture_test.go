package standby

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// testMaxAge is the standby's MaxAge. untilFollowed is enough for a change to reach the standby.
const testMaxAge, untilFollowed = 2 * time.Minute, 40 * time.Second

var discard = slog.New(slog.DiscardHandler)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// primarySite is a cluster without Raft, with the real state machine, backup job and replica job. It implements meta.Ledger and
// backup.Entries.
type primarySite struct {
	t                *testing.T
	state            *meta.State
	primary, replica *mem.Store
	began            time.Time
	stop             func()
	// blocked holds the keys whose copies fail.
	blocked sync.Map

	mu  sync.Mutex // guards log, and serializes proposals
	log []meta.LogEntry
}

// withSites runs a test in simulated time, with a standby that has caught up.
func withSites(t *testing.T, fn func(*testing.T, *primarySite, *Standby)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store, err := kv.OpenMemory()
		check(t, err)
		p := &primarySite{t: t, primary: mem.New(0), replica: mem.New(0), began: time.Now()}
		p.state, err = meta.Open(store)
		check(t, err)
		t.Cleanup(func() { check(t, p.state.Close()); check(t, store.Close()) })
		p.must(`init_cluster {cluster_id: "c0" epoch: "e0" incarnation: 1 version: %d name: "test"}`, meta.ReplicaVersion)
		p.do(&metav1.Command{Kind: &metav1.Command_OpenTerm{OpenTerm: &metav1.OpenTerm{Term: 1, NodeId: "n1", Settings: meta.DefaultSettings()}}})
		p.must(`link_manifests {done: true}`)
		p.lead()
		s := p.startStandby("s1")
		time.Sleep(2 * untilFollowed)
		if status := s.Status(); !status.Serving {
			t.Fatalf("the standby does not serve: %+v", status)
		}
		fn(t, p, s)
	})
}

// start runs jobs until the returned function is called or the test ends.
func start(t *testing.T, jobs ...func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, run := range jobs {
		running.Go(func() {
			if err := run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

func (p *primarySite) lead() {
	ok := func(context.Context) error { return nil }
	keeper, err := backup.New(backup.Config{Ledger: p, Archive: p.primary.Archive(), Log: p, Owns: ok, Keep: 1, Schedule: "@every 1m", Logger: discard, Metrics: noMetrics{}})
	check(p.t, err)
	copier := replica.New(replica.Config{
		Ledger: p, PrimaryName: "main", Admit: ok, Owns: ok, Archived: keeper.Archived, KeepFor: time.Hour, MaxDeletePercent: 25, Log: discard,
		SecretID: func() string { return "secret" }, Imported: func(string) (blobs.Source, error) { return Imported{p.primary}, nil },
		Primary: replica.Store{Blobs: p.primary, Keys: p.primary, Objects: p.primary, Archive: p.primary.Archive()},
		Replica: replica.Store{Blobs: p.replica, Keys: p, Objects: p.replica, Archive: p.replica.Archive()},
	})
	p.stop = start(p.t, keeper.Run, copier.Lead)
}

func (p *primarySite) standbyConfig(node string) Config {
	return Config{Layers: statOnly{p.replica, p.t}, Objects: p.replica, Archive: p.replica.Archive(), StoreName: "main", Prepare: func() error { return nil },
		SecretIDs: []string{"new", "secret"}, DataDir: p.t.TempDir(), Node: node, MaxAge: testMaxAge, Log: discard}
}

// statOnly fails the test if a layer is read, because the time of a failover must not depend on the bytes stored (STANDBY-4).
// Only an object that is longer than its layer may be read.
type statOnly struct {
	blobs.Source
	t *testing.T
}

func (s statOnly) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if size, _ := s.Stat(ctx, key); offset == 0 && length > 0 && size > length {
		return s.Source.Open(ctx, key, offset, length)
	}
	s.t.Errorf("the standby reads the layer %s", key)
	return nil, blobs.ErrUnsupported
}

func (p *primarySite) startStandby(node string) *Standby {
	s, err := Open(p.standbyConfig(node))
	check(p.t, err)
	start(p.t, func(ctx context.Context) error { s.Run(ctx); return s.Close() })
	return s
}

// PutKey writes a copy to the replica, unless the key is blocked.
func (p *primarySite) PutKey(ctx context.Context, key string, size int64, r io.Reader) error {
	if _, blocked := p.blocked.Load(key); blocked {
		return blobs.ErrUnavailable
	}
	return p.replica.PutKey(ctx, key, size, r)
}

type noMetrics struct{}

func (noMetrics) BackupVerified(time.Time)        {}
func (noMetrics) BackupLag(uint64, time.Duration) {}
func (noMetrics) BackupFailed(string)             {}
func (noMetrics) BackupIdle()                     {}

func (p *primarySite) View(_ context.Context, _ meta.Read, fn func(*meta.View) error) error {
	v := p.state.View()
	defer v.Close()
	return fn(v)
}

func (p *primarySite) Propose(_ context.Context, c *metav1.Command) (*metav1.Result, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.Envelope == nil {
		c.Envelope = &metav1.Envelope{NodeId: "n1"}
	}
	data, err := proto.Marshal(&metav1.Entry{Format: 1, ClusterTime: int64(time.Since(p.began)), WallTime: time.Now().UnixNano(), Commands: []*metav1.Command{c}})
	if err != nil {
		return nil, err
	}
	entry := meta.LogEntry{Index: uint64(len(p.log) + 1), Term: 1, Data: data}
	results, err := p.state.Apply([]meta.LogEntry{entry})
	if err != nil {
		return nil, err
	}
	p.log = append(p.log, entry)
	return results[0][0], meta.FromRefusal(results[0][0].GetRefusal())
}

func (p *primarySite) State() (uint64, []byte) { return p.state.Hash() }

func (p *primarySite) Entries(after uint64, _ int64) ([]meta.LogEntry, []byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, chain := p.state.Hash()
	return slices.Clone(p.log[after:]), chain, nil
}

func (p *primarySite) do(c *metav1.Command) uint64 {
	p.t.Helper()
	result, err := p.Propose(context.Background(), c)
	check(p.t, err)
	return result.GetIndex()
}

func (p *primarySite) must(format string, args ...any) uint64 {
	p.t.Helper()
	c := &metav1.Command{}
	check(p.t, prototext.Unmarshal(fmt.Appendf(nil, format, args...), c))
	return p.do(c)
}

// image is a manifest in the repository "a" with one layer.
type image struct {
	digest, layer meta.Digest
	key           string
	content       []byte
}

func digestOf(content []byte) meta.Digest {
	d, _ := meta.ParseDigest(digest.FromBytes(content).String())
	return d
}

// push pushes a new image. Unless arrives is true, its layer cannot be copied until its key is deleted from p.blocked.
func (p *primarySite) push(arrives bool, tags ...string) image {
	p.t.Helper()
	id := job.NewID()
	im := image{key: "e0/" + id + "/a", content: []byte(id), layer: digestOf([]byte(id))}
	if !arrives {
		p.blocked.Store(im.key, true)
	}
	im.writeTo(p.t, p.primary)
	revision := p.must(`open_upload {repository: "a" id: %q algorithm: 1 store: "main"}`, id)
	p.do(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: &metav1.CommitUpload{
		Id: id, Repository: "a", Revision: revision, Digest: im.layer.Bytes(), Size: int64(len(id)), Key: im.key,
	}}})
	im.digest = p.putManifest(&metav1.PutManifest{Blobs: [][]byte{im.layer.Bytes()}, Tags: tags})
	return im
}

// importInPlace imports a new image from the store "old", whose layers the primary store simulates.
func (p *primarySite) importInPlace() image {
	content, body := []byte(job.NewID()), []byte(job.NewID())
	im := image{digest: digestOf(body), layer: digestOf(content), key: meta.ImportedKey(digestOf(content)), content: content}
	im.writeTo(p.t, p.primary)
	hex := digest.FromBytes(content).Encoded()
	p.must(`adopt_store {name: "old"}`)
	p.do(&metav1.Command{Kind: &metav1.Command_AdoptContent{AdoptContent: &metav1.AdoptContent{Store: "old", Repository: "a", Manifests: []*metav1.AdoptManifest{{
		Digest: im.digest.Bytes(), Body: body, Facts: &metav1.Manifest{MediaType: "application/x", Size: int64(len(body)), Blobs: [][]byte{im.layer.Bytes()}},
		Blobs: []*metav1.AdoptBlob{{Digest: im.layer.Bytes(), Key: blobs.OldFolder + "blobs/sha256/" + hex[:2] + "/" + hex + "/data", Size: int64(len(content))}},
	}}}}})
	return im
}

func (im image) writeTo(t *testing.T, store *mem.Store) {
	check(t, store.PutKey(context.Background(), im.key, int64(len(im.content)), bytes.NewReader(im.content)))
}

func (p *primarySite) putManifest(m *metav1.PutManifest) meta.Digest {
	p.t.Helper()
	m.Repository, m.MediaType, m.Body = "a", "application/x", []byte(job.NewID())
	m.Digest, m.Size = digestOf(m.Body).Bytes(), int64(len(m.Body))
	p.do(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: m}})
	return meta.Digest(m.Digest)
}
