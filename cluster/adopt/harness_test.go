package adopt

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const app = "team/app"

// fixture is a directory in distribution's layout, and a state machine that imports it as the store "old". The end-to-end
// tests use a real distribution registry.
type fixture struct {
	*Adopter
	t    *testing.T
	dir  string
	solo *meta.Solo
	// date is the timestamp of the next file; each manifest advances it by an hour. ahead is added to the cluster's
	// clock.
	date  time.Time
	ahead atomic.Int64
	by    *metav1.Envelope
	// beforeRead and beforePropose inject errors, and hidden omits keys from listings. All may be nil.
	beforeRead    func(verb, key string) error
	beforePropose func(*metav1.Command) error
	hidden        func(key string) bool

	mu    sync.Mutex // guards reads
	reads []string
}

func newFixture(t *testing.T) *fixture {
	s := &fixture{t: t, dir: t.TempDir(), date: time.Now().AddDate(-2, 0, 0).Truncate(time.Second), by: &metav1.Envelope{}}
	s.solo = metatest.NewSolo(t, func() int64 { return time.Now().UnixNano() + s.ahead.Load() })
	s.Adopter = &Adopter{Ledger: interceptedLedger{s.solo, s}, Stores: stores{s}}
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type interceptedLedger struct {
	meta.Ledger
	s *fixture
}

func (w interceptedLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if w.s.beforePropose != nil {
		if err := w.s.beforePropose(c); err != nil {
			return nil, err
		}
	}
	return w.Ledger.Propose(ctx, c)
}

type stores struct{ s *fixture }

func (o stores) Source(string) (blobs.Source, error) { return source{fs.OpenOld(o.s.dir), o.s}, nil }

func (o stores) Glance(ctx context.Context, _ string, n int) ([]string, error) {
	return fs.OpenOld(o.s.dir).Glance(ctx, n)
}

func (o stores) Adopt(ctx context.Context, by *metav1.Envelope, name string) error {
	_, err := o.s.solo.Propose(ctx, &metav1.Command{Envelope: by, Kind: &metav1.Command_AdoptStore{AdoptStore: &metav1.AdoptStore{Name: name}}})
	return err
}

type source struct {
	blobs.Source
	s *fixture
}

func (o source) note(verb, key string) error {
	o.s.mu.Lock()
	defer o.s.mu.Unlock()
	if verb != "list" {
		o.s.reads = append(o.s.reads, verb+" "+key)
	}
	if o.s.beforeRead == nil {
		return nil
	}
	return o.s.beforeRead(verb, key)
}

func (o source) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	if err := o.note("open", key); err != nil {
		return nil, err
	}
	return o.Source.Open(ctx, key, offset, length)
}

func (o source) Stat(ctx context.Context, key string) (int64, error) {
	if err := o.note("stat", key); err != nil {
		return 0, err
	}
	return o.Source.Stat(ctx, key)
}

func (o source) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		for object, err := range o.Source.List(ctx, prefix, after) {
			if err == nil {
				err = o.note("list", object.Key)
			}
			if (o.s.hidden == nil || !o.s.hidden(object.Key)) && !yield(object, err) {
				return
			}
		}
	}
}

func (s *fixture) write(key, content string) {
	s.t.Helper()
	path := filepath.Join(s.dir, key)
	must(s.t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(s.t, os.WriteFile(path, []byte(content), 0o644))
	must(s.t, os.Chtimes(path, s.date, s.date))
}

func (s *fixture) remove(key string) { must(s.t, os.RemoveAll(filepath.Join(s.dir, key))) }

func digestOfText(content string) meta.Digest {
	d, _ := meta.ParseDigest(digest.FromString(content).String())
	return d
}

type doc = map[string]any

func describe(mediaType, content string) doc {
	return doc{"mediaType": mediaType, "digest": digest.FromString(content), "size": len(content)}
}

func encode(m doc) string {
	body, _ := json.Marshal(m)
	return string(body)
}

func (s *fixture) blob(repository, content string) doc {
	d := digestOfText(content)
	s.write(dataKey(d), content)
	s.write(linkKey(repository, inLayers, d), d.String())
	return describe("application/vnd.oci.image.layer.v1.tar", content)
}

// put writes a manifest to the old store and returns its body.
func (s *fixture) put(repository, tag, body string) string {
	d := digestOfText(body)
	s.date = s.date.Add(time.Hour)
	s.write(dataKey(d), body)
	s.write(linkKey(repository, inRevisions, d), d.String())
	if tag != "" {
		s.write(linkKey(repository, inManifests+"/tags/"+tag+"/index", d), d.String())
		s.write(tagKey(repository, tag), d.String())
	}
	return body
}

// image writes an image with a shared config and one layer.
func (s *fixture) image(repository, tag, layer string, more ...doc) string {
	m := doc{"schemaVersion": 2, "mediaType": meta.MediaTypeImage, "config": s.blob(repository, "{}"), "layers": []doc{s.blob(repository, layer)}}
	for _, fields := range more {
		maps.Copy(m, fields)
	}
	return s.put(repository, tag, encode(m))
}

func (s *fixture) index(repository, tag string, children ...string) string {
	var list []doc
	for _, child := range children {
		list = append(list, describe(meta.MediaTypeImage, child))
	}
	return s.put(repository, tag, encode(doc{"schemaVersion": 2, "manifests": list}))
}

func (s *fixture) untag(repository, tag string) {
	s.remove(repositories + repository + "/_manifests/tags/" + tag)
}

// try runs a pass with a request in protobuf text format.
func (s *fixture) try(request string) (*adminv1.AdoptResponse, error) {
	req, all := &adminv1.AdoptRequest{}, &adminv1.AdoptResponse{}
	must(s.t, prototext.Unmarshal([]byte(`store: "old" `+request), req))
	s.reads = nil
	return all, s.Adopt(s.t.Context(), req, s.by, func(m *adminv1.AdoptResponse) error {
		all.Counts = nil
		proto.Merge(all, m)
		_, err := proto.Marshal(m)
		return err
	})
}

// pass runs a pass and checks its counts, except keys, repositories and bytes, and its notes. Each expected note has the
// form "kind name|part of the reason".
func (s *fixture) pass(request, counts string, notes ...string) *adminv1.AdoptResponse {
	s.t.Helper()
	res, err := s.try(request)
	must(s.t, err)
	got, want := proto.CloneOf(res.GetCounts()), &adminv1.AdoptCounts{}
	must(s.t, prototext.Unmarshal([]byte(counts), want))
	if got.Keys, got.Repositories, got.Bytes = 0, 0, 0; !proto.Equal(got, want) {
		s.t.Errorf("counts: got %v, expected %v", got, want)
	}
	left := slices.Clone(res.GetNotes())
	for _, note := range notes {
		name, reason, _ := strings.Cut(note, "|")
		i := slices.IndexFunc(left, func(n *adminv1.AdoptNote) bool {
			return strings.TrimSpace(n.GetKind()+" "+n.GetRepository()+" "+n.GetReference()) == name && strings.Contains(n.GetReason(), reason)
		})
		if i < 0 {
			s.t.Errorf("no note %q among %v", note, res.GetNotes())
			continue
		}
		left = slices.Delete(left, i, i+1)
	}
	if len(left) > 0 {
		s.t.Errorf("further notes: %v", left)
	}
	return res
}

func manifestNote(kind, body, reason string) string {
	return fmt.Sprintf("%s %s %s|%s", kind, app, digestOfText(body), reason)
}

func (s *fixture) view(fn func(v *meta.View)) {
	s.t.Helper()
	must(s.t, s.solo.View(s.t.Context(), meta.Read{}, func(v *meta.View) error {
		fn(v)
		return nil
	}))
}

func (s *fixture) do(format string, args ...any) *metav1.Result {
	s.t.Helper()
	c := &metav1.Command{}
	must(s.t, prototext.Unmarshal(fmt.Appendf(nil, format, args...), c))
	result, err := s.solo.Propose(s.t.Context(), c)
	must(s.t, err)
	return result
}

// push pushes a tagged manifest without references directly to Pontoon.
func (s *fixture) push(repository, tag, body string) string {
	s.t.Helper()
	s.do(`put_manifest {repository: %q tags: %q body: %q size: %d digest: %+q media_type: %q}`,
		repository, tag, body, len(body), digestOfText(body).Bytes(), meta.MediaTypeImage)
	return body
}

// expectTags checks that the repository has exactly these tags, which want maps to their manifest bodies.
func (s *fixture) expectTags(repository string, want map[string]string) {
	s.t.Helper()
	s.view(func(v *meta.View) {
		tags, _, err := v.Tags(repository, "", 1000)
		must(s.t, err)
		for _, tag := range tags {
			if body, ok := want[tag.Name]; !ok || meta.Digest(tag.GetDigest()) != digestOfText(body) {
				s.t.Errorf("%s:%s is %s, expected %q", repository, tag.Name, meta.Digest(tag.GetDigest()), body)
			}
		}
		if len(tags) != len(want) {
			s.t.Errorf("%s has %d tags, expected %q", repository, len(tags), slices.Sorted(maps.Keys(want)))
		}
	})
}

func (s *fixture) manifest(body string) (row *metav1.Manifest) {
	s.view(func(v *meta.View) { row, _ = v.Manifest(app, digestOfText(body)) })
	return row
}

func (s *fixture) layer(repository, content string) (row *metav1.Blob) {
	s.view(func(v *meta.View) { row, _ = v.Blob(repository, digestOfText(content)) })
	return row
}

func (s *fixture) logIndex() (index uint64) {
	s.view(func(v *meta.View) { index = v.Index() })
	return index
}
