package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	copying "github.com/pontoon-registry/pontoon/cluster/mirror"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// mirrorRig is a single-node Pontoon, from its commands down to its store, in simulated time. It opens no sockets.
type mirrorRig struct {
	*meta.Solo
	t        *testing.T
	kv       *kv.Store
	store    *mem.Store
	skew     time.Duration
	v2       *oci.Handler
	m        *copying.Mirrors
	stop     func()
	registry *remote.Client
	as       string
	writes   atomic.Int64
	// remote is the registry behind the remotes far and team/far, unless setRemote replaces it. builder creates images.
	remote, builder *remotetest.Registry
	client          *remote.Client
}

// unusedServices stands in for the parts of a node that mirrors do not call.
type unusedServices struct {
	admin.Members
	admin.Membership
	admin.Collector
	admin.Backups
}

func (unusedServices) Trust(context.Context) (*adminv1.GetTrustResponse, error) {
	return nil, errors.ErrUnsupported
}

// trustedUser authenticates every request as the user that it returns.
type trustedUser func() string

func (u trustedUser) Authorize(*http.Request, ...policy.Access) (policy.Identity, error) {
	return policy.Identity{Name: u(), Subject: "user:" + u(), Method: "htpasswd"}, nil
}

func (trustedUser) Allows(policy.Identity, policy.Access) bool { return true }

func withMirrorRig(t *testing.T, o remotetest.Options, test func(*mirrorRig)) {
	synctest.Test(t, func(t *testing.T) { test(newMirrorRig(t, o, 0)) })
}

func newMirrorRig(t *testing.T, o remotetest.Options, skew time.Duration) *mirrorRig {
	time.Sleep(time.Second / 7) // mirrors poll at full seconds, so they never run between two steps of a test
	w := &mirrorRig{t: t, store: mem.New(0), skew: skew, as: "root", stop: func() {}, remote: remotetest.New(o), builder: remotetest.New(remotetest.Options{})}
	var err error
	w.kv, err = kv.OpenMemory()
	w.must(err)
	w.open()
	t.Cleanup(func() { w.stop(); w.must(errors.Join(w.Close(), w.kv.Close())) })
	w.do(`apply_policy {sections: "rules" end_initial: true policy {
		rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
		rules {name: "ann" who: "user:ann" role: "admin" repositories: "team/**"}}}`)
	w.do(`put_remote {remote {name: "far" url: %q shared: true}}`, remotetest.URL)
	w.do(`put_remote {remote {name: "team/far" url: %q}}`, remotetest.URL)
	w.setRemote(w.remote)
	return w
}

func (rig *mirrorRig) open() {
	var err error
	rig.Solo, err = meta.NewSolo(rig.kv, func() int64 { return time.Now().Add(rig.skew).UnixNano() })
	rig.must(err)
	rig.v2, err = oci.New(oci.Config{Ledger: rig, Store: rig.store, StoreName: "main", Access: trustedUser(func() string { return "root" }), Delete: true})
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
	rig.m = copying.New(copying.Config{
		Ledger: rig, Log: slog.New(slog.DiscardHandler), HasUser: func(string) bool { return true },
		Remote: func(context.Context, string) (*remote.Client, error) { return rig.client, nil },
		Into: func(repository string, by *metav1.Envelope) copying.Pusher {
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

func (rig *mirrorRig) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	rig.writes.Add(1)
	return rig.Solo.Propose(ctx, c)
}

func (rig *mirrorRig) must(err error) {
	rig.t.Helper()
	if err != nil {
		rig.t.Fatal(err)
	}
}

func (rig *mirrorRig) try(format string, args ...any) (uint64, error) {
	rig.t.Helper()
	c := &metav1.Command{}
	rig.must(prototext.Unmarshal(fmt.Appendf(nil, format, args...), c))
	result, err := rig.Propose(rig.t.Context(), c)
	return result.GetIndex(), err
}

func (rig *mirrorRig) do(format string, args ...any) uint64 {
	rig.t.Helper()
	index, err := rig.try(format, args...)
	rig.must(err)
	return index
}

// cli runs `pontoon mirror` with the arguments in line. A final "json" selects JSON output, and ~ is a space in an argument.
func (rig *mirrorRig) cli(line string) (string, error) { return rig.command("mirror " + line) }

// command is like cli for any command.
func (rig *mirrorRig) command(line string) (string, error) {
	services, err := admin.New(admin.Config{Ledger: rig, Members: unusedServices{}, Membership: unusedServices{}, Trust: unusedServices{}, Collector: unusedServices{}, Backups: unusedServices{}, Mirrors: rig.m, Pusher: rig.v2.Pusher()})
	rig.must(err)
	hc := &http.Client{Transport: remotetest.Transport(admin.Remote(services, trustedUser(func() string { return rig.as })))}
	var out bytes.Buffer
	a := newApp(stdio{strings.NewReader(""), &out, io.Discard}, testProcess())
	a.printer = compactPrinter{a.printer, " ", time.TimeOnly}
	useConnection(a, connection{http: hc, url: remotetest.URL})
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "~", " ")
	}
	err = a.execute(rig.t.Context(), args)
	return out.String(), err
}

// wantOutput runs a command that must succeed and print all the texts.
func (rig *mirrorRig) wantOutput(line string, words ...string) {
	rig.t.Helper()
	out, err := rig.cli(line)
	rig.must(err)
	rig.wantContains(out, words...)
}

// wantFailure runs a command that must fail and print all the texts.
func (rig *mirrorRig) wantFailure(line string, words ...string) {
	rig.t.Helper()
	out, err := rig.cli(line)
	if err == nil {
		rig.t.Errorf("%s has succeeded: %s", line, out)
	}
	rig.wantContains(fmt.Sprint(out, err), words...)
}

func (rig *mirrorRig) wantContains(text string, words ...string) {
	rig.t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			rig.t.Errorf("got %q, expected %q in it", text, word)
		}
	}
}

func (rig *mirrorRig) status(name string) *adminv1.Mirror {
	rig.t.Helper()
	out, err := rig.cli("status " + name + " -o json")
	list := &adminv1.ListMirrorsResponse{}
	rig.must(cmp.Or(err, protojson.Unmarshal([]byte(out), list)))
	return list.GetMirrors()[0]
}

func (rig *mirrorRig) advice() string {
	v := rig.State().View()
	defer v.Close()
	advice, err := rig.m.Advice(v)
	rig.must(err)
	return strings.Join(advice, "\n")
}

// publish pushes a manifest from builder with everything that it references, but without its referrers.
func (rig *mirrorRig) publish(im remotetest.Image, repository, tag string) remotetest.Image {
	rig.t.Helper()
	ctx, builderClient := rig.t.Context(), rig.clientOf(rig.builder)
	_, err := transfer.New(transfer.Config{Source: withoutReferrers{transfer.Remote(builderClient)}, Target: transfer.Remote(rig.registry)}).Copy(ctx,
		transfer.Image{From: "studio", To: repository, Digest: metaDigest(im.Digest)})
	if rig.must(err); tag != "" {
		rig.must(rig.registry.PutManifest(ctx, repository, tag, remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
	}
	return im
}

type withoutReferrers struct{ transfer.Registry }

func (withoutReferrers) Referrers(context.Context, string, meta.Digest) ([]meta.Digest, error) {
	return nil, nil
}

func metaDigest(d digest.Digest) meta.Digest {
	out, _ := meta.ParseDigest(d.String())
	return out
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

func signatureTag(im remotetest.Image) string { return remote.FallbackTag(im.Digest) + ".sig" }
