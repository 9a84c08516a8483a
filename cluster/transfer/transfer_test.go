package transfer_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
)

// pair is two registries in memory, in simulated time.
type pair struct {
	*testing.T
	from, to *remotetest.Registry
	config   transfer.Config
}

func withRegistries(t *testing.T, from, to remotetest.Options, test func(p *pair)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{T: t, from: remotetest.New(from), to: remotetest.New(to)}
		p.config = transfer.Config{Source: clientFor(t, p.from), Target: clientFor(t, p.to)}
		test(p)
	})
}

func withDefaultRegistries(t *testing.T, test func(p *pair)) {
	withRegistries(t, remotetest.Options{}, remotetest.Options{}, test)
}

func clientFor(t *testing.T, r *remotetest.Registry) transfer.Registry {
	return transfer.Remote(newClient(t, r))
}

func newClient(t *testing.T, r *remotetest.Registry) *remote.Client {
	c, err := remote.New(remote.Config{URL: remotetest.URL, Transport: r.Transport()})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

var appV1 = transfer.Image{From: "app", To: "app", Tag: "v1"}

func (p *pair) try(im transfer.Image) (transfer.Result, error) {
	return transfer.New(p.config).Copy(p.Context(), im)
}

// mustCopy copies app:v1 and expects success.
func (p *pair) mustCopy() transfer.Result {
	p.Helper()
	result, err := p.try(appV1)
	if err != nil || p.to.Tag("app", "v1").String() != result.Digest.String() {
		p.Fatalf("got %+v, %v, and the tag at %q", result, err, p.to.Tag("app", "v1"))
	}
	return result
}

// expectFailure copies app:v1 and expects an error and no tag.
func (p *pair) expectFailure(want error, words string) {
	p.Helper()
	if _, err := p.try(appV1); err == nil || want != nil && !errors.Is(err, want) || !strings.Contains(err.Error(), words) || p.to.Tag("app", "v1") != "" {
		p.Errorf("got %v and the tag at %q, want %v with %q", err, p.to.Tag("app", "v1"), want, words)
	}
}

func (p *pair) image(tag string, layers ...v1.Descriptor) v1.Descriptor {
	m := v1.Manifest{MediaType: v1.MediaTypeImageManifest, Config: p.from.AddBlob("app", []byte("{}")), Layers: layers}
	m.SchemaVersion = 2
	body, _ := json.Marshal(m)
	return p.from.AddManifest("app", tag, m.MediaType, body)
}

func layer(name string) []byte { return bytes.Repeat([]byte(name), 100_000) }

func cosignTag(d v1.Descriptor, suffix string) string { return remote.FallbackTag(d.Digest) + suffix }

func TestAttachmentsAreCopiedBeforeTheTag(t *testing.T) {
	for _, c := range [][2]bool{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprint("without the API ", c), func(t *testing.T) {
			withRegistries(t, remotetest.Options{NoReferrers: c[0]}, remotetest.Options{NoReferrers: c[1]}, func(p *pair) {
				child := p.from.AddImage("app", "", layer("a"))
				index := p.from.AddIndex("app", "v1", child.Descriptor)
				sbom := p.from.AddReferrer("app", child.Descriptor, "application/sbom", []byte("sbom"))
				seal := p.from.AddReferrer("app", sbom.Descriptor, "application/seal", []byte("seal"))
				tags := []string{cosignTag(index.Descriptor, ".sig"), cosignTag(child.Descriptor, ".att"), cosignTag(sbom.Descriptor, ".sbom")}
				for _, tag := range tags {
					p.from.AddImage("app", tag, []byte(tag))
				}
				result := p.mustCopy()
				for subject, want := range map[digest.Digest]digest.Digest{child.Digest: sbom.Digest, sbom.Digest: seal.Digest} {
					if got, err := clientFor(p.T, p.to).Referrers(p.Context(), "app", packed(subject)); err != nil || !slices.Equal(got, []meta.Digest{packed(want)}) {
						p.Errorf("referrers of %s: %v, %v", subject, got, err)
					}
				}
				for _, tag := range tags {
					if p.to.Tag("app", tag) != p.from.Tag("app", tag) {
						p.Errorf("%s is %q", tag, p.to.Tag("app", tag))
					}
				}
				writes := slices.DeleteFunc(p.to.Requests(), func(r string) bool { return !strings.HasPrefix(r, "PUT") })
				at := func(d digest.Digest) int { return slices.Index(writes, "PUT /v2/app/manifests/"+d.String()) }
				if writes[len(writes)-1] != "PUT /v2/app/manifests/v1" || at(index.Digest) < 0 || at(index.Digest) > at(sbom.Digest) || result.Manifests != 7 || result.Tags != 4 {
					p.Errorf("%+v, by\n%s", result, strings.Join(writes, "\n"))
				}

				if again := p.mustCopy(); again.Changed() || p.from.Count("GET", "/manifests/sha256:") != 7 {
					p.Errorf("a second copy: %+v, and %d manifests fetched in all", again, p.from.Count("GET", "/manifests/sha256:"))
				}
				late := p.from.AddReferrer("app", index.Descriptor, "application/seal", []byte("late"))
				if p.mustCopy(); !p.to.Has("app", late.Digest) {
					p.Error("a signature that came later did not travel")
				}
			})
		})
	}
}

func packed(d digest.Digest) meta.Digest {
	got, _ := meta.ParseDigest(d.String())
	return got
}

func TestSourceTagIsResolvedOnce(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		first := p.from.AddImage("app", "v1", layer("a"))
		p.from.Fail("GET", "/manifests/", 1, remotetest.Before(func() { p.from.AddImage("app", "v1", layer("b")) }))
		if got := p.mustCopy(); got.Digest != packed(first.Digest) || p.from.Count("", "/manifests/v1") != 1 || p.to.Count("PUT", "/manifests/") != 1 {
			p.Errorf("%+v, by %q", got, p.from.Requests())
		}
	})
}

func TestDifferentTagIsReplacedOnlyWithOverwrite(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		theirs, ours := p.from.AddImage("app", "v1", layer("a")), p.to.AddImage("app", "v1", layer("b"))
		if _, err := p.try(appV1); !errors.Is(err, transfer.ErrDiffers) || p.to.Tag("app", "v1") != ours.Digest || p.from.Count("GET", "/app/") > 0 {
			p.Errorf("got %v, after %q", err, p.from.Requests())
		}
		signature := cosignTag(theirs.Descriptor, ".sig")
		p.from.AddImage("app", signature, []byte("theirs"))
		kept := p.to.AddImage("app", signature, []byte("ours"))
		if got, err := p.try(transfer.Image{From: "app", To: "app", Tag: "v1", ToTag: "v2"}); err != nil || len(got.Notes) != 1 ||
			p.to.Tag("app", signature) != kept.Digest || p.to.Tag("app", "v2") != theirs.Digest {
			p.Errorf("with a signature that differs: %+v, %v", got, err)
		}
		got, err := p.try(transfer.Image{From: "app", To: "app", Tag: "v1", Overwrite: true})
		if err != nil || got.Was != packed(ours.Digest) || p.to.Tag("app", "v1") != theirs.Digest || p.to.Tag("app", signature) == kept.Digest {
			p.Errorf("with Overwrite: %+v, %v", got, err)
		}
	})
}

func TestFailedPreconditionIsDistinguishedFromLostResponse(t *testing.T) {
	for _, lost := range []bool{false, true} {
		withDefaultRegistries(t, func(p *pair) {
			p.from.AddImage("app", "v1", layer("a"))
			other := map[bool]string{false: "b", true: "a"}[lost]
			p.to.Fail("PUT", "/manifests/v1", 1, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				p.to.AddImage("app", "v1", layer(other))
				if r.Header.Get("If-None-Match") != "*" {
					p.Errorf("the write has no condition: %v", r.Header)
				}
				remotetest.Status(http.StatusPreconditionFailed)(w, r, next)
			})
			if _, err := p.try(appV1); lost != (err == nil) || !lost && !errors.Is(err, transfer.ErrDiffers) {
				p.Errorf("lost %v: got %v", lost, err)
			}
		})
	}
}

func TestSharedContentIsFetchedOnce(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		var shared remotetest.Image
		for i := range 3 {
			for _, tag := range []string{"v1", "v2"} {
				shared = p.from.AddImage(fmt.Sprint("app", i), tag, layer("a"))
			}
			p.from.AddImage(fmt.Sprint("app", i), "v3", layer("a"), layer(fmt.Sprint(i)))
		}
		p.from.Fail("GET", "/blobs/", 0, remotetest.Slow(time.Second))
		copier := transfer.New(p.config)
		var all sync.WaitGroup
		for i := range 9 {
			all.Go(func() {
				repo := fmt.Sprint("app", i%3)
				if _, err := copier.Copy(p.Context(), transfer.Image{From: repo, To: repo, Tag: fmt.Sprint("v", 1+i/3)}); err != nil {
					p.Error(err)
				}
			})
		}
		all.Wait()
		if l, m := p.from.Count("GET", shared.Layers[0].Digest.String()), p.from.Count("GET", "/manifests/"+shared.Digest.String()); l != 1 || m != 1 {
			p.Errorf("the layer was fetched %d times, the manifest %d times", l, m)
		}
	})
}

func TestParallelLayerCopiesAreLimited(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		release := make(chan struct{})
		p.from.Fail("GET", "/blobs/", 0, remotetest.Stall(release))
		p.config.Parallel = 2
		copier := transfer.New(p.config)
		var all sync.WaitGroup
		for _, tag := range []string{"a", "b", "c"} {
			p.from.AddImage("app", tag, layer(tag), layer(tag+"2"))
			all.Go(func() { copier.Copy(p.Context(), transfer.Image{From: "app", To: "app", Tag: tag}) })
		}
		synctest.Wait()
		during := p.from.Count("GET", "/blobs/")
		close(release)
		if all.Wait(); during != 2 || len(p.to.Tags("app")) != 3 {
			p.Errorf("%d layers travelled at once, and %q arrived", during, p.to.Tags("app"))
		}
	})
}

func TestInterruptedLayerDownloadResumes(t *testing.T) {
	for name, fault := range map[string]remotetest.Fault{"broken": remotetest.Half(), "stalled": remotetest.Stall(nil)} {
		withDefaultRegistries(t, func(p *pair) {
			d := p.from.AddImage("app", "v1", layer("abcd")).Layers[0].Digest.String()
			var ranges []string
			p.from.Fail("GET", d, 0, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				if ranges = append(ranges, r.Header.Get("Range")); len(ranges) < 3 {
					fault(w, r, next)
					return
				}
				next.ServeHTTP(w, r)
			})
			if p.mustCopy(); !slices.Equal(ranges, []string{"", "bytes=200000-", "bytes=300000-"}) {
				p.Errorf("%s: asked for %q", name, ranges)
			}
		})
	}
}

// uncheckedTarget is a Target that accepts any content.
type uncheckedTarget struct {
	transfer.Target
	whole *sync.Map
}

func (c uncheckedTarget) PutBlob(ctx context.Context, repo string, d meta.Digest, size int64, r io.Reader) error {
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	c.whole.Store(d, true)
	return c.Target.PutBlob(ctx, repo, d, size, bytes.NewReader(body))
}

// uncheckedSource is a Source that verifies nothing, like a file.
type uncheckedSource struct {
	transfer.Source
	of     meta.Digest
	change func([]byte) []byte
}

func (f uncheckedSource) OpenBlob(ctx context.Context, repo string, d meta.Digest, offset int64) (io.ReadCloser, error) {
	in, err := f.Source.OpenBlob(ctx, repo, d, offset)
	if err != nil || d != f.of {
		return in, err
	}
	defer in.Close()
	body, err := io.ReadAll(in)
	return io.NopCloser(bytes.NewReader(f.change(body))), err
}

func (f uncheckedSource) Manifest(ctx context.Context, repo string, d meta.Digest) (transfer.Manifest, error) {
	m, err := f.Source.Manifest(ctx, repo, d)
	if d == f.of {
		m.Body = f.change(m.Body)
	}
	return m, err
}

func TestCorruptContentIsNeverFullyUploaded(t *testing.T) {
	for words, change := range map[string]func([]byte) []byte{
		"the received content has digest": bytes.ToUpper,
		"more than the 100000":            func(b []byte) []byte { return append(b, ' ') },
		"got 50000 bytes":                 func(b []byte) []byte { return b[:len(b)/2] },
	} {
		withDefaultRegistries(t, func(p *pair) {
			im, source, whole := p.from.AddImage("app", "v1", layer("a")), p.config.Source, new(sync.Map)
			p.config.Source, p.config.Target = uncheckedSource{source, packed(im.Layers[0].Digest), change}, uncheckedTarget{p.config.Target, whole}
			p.expectFailure(remote.ErrCorrupt, words)
			if _, ok := whole.Load(packed(im.Layers[0].Digest)); ok {
				p.Errorf("%s: the target got all bytes", words)
			}
			p.config.Source = uncheckedSource{source, packed(im.Digest), change}
			p.expectFailure(remote.ErrCorrupt, "read manifest")
		})
	}
}

func TestCopyRetriesOutagesOnBothSides(t *testing.T) {
	for name, fault := range map[string]remotetest.Fault{
		"500": remotetest.Status(500), "HTML": remotetest.HTML(200), "down": remotetest.Down(), "429": remotetest.Limit(20 * time.Second),
	} {
		for _, step := range []string{"from  /manifests/v1", "from GET /manifests/", "from GET /referrers/", "from GET /blobs/", "to HEAD /blobs/", "to PUT /uploads/", "to PUT /manifests/"} {
			withDefaultRegistries(t, func(p *pair) {
				p.Log(name, step)
				p.from.AddImage("app", "v1", layer("a"))
				words := strings.Split(step, " ") // an empty method matches all
				undo := map[string]*remotetest.Registry{"from": p.from, "to": p.to}[words[0]].Fail(words[1], words[2], 0, fault)
				p.config.Patience = 10 * time.Second
				began := time.Now()
				if _, err := p.try(appV1); !transfer.Passing(err) || time.Since(began) > 30*time.Second {
					p.Errorf("got %v after %v", err, time.Since(began))
				}
				p.config.Patience = 2 * time.Minute
				time.AfterFunc(30*time.Second, undo)
				p.mustCopy()
			})
		}
	}
}

func TestFullTargetIsNotRetried(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		p.image("v1")
		p.to.Fail("PUT", "/uploads/", 0, remotetest.Full())
		p.config.Patience = time.Minute
		if p.expectFailure(remote.ErrNoRoom, "no space"); p.to.Count("PUT", "") != 1 {
			p.Errorf("asked %q", p.to.Requests())
		}
	})
}

func TestMissingSourceContentIsReported(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		p.expectFailure(transfer.ErrGone, "tag v1")
		kept, gone := p.from.AddImage("app", "", layer("a")), p.from.AddImage("app", "v1", layer("b"))
		p.from.Remove("app", gone.Layers[0].Digest.String())
		p.expectFailure(transfer.ErrIncomplete, gone.Layers[0].Digest.String())

		p.from.Remove("app", gone.Digest.String())
		p.from.AddIndex("app", "v1", gone.Descriptor, kept.Descriptor)
		p.expectFailure(transfer.ErrIncomplete, "lacks 1 of the 2 manifests")
		p.to.Fail("PUT", "/manifests/", 0, func(w http.ResponseWriter, r *http.Request, _ http.Handler) { // simulates a target that accepts sparse indexes
			if strings.HasSuffix(r.URL.Path, "/v1") {
				p.to.AddIndex("app", "v1", gone.Descriptor, kept.Descriptor)
			}
			w.WriteHeader(http.StatusCreated)
		})
		broken := p.from.AddReferrer("app", kept.Descriptor, "application/seal", []byte("seal"))
		p.from.Remove("app", broken.Layers[0].Digest.String())
		if got := p.mustCopy(); len(got.Notes) != 2 || !strings.Contains(got.Notes[0], gone.Digest.String()) || !strings.Contains(got.Notes[1], broken.Digest.String()) {
			p.Errorf("notes: %q", got.Notes)
		}
	})
}

func TestRejectedSignaturePreventsTagging(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		seal := p.from.AddReferrer("app", p.image("v1"), "application/seal", []byte("seal"))
		p.to.Fail("PUT", seal.Digest.String(), 0, remotetest.Status(http.StatusForbidden))
		p.expectFailure(remote.ErrDenied, "attachment "+seal.Digest.String())
	})
}

func TestALayerThatTheTargetHasLostIsSentAgain(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		d := p.from.AddImage("app", "v1", layer("a")).Layers[0].Digest
		p.mustCopy()
		p.to.Remove("app", d.String())
		if got := p.mustCopy(); got.Blobs != 1 || got.Manifests != 0 || !p.to.Has("app", d) {
			p.Errorf("%+v", got)
		}
	})
}

func TestNonDistributableLayersAreCopiedOnlyIfPresent(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		stored, external := p.from.AddBlob("app", layer("a")), v1.Descriptor{Digest: digest.FromString("b"), Size: 1, URLs: []string{remotetest.URL + "/foreign"}}
		stored.MediaType, external.MediaType = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", "application/vnd.oci.image.layer.nondistributable.v1.tar"
		p.image("v1", stored, external)
		p.config.Dry = true
		if _, err := p.try(appV1); err != nil {
			p.Error(err)
		}
		p.config.Dry = false
		if p.mustCopy(); !p.to.Has("app", stored.Digest) || p.from.Count("", "/foreign") > 0 {
			p.Errorf("asked %q", p.from.Requests())
		}
	})
}

func TestSchema1IsRejected(t *testing.T) {
	for _, mediaType := range []string{"application/vnd.docker.distribution.manifest.v1+prettyjws", "application/json"} {
		withDefaultRegistries(t, func(p *pair) {
			p.from.AddManifest("app", "v1", mediaType, []byte(`{"schemaVersion":1,"fsLayers":[]}`))
			p.expectFailure(nil, "schema 1")
		})
	}
}

func TestDepthAndCountAreBounded(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		d := p.image("")
		for range 256 {
			d = p.from.AddIndex("app", "deep", d, d).Descriptor
		}
		if _, err := p.try(transfer.Image{From: "app", To: "app", Tag: "deep"}); err != nil {
			p.Errorf("at the bound: %v", err)
		}
		p.from.AddIndex("app", "v1", d)
		p.expectFailure(transfer.ErrBounds, "nested")

		many := make([]v1.Descriptor, 2*meta.MaxReferences/3+1)
		for i := range many {
			many[i] = v1.Descriptor{MediaType: v1.MediaTypeImageManifest, Digest: digest.FromString(fmt.Sprint(i)), Size: 1}
		}
		for range 3 {
			many[0] = p.from.AddIndex("app", "v1", many...).Descriptor
		}
		p.expectFailure(transfer.ErrBounds, "more than 65536")
	})
}

func TestCyclicAttachmentsTerminate(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		a := p.from.AddImage("app", "v1", layer("a"))
		b := p.from.AddImage("app", cosignTag(a.Descriptor, ".sig"), layer("b"))
		p.from.AddIndex("app", cosignTag(b.Descriptor, ".sig"), a.Descriptor, b.Descriptor)
		p.from.AddImage("app", cosignTag(b.Descriptor, ".att"), layer("a"))
		if p.mustCopy(); !slices.Equal(p.to.Tags("app"), p.from.Tags("app")) {
			p.Errorf("got %q", p.to.Tags("app"))
		}
	})
}

func TestDryRunCountsMatchRealCopy(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		index := p.from.AddIndex("app", "v1", p.from.AddImage("app", "", layer("a")).Descriptor, p.from.AddImage("app", "", layer("a"), layer("b")).Descriptor)
		p.from.AddReferrer("app", index.Descriptor, "application/seal", []byte("seal"))
		p.config.Dry = true
		dry, err := p.try(appV1)
		if touched := p.to.Count("PUT", "") + p.to.Count("POST", "") + p.from.Count("", "/blobs/"); err != nil || touched > 0 {
			p.Errorf("%v, and %d requests that write or read a layer", err, touched)
		}
		p.config.Dry = false
		if written := p.mustCopy(); fmt.Sprint(written) != fmt.Sprint(dry) {
			p.Errorf("dry %+v, written %+v", dry, written)
		}
	})
}

func TestACopyEndsWithItsContext(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		p.from.AddImage("app", "v1", layer("a"))
		p.from.Fail("GET", "/blobs/", 0, remotetest.Stall(nil))
		p.config.Patience = time.Hour
		ctx, cancel := context.WithTimeout(p.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if _, err := transfer.New(p.config).Copy(ctx, appV1); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			p.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestDifferentlyCasedJSONFieldsAreIgnored(t *testing.T) {
	withDefaultRegistries(t, func(p *pair) {
		config := p.from.AddBlob("app", []byte("{}"))
		p.from.AddManifest("app", "v1", v1.MediaTypeImageManifest, fmt.Appendf(nil,
			`{"schemaVersion":2,"config":{"mediaType":"a/b","digest":%q,"size":2,"Size":-5},"layers":[]}`, config.Digest))
		p.mustCopy()
	})
	withDefaultRegistries(t, func(p *pair) {
		p.from.AddImage("app", "v1", layer("a"))
		p.config.Source = fixedManifestSource{p.config.Source, `{"schemaVersion":2,"SchemaVersion":1,"manifests":[]}`}
		p.expectFailure(remote.ErrCorrupt, "the received content has digest")
	})
}

// fixedManifestSource returns the same body for every digest, as a file in an OCI layout may.
type fixedManifestSource struct {
	transfer.Source
	body string
}

func (s fixedManifestSource) Manifest(context.Context, string, meta.Digest) (transfer.Manifest, error) {
	return transfer.Manifest{Body: []byte(s.body)}, nil
}
