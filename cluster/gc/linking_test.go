package gc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	ociForeign    = "application/vnd.oci.image.layer.nondistributable.v1.tar+zstd"
	dockerForeign = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"
)

// foreignImage returns an image with a config and non-distributable layers. pad lengthens its body.
func foreignImage(mediaType string, pad int, config []byte, layers ...[]byte) []byte {
	c := describe("application/vnd.oci.image.config.v1+json", config)
	m := manifestJSON{SchemaVersion: 2, MediaType: meta.MediaTypeImage, Config: &c}
	for _, l := range layers {
		m.Layers = append(m.Layers, describe(mediaType, l))
	}
	if pad > 0 {
		m.Annotations = map[string]string{"long": strings.Repeat("x", pad)}
	}
	return encode(m)
}

// has reports whether the repository serves the layer, byte for byte.
func (w *fixture) has(repository string, layer []byte) (exists bool) {
	w.t.Helper()
	w.view(func(v *meta.View) {
		b, err := v.Blob(repository, digestOf(layer))
		exists = err == nil && string(w.read(b.GetKey())) == string(layer)
	})
	return exists
}

// putUnlinked puts a manifest as a release before command version 4 did, without links to optional layers.
func (w *fixture) putUnlinked(repository string, body []byte, tags ...string) {
	w.t.Helper()
	w.older = true
	defer func() { w.older = false }()
	w.putManifest(repository, body, tags...)
}

// collectAll lets grace periods and deletion delays expire, with cycles in between.
func (w *fixture) collectAll(cfg Config) {
	w.t.Helper()
	for range 3 {
		time.Sleep(sceneDelay + sceneGrace)
		w.cycle(cfg)
	}
}

func TestOptionalLayerIsKeptWithItsManifest(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		w.useShortDelays()
		before, after, mounted, never := []byte("pushed before"), []byte("pushed after"), []byte("mounted"), []byte("never pushed")
		config := []byte("{}")
		for _, l := range [][]byte{config, before} {
			w.push("a/x", l)
		}
		body := foreignImage(ociForeign, 0, config, before, after, mounted, never)
		w.putManifest("a/x", body, "v1")
		w.push("a/x", after)
		w.push("b/y", mounted)
		w.propose(&metav1.Command{Kind: &metav1.Command_MountBlob{MountBlob: &metav1.MountBlob{Repository: "a/x", From: "b/y", Digest: digestOf(mounted).Bytes()}}})
		w.push("b/y", never) // a reference from a/x must not make the layer readable there
		w.collectAll(w.config())
		for _, l := range [][]byte{config, before, after, mounted} {
			if !w.has("a/x", l) {
				t.Errorf("%q went although a manifest names it", l)
			}
		}
		if w.has("a/x", never) || w.has("b/y", mounted) || w.has("b/y", never) {
			t.Error("a layer is readable where nobody pushed it, or where nothing names it")
		}
		w.wantNoDifferences(t)
		w.deleteImage("a/x", body)
		w.collectAll(w.config())
		expectKeys(t, w)
	})
}

// wantNoDifferences fails the test if Verify finds a difference.
func (w *fixture) wantNoDifferences(t *testing.T) {
	t.Helper()
	_, err := w.collector(w.config()).Verify(t.Context(), VerifyOptions{Folder: t.TempDir()}, func(d Difference) error {
		t.Errorf("verify: %+v", d)
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// legacyRegistry pushes small and large manifests without links to optional layers to several repositories, and lets the
// grace periods of their layers expire.
func legacyRegistry(t *testing.T, w *fixture) (layers map[string][]byte) {
	t.Helper()
	w.useShortDelays()
	w.store = mem.New(1 << 20) // a large part size keeps the number of parts low
	layers = map[string][]byte{}
	config := []byte("{}")
	for i := range 9 {
		repository, layer := fmt.Sprintf("a/r%d", i), fmt.Appendf(nil, "layer %d of another place", i)
		w.push(repository, config)
		w.push(repository, layer)
		w.putUnlinked(repository, foreignImage([]string{ociForeign, dockerForeign}[i%2], i%3*40_000, config, layer), "v1")
		w.putUnlinked(repository, foreignImage(ociForeign, 0, config, []byte("never pushed")))
		layers[repository] = layer
	}
	time.Sleep(2 * sceneGrace)
	w.wantNoDifferences(t)
	return layers
}

func (w *fixture) wantLayers(t *testing.T, layers map[string][]byte) {
	t.Helper()
	for repository, layer := range layers {
		if !w.has(repository, layer) {
			t.Errorf("%s lost %q", repository, layer)
		}
	}
	w.wantNoDifferences(t)
}

func TestLegacyManifestsAreLinkedBeforeCollection(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		layers := legacyRegistry(t, w)
		w.collectAll(w.config())
		w.wantLayers(t, layers)
		walk := w.collection().GetLinking()
		if walk.GetEnded() == nil || walk.GetVisited() != 10 || walk.GetLinked() != 18 {
			t.Errorf("the walk says %v, want 10 bodies and 18 manifests", walk)
		}
		if !strings.Contains(w.log.String(), "all manifests are linked") {
			t.Errorf("the log does not say so:\n%s", w.log)
		}
	})
}

// TestLinkingResumesAfterLeaderChange repeatedly crashes the collector after a few proposals. Each new collector must
// continue where the previous one stopped.
func TestLinkingResumesAfterLeaderChange(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		layers := legacyRegistry(t, w)
		for calls := 1; w.collection().GetLinking().GetEnded() == nil; calls++ {
			ctx, cancel := context.WithCancel(t.Context())
			left := calls % 7
			cfg := w.config()
			cfg.Ledger = crashingLedger{Ledger: cfg.Ledger, left: &left, cancel: cancel}
			w.request()
			_ = w.collector(cfg).runOnce(ctx) // the collector crashes
			cancel()
			if n := len(w.keys()); n < 2*len(layers) {
				t.Fatalf("only %d keys are left", n)
			}
			if calls == 1000 {
				t.Fatalf("the walk does not end: %v", w.collection())
			}
		}
		w.collectAll(w.config())
		w.wantLayers(t, layers)
	})
}

// crashingLedger stops its caller after a number of successful proposals.
type crashingLedger struct {
	meta.Ledger
	left   *int
	cancel context.CancelFunc
}

func (d crashingLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	r, err := d.Ledger.Propose(ctx, c)
	if *d.left--; *d.left <= 0 {
		d.cancel()
	}
	return r, err
}

// outage is a store whose manifest reads and ownership marker fail until the outage ends. The collector calls both
// concurrently with the test.
type outage struct {
	blobs.Store
	Mark
	reads, marks error
	over         atomic.Bool
}

func (o *outage) Open(ctx context.Context, key string, from, size int64) (io.ReadCloser, error) {
	if !o.over.Load() && o.reads != nil {
		return nil, o.reads
	}
	return o.Store.Open(ctx, key, from, size)
}

func (o *outage) Raise(ctx context.Context, sweptThrough uint64) error {
	if !o.over.Load() && o.marks != nil {
		return o.marks
	}
	return o.Mark.Raise(ctx, sweptThrough)
}

func TestUnreadableLargeManifestBlocksCollection(t *testing.T) {
	for name, c := range map[string]struct{ store, mark error }{
		"the store is down":           {store: blobs.ErrUnavailable},
		"another store, or none":      {store: blobs.ErrNotFound, mark: ErrNotOwner},
		"a proxy that answers itself": {store: errors.New("502")},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *fixture) {
				layers := legacyRegistry(t, w)
				cfg := w.config()
				o := &outage{Store: cfg.Store, Mark: cfg.Mark, reads: c.store, marks: c.mark}
				cfg.Store, cfg.Mark = o, o
				ctx, stop := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- w.collector(cfg).Run(ctx) }()
				w.request()
				time.Sleep(10 * sceneDelay)
				synctest.Wait()
				row := w.collection()
				if row.GetLinking().GetEnded() != nil || row.GetRunning() != nil || !strings.Contains(w.log.String(), "link manifests stored before command version 4") {
					t.Errorf("it did not wait: %v\n%s", row, w.log)
				}
				o.over.Store(true)
				time.Sleep(time.Minute)
				stop()
				if err := <-done; err != nil {
					t.Error(err)
				}
				w.collectAll(w.config())
				w.wantLayers(t, layers)
			})
		})
	}
}

// TestLostManifestDoesNotBlockLinking checks that linking skips a missing manifest if the ownership marker proves that
// the store is the right one.
func TestLostManifestDoesNotBlockLinking(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		layers := legacyRegistry(t, w)
		var lost []string
		for _, repository := range slices.Sorted(func(yield func(string) bool) {
			for r := range layers {
				if !yield(r) {
					return
				}
			}
		}) {
			w.view(func(v *meta.View) {
				rows, _, err := v.Manifests(repository, "", 10)
				if err != nil {
					t.Fatal(err)
				}
				for _, m := range rows {
					if m.GetLarge() && len(lost) == 0 {
						b, err := v.BlobLocation(m.Digest)
						if err != nil {
							t.Fatal(err)
						}
						lost = append(lost, b.GetKey())
						delete(layers, repository)
					}
				}
			})
		}
		if err := w.store.Delete(t.Context(), lost...); err != nil || len(lost) != 1 {
			t.Fatal(lost, err)
		}
		w.collectAll(w.config())
		for repository, layer := range layers {
			if !w.has(repository, layer) {
				t.Errorf("%s lost %q", repository, layer)
			}
		}
		if !strings.Contains(w.log.String(), "a manifest is missing from the store") {
			t.Errorf("the log does not say so:\n%s", w.log)
		}
	})
}
