package scrub

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	digest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// store is an in-memory store that counts reads and can fail. It maps the keys of imported layers to keys that package mem accepts.
type store struct {
	*mem.Store
	reads atomic.Int64
	down  atomic.Bool
	// unreadable holds the keys whose reads fail until they are written again. A value may be the error.
	unreadable sync.Map
}

func (s *store) probe(context.Context) error {
	if s.down.Load() {
		return blobs.ErrUnavailable
	}
	return nil
}

func (s *store) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if value, found := s.unreadable.Load(key); found && !s.down.Load() {
		if err, ok := value.(error); ok {
			return nil, err
		}
		return nil, errors.New("input/output error")
	}
	s.reads.Add(1)
	if err := s.probe(ctx); err != nil {
		return nil, err
	}
	return s.Store.Open(ctx, meta.ReplicaKey(key), offset, length)
}

func (s *store) PutKey(ctx context.Context, key string, size int64, r io.Reader) error {
	err := s.Store.PutKey(ctx, meta.ReplicaKey(key), size, r)
	if err == nil {
		s.unreadable.Delete(key)
	}
	return err
}

// fixture is a registry without Raft, on the clock of a synctest bubble. Like an upgraded cluster, it has the scrub off.
type fixture struct {
	t                    *testing.T
	solo                 *meta.Solo
	primary, second, old *store
	cfg                  Config
	// batchBytes, if set, replaces the job's.
	batchBytes int64
	// wrong makes the primary store the wrong one, which only a probe notices. unmounted does the same for the replica.
	wrong, unmounted atomic.Bool
}

func run(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		solo := metatest.NewSolo(t, metatest.Now)
		f := &fixture{t: t, solo: solo, primary: &store{Store: mem.New(0)}, second: &store{Store: mem.New(0)}, old: &store{Store: mem.New(0)}}
		probe := func(ctx context.Context, _, _ string, _ int64) error {
			if f.wrong.Load() {
				return errors.New("no ownership marker")
			}
			return f.primary.probe(ctx)
		}
		f.cfg = Config{
			Ledger: solo, Schedule: Schedule{Interval: meta.ScrubSlices * time.Minute}, Primary: f.primary, PrimaryName: "main",
			Imported: func(string) (blobs.Source, error) { return f.old, nil }, Admit: func(context.Context) error { return nil },
			Probe: probe, MayBeLost: probe, Log: slog.New(slog.DiscardHandler),
		}
		test(t, f)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// addReplica adds a replica that has been filled. Later layers must be copied with replicate.
func (f *fixture) addReplica() {
	id := job.NewID()
	f.propose(&metav1.Command{Kind: &metav1.Command_SetReplica{SetReplica: &metav1.SetReplica{Id: id}}})
	f.propose(&metav1.Command{Kind: &metav1.Command_NoteReplica{NoteReplica: &metav1.NoteReplica{Id: id, Compared: true}}})
	r := replica.New(replica.Config{
		Ledger: f.solo, Primary: replica.Store{Blobs: f.primary, Keys: f.primary}, Replica: replica.Store{Blobs: f.second}, PrimaryName: "main",
		Owns: func(ctx context.Context) error { return f.cfg.Probe(ctx, "", "", 0) }, Log: f.cfg.Log,
	})
	f.cfg.Replica = &Replica{Blobs: f.second, Verify: true, Repair: r.Repair, PrimaryKeys: f.primary, Probe: func(ctx context.Context) error {
		if f.unmounted.Load() {
			return errors.New("not mounted")
		}
		return f.second.probe(ctx)
	}}
}

// queuedCopies returns the copies that the replica's job would make.
func (f *fixture) queuedCopies() (copies []*metav1.ReplicaCopy) {
	f.view(func(v *meta.View) (err error) {
		copies, _, err = v.ReplicaCopies(nil, 1000)
		return err
	})
	return copies
}

// replicate copies the layers to the replica, and empties its queue.
func (f *fixture) replicate(layers ...layer) {
	for _, l := range layers {
		f.put(f.second, meta.ReplicaKey(l.key), l.content)
	}
	note := &metav1.NoteReplica{Copied: f.queuedCopies()}
	f.view(func(v *meta.View) error {
		row, err := v.Replica()
		note.Id = row.GetId()
		return err
	})
	f.propose(&metav1.Command{Kind: &metav1.Command_NoteReplica{NoteReplica: note}})
}

// lead runs a new job, as a new leader does. It returns a function that ends the job.
func (f *fixture) lead() (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var group sync.WaitGroup
	j := New(f.cfg)
	j.batchBytes = cmp.Or(f.batchBytes, j.batchBytes)
	group.Go(func() { _ = j.Run(ctx) })
	stop = func() { cancel(); group.Wait() }
	f.t.Cleanup(stop)
	return stop
}

func (f *fixture) propose(c *metav1.Command) *metav1.Result {
	f.t.Helper()
	r, err := f.solo.Propose(f.t.Context(), c)
	must(f.t, err)
	return r
}

func (f *fixture) view(fn func(*meta.View) error) {
	f.t.Helper()
	must(f.t, f.solo.View(f.t.Context(), meta.Read{}, fn))
}

func (f *fixture) status() (s *adminv1.ScrubStatus) {
	f.view(func(v *meta.View) (err error) {
		s, err = f.cfg.Schedule.Status(v, "")
		return err
	})
	return s
}

func (f *fixture) request(c *metav1.RequestScrub) uint64 {
	return f.propose(&metav1.Command{Kind: &metav1.Command_RequestScrub{RequestScrub: c}}).GetIndex()
}

// await advances the clock until the status meets the condition.
func (f *fixture) await(description string, condition func(*adminv1.ScrubStatus) bool) *adminv1.ScrubStatus {
	f.t.Helper()
	for range 600 {
		if s := f.status(); condition(s) {
			return s
		}
		time.Sleep(time.Second)
	}
	f.t.Fatalf("waiting for %s: %v", description, f.status())
	return nil
}

func (f *fixture) awaitPass(index uint64) *adminv1.ScrubStatus {
	f.t.Helper()
	return f.await("the pass", func(s *adminv1.ScrubStatus) bool { return s.GetLast().GetIndex() >= index })
}

// scrub runs a requested pass.
func (f *fixture) scrub() *adminv1.ScrubStatus {
	f.t.Helper()
	return f.awaitPass(f.request(&metav1.RequestScrub{}))
}

type layer struct {
	digest       meta.Digest
	key, content string
}

func (f *fixture) digestOf(algorithm digest.Algorithm, content string) meta.Digest {
	d, err := meta.ParseDigest(algorithm.FromString(content).String())
	must(f.t, err)
	return d
}

func (f *fixture) put(s *store, key, content string) {
	must(f.t, s.PutKey(f.t.Context(), key, int64(len(content)), strings.NewReader(content)))
}

// corrupt changes a layer's bytes, but not its size.
func (f *fixture) corrupt(s *store, l layer) { f.put(s, l.key, strings.ToUpper(l.content)) }

func (f *fixture) remove(s *store, l layer) { must(f.t, s.Delete(f.t.Context(), l.key)) }

func (f *fixture) push(content string) layer { return f.pushAs(digest.SHA256, content) }

func (f *fixture) pushAs(algorithm digest.Algorithm, content string) layer {
	name := blobs.Name{Epoch: "solo", Upload: job.NewID(), Attempt: job.NewID()}
	l := layer{f.digestOf(algorithm, content), name.Key(0), content}
	open := &metav1.OpenUpload{Repository: "app", Id: name.Upload, Algorithm: uint32(l.digest.Algorithm()), Store: "main"}
	revision := f.propose(&metav1.Command{Kind: &metav1.Command_OpenUpload{OpenUpload: open}}).GetUpload().GetRevision()
	f.put(f.primary, l.key, content)
	f.propose(&metav1.Command{Kind: &metav1.Command_CommitUpload{CommitUpload: &metav1.CommitUpload{
		Id: name.Upload, Repository: "app", Revision: revision, Digest: l.digest.Bytes(), Size: int64(len(content)), Key: l.key,
	}}})
	return l
}

// pushMany pushes n layers of 100 bytes.
func (f *fixture) pushMany(n int) {
	for i := range n {
		f.push(fmt.Sprintf("%0100d", i))
	}
}

// putManifest commits an image or an index, and returns its digest.
func (f *fixture) putManifest(c *metav1.PutManifest) meta.Digest {
	c.Repository, c.MediaType, c.Body = "app", meta.MediaTypeImage, fmt.Appendf(nil, `{"of":"%x %x %s"}`, c.Blobs, c.Children, c.Tags)
	if len(c.Children) > 0 {
		c.MediaType = meta.MediaTypeIndex
	}
	d := f.digestOf(digest.SHA256, string(c.Body))
	c.Digest, c.Size = d.Bytes(), int64(len(c.Body))
	f.propose(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: c}})
	return d
}

// importLayer imports an image with one layer in place.
func (f *fixture) importLayer(content string) layer {
	hex := digest.FromString(content).Encoded()
	l := layer{f.digestOf(digest.SHA256, content), blobs.OldFolder + "blobs/sha256/" + hex[:2] + "/" + hex + "/data", content}
	f.put(f.old, l.key, content)
	body := `{"of":"` + hex + `"}`
	f.propose(&metav1.Command{Kind: &metav1.Command_AdoptStore{AdoptStore: &metav1.AdoptStore{Name: "old", Places: []string{"there"}}}})
	f.propose(&metav1.Command{Kind: &metav1.Command_AdoptContent{AdoptContent: &metav1.AdoptContent{Store: "old", Repository: "app", Manifests: []*metav1.AdoptManifest{{
		Digest: f.digestOf(digest.SHA256, body).Bytes(), Body: []byte(body),
		Facts: &metav1.Manifest{MediaType: meta.MediaTypeImage, Size: int64(len(body)), Blobs: [][]byte{l.digest.Bytes()}},
		Blobs: []*metav1.AdoptBlob{{Digest: l.digest.Bytes(), Key: l.key, Size: int64(len(content))}},
	}}}}})
	return l
}

func (f *fixture) blob(l layer) (blob *metav1.Blob) {
	f.view(func(v *meta.View) (err error) {
		blob, err = v.StoredBlob(l.digest)
		return err
	})
	return blob
}

// expectIntact checks that the layers are not lost, and have the right bytes in the primary store.
func (f *fixture) expectIntact(layers ...layer) {
	f.t.Helper()
	for _, l := range layers {
		var got bytes.Buffer
		blob := f.blob(l)
		in, err := f.primary.Open(f.t.Context(), blob.GetKey(), 0, blob.GetSize())
		if err == nil {
			_, err = got.ReadFrom(in)
		}
		if blob.GetLost() || err != nil || got.String() != l.content {
			f.t.Errorf("layer %q: %v has %q, %v", l.content, blob, got.String(), err)
		}
	}
}

// expectDamage checks the reported faults by layer, and that these layers are lost unless the fault is "error".
func (f *fixture) expectDamage(s *adminv1.ScrubStatus, want map[layer]string) {
	f.t.Helper()
	got := map[string]string{}
	for _, l := range s.GetDamaged() {
		got[l.GetDigest()] = l.GetFault()
	}
	if s.GetDamagedLayers() != int64(len(want)) {
		f.t.Errorf("want %d damaged layers, got %v", len(want), s)
	}
	for l, fault := range want {
		if lost := f.blob(l).GetLost(); got[l.digest.String()] != fault || lost == (fault == "error") {
			f.t.Errorf("layer %q: got %q, lost %v; want %q", l.content, got[l.digest.String()], lost, fault)
		}
	}
}

func (f *fixture) index() (index uint64) {
	f.view(func(v *meta.View) error { index = v.Index(); return nil })
	return index
}
