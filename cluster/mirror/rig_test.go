package mirror_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/mirror"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// plainRegistry configures a remote without quirks.
var plainRegistry remotetest.Options

// mirrorRig is a single-node registry with a running Mirrors, in simulated time. It opens no sockets. The replication commands and
// their output are tested in cmd/internal/cli.
type mirrorRig struct {
	*meta.Solo
	t     *testing.T
	store *mem.Store
	v2    *oci.Handler
	m     *mirror.Mirrors
	stop  func()
	// as is the user who creates, updates and controls rules.
	as string
	// remote is the registry behind the remotes far and team/far, unless setRemote replaces it. builder creates images.
	remote, builder *remotetest.Registry
	// registry is a client of this registry, and client is a client of the remote.
	registry, client *remote.Client
}

// rootAccess authenticates every request as the user root.
type rootAccess struct{}

func (rootAccess) Authorize(*http.Request, ...policy.Access) (policy.Identity, error) {
	return policy.Identity{Name: "root", Subject: "user:root", Method: "htpasswd"}, nil
}

func (rootAccess) Allows(policy.Identity, policy.Access) bool { return true }

func withMirrorRig(t *testing.T, o remotetest.Options, test func(*mirrorRig)) {
	synctest.Test(t, func(t *testing.T) { test(newMirrorRig(t, o, 0)) })
}

func newMirrorRig(t *testing.T, o remotetest.Options, skew time.Duration) *mirrorRig {
	time.Sleep(time.Second / 7) // mirrors poll at full seconds, so they never run between two steps of a test
	w := &mirrorRig{t: t, as: "root", stop: func() {}, remote: remotetest.New(o), builder: remotetest.New(remotetest.Options{})}
	w.Solo = metatest.NewSolo(t, func() int64 { return time.Now().Add(skew).UnixNano() })
	w.openRegistry(0)
	t.Cleanup(func() { w.stop() })
	w.do(`apply_policy {sections: "rules" end_initial: true policy {
		rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
		rules {name: "ann" who: "user:ann" role: "admin" repositories: "team/**"}}}`)
	w.do(`put_remote {remote {name: "far" url: %q shared: true}}`, remotetest.URL)
	w.do(`put_remote {remote {name: "team/far" url: %q}}`, remotetest.URL)
	w.setRemote(w.remote)
	return w
}

// openRegistry creates the store and the distribution API. Uploads save their progress every saveBytes bytes; 0 is the default.
func (rig *mirrorRig) openRegistry(saveBytes int64) {
	var err error
	rig.store = mem.New(saveBytes)
	rig.v2, err = oci.New(oci.Config{Ledger: rig, Store: rig.store, StoreName: "main", Access: rootAccess{}, Delete: true, SaveBytes: saveBytes})
	rig.must(err)
	rig.registry = rig.clientOf(rig.v2)
}

func (rig *mirrorRig) clientOf(h http.Handler) *remote.Client {
	c, err := remote.New(remote.Config{URL: remotetest.URL, Transport: remotetest.Transport(h)})
	rig.must(err)
	return c
}

// setRemote makes h the registry behind the remotes.
func (rig *mirrorRig) setRemote(h http.Handler) {
	rig.stop()
	rig.client = rig.clientOf(h)
	rig.restartLeader()
}

// restartLeader stops the leader job and starts a new one without any in-memory state.
func (rig *mirrorRig) restartLeader() {
	rig.stop()
	rig.m = mirror.New(mirror.Config{
		Ledger: rig, Log: slog.New(slog.DiscardHandler), HasUser: func(string) bool { return true },
		Remote: func(context.Context, string) (*remote.Client, error) { return rig.client, nil },
		Into: func(repository string, by *metav1.Envelope) mirror.Pusher {
			return rig.v2.Pusher().Into(repository, push.Caller{Envelope: by})
		},
		Open: func(ctx context.Context, b *metav1.Blob, offset int64) (io.ReadCloser, error) {
			return rig.store.Open(ctx, b.GetKey(), offset, b.GetSize()-offset)
		},
	})
	var leader sync.WaitGroup
	ctx, cancel := context.WithCancel(rig.t.Context())
	leader.Go(func() { rig.m.Lead(ctx) })
	rig.stop = func() { cancel(); leader.Wait() }
	synctest.Wait()
}

func (rig *mirrorRig) must(err error) {
	rig.t.Helper()
	if err != nil {
		rig.t.Fatal(err)
	}
}

func (rig *mirrorRig) try(format string, args ...any) (uint64, error) {
	rig.t.Helper()
	result, err := rig.Propose(rig.t.Context(), metatest.Command(rig.t, format, args...))
	return result.GetIndex(), err
}

func (rig *mirrorRig) do(format string, args ...any) uint64 {
	rig.t.Helper()
	index, err := rig.try(format, args...)
	rig.must(err)
	return index
}

// publish pushes a manifest from builder with everything that it references, but without its referrers.
func (rig *mirrorRig) publish(im remotetest.Image, repository, tag string) remotetest.Image {
	rig.t.Helper()
	ctx, builderClient := rig.t.Context(), rig.clientOf(rig.builder)
	_, err := transfer.New(transfer.Config{Source: withoutReferrers{transfer.Remote(builderClient)}, Target: transfer.Remote(rig.registry)}).Copy(ctx,
		transfer.Image{From: "studio", To: repository, Digest: metatest.Digest(im.Digest)})
	rig.must(err)
	if tag != "" {
		rig.must(rig.registry.PutManifest(ctx, repository, tag, remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
	}
	return im
}

type withoutReferrers struct{ transfer.Registry }

func (withoutReferrers) Referrers(context.Context, string, meta.Digest) ([]meta.Digest, error) {
	return nil, nil
}

// image builds an image with one layer for each word.
func (rig *mirrorRig) image(layers string) remotetest.Image {
	return rig.builder.AddImage("studio", "", bytes.Fields([]byte(layers))...)
}

// push pushes a new image to a reference of the form repository:tag.
func (rig *mirrorRig) push(reference, layers string) remotetest.Image {
	rig.t.Helper()
	repository, tag, _ := strings.Cut(reference, ":")
	return rig.publish(rig.image(layers), repository, tag)
}

// pushMany pushes one image under n numbered tags.
func (rig *mirrorRig) pushMany(repository, prefix string, n int) {
	im := rig.push(repository+":"+prefix+"0", prefix)
	for i := 1; i < n; i++ {
		rig.must(rig.registry.PutManifest(rig.t.Context(), repository, fmt.Sprint(prefix, i), remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
	}
}

func (rig *mirrorRig) remove(repository, reference string) {
	rig.t.Helper()
	rig.must(rig.registry.DeleteManifest(rig.t.Context(), repository, reference))
}

// tag returns the digest of a tag, or "" if the tag does not exist.
func (rig *mirrorRig) tag(repository, tag string) digest.Digest {
	found, _ := rig.registry.HeadManifest(rig.t.Context(), repository, tag)
	return found.Digest
}

// waitForMirrors lets more simulated time pass than a mirror waits before it retries an unavailable remote.
func waitForMirrors() { time.Sleep(45 * time.Second) }

// wantRemoteTags waits for the mirrors, and then checks the tags of a repository at the remote.
func (rig *mirrorRig) wantRemoteTags(repository, tags string) {
	rig.t.Helper()
	waitForMirrors()
	if got := strings.Join(rig.remote.Tags(repository), " "); got != tags {
		rig.t.Errorf("the remote has in %s the tags %q, expected %q", repository, got, tags)
	}
}

func (rig *mirrorRig) wantEqual(got, want any) {
	rig.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		rig.t.Errorf("got %v, expected %v", got, want)
	}
}

func (rig *mirrorRig) wantContains(text string, words ...string) {
	rig.t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			rig.t.Errorf("got %q, expected %q in it", text, word)
		}
	}
}

func signatureTag(im remotetest.Image) string { return remote.FallbackTag(im.Digest) + ".sig" }
