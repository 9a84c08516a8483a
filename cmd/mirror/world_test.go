package mirror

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
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	copying "github.com/pontoon-registry/pontoon/cluster/mirror"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// world is a Pontoon of one node, from its verbs down to its store, in simulated time. Nothing opens a socket.
type world struct {
	*meta.Solo
	t      *testing.T
	kv     *kv.Store
	store  *mem.Store
	skew   time.Duration
	v2     *oci.Handler
	m      *copying.Mirrors
	stop   func()
	door   *remote.Client
	as     string
	writes atomic.Int64
	// far is the registry of the remotes far and team/far, unless reach says otherwise. studio makes images.
	far, studio *remotetest.Registry
	client      *remote.Client
}

// others are the parts of a node that mirrors do not ask.
type others struct {
	admin.Members
	admin.Membership
	admin.Collector
	admin.Backups
}

func (others) Trust(context.Context) (*adminv1.GetTrustResponse, error) {
	return nil, errors.ErrUnsupported
}

// user believes whoever comes.
type user func() string

func (u user) Authorize(*http.Request, ...policy.Access) (policy.Identity, error) {
	return policy.Identity{Name: u(), Subject: "user:" + u(), Method: "htpasswd"}, nil
}

func (user) Allows(policy.Identity, policy.Access) bool { return true }

func inWorld(t *testing.T, o remotetest.Options, test func(*world)) {
	synctest.Test(t, func(t *testing.T) { test(newWorld(t, o, 0)) })
}

func newWorld(t *testing.T, o remotetest.Options, skew time.Duration) *world {
	time.Sleep(time.Second / 7) // mirrors look at full seconds, and so never between two steps of a test
	w := &world{t: t, store: mem.New(0), skew: skew, as: "root", stop: func() {}, far: remotetest.New(o), studio: remotetest.New(remotetest.Options{})}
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
	w.reach(w.far)
	return w
}

func (w *world) open() {
	var err error
	w.Solo, err = meta.NewSolo(w.kv, func() int64 { return time.Now().Add(w.skew).UnixNano() })
	w.must(err)
	w.v2, err = oci.New(oci.Config{Ledger: w, Store: w.store, StoreName: "main", Access: user(func() string { return "root" }), Delete: true})
	w.must(err)
	w.door = w.clientOf(w.v2)
}

func (w *world) clientOf(h http.Handler) *remote.Client {
	c, err := remote.New(remote.Config{URL: remotetest.URL, Transport: remotetest.Transport(h)})
	w.must(err)
	return c
}

// reach makes a handler the registry of the remotes.
func (w *world) reach(h http.Handler) {
	w.stop()
	w.client = w.clientOf(h)
	w.lead()
}

// lead ends the leader, and lets one begin that remembers nothing.
func (w *world) lead() {
	w.stop()
	w.m = copying.New(copying.Config{
		Ledger: w, Log: slog.New(slog.DiscardHandler), HasUser: func(string) bool { return true },
		Remote: func(context.Context, string) (*remote.Client, error) { return w.client, nil },
		Into: func(repository string, by *metav1.Envelope) copying.Pusher {
			return w.v2.Pusher().Into(repository, push.Caller{Envelope: by})
		},
		Open: func(ctx context.Context, b *metav1.Blob, offset int64) (io.ReadCloser, error) {
			return w.store.Open(ctx, b.GetKey(), offset, b.GetSize()-offset)
		},
	})
	var leader sync.WaitGroup
	ctx, cancel := context.WithCancel(w.t.Context())
	leader.Go(func() { w.m.Lead(ctx) })
	w.stop = func() { cancel(); leader.Wait() }
	synctest.Wait()
}

func (w *world) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	w.writes.Add(1)
	return w.Solo.Propose(ctx, c)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) try(format string, args ...any) (uint64, error) {
	w.t.Helper()
	c := &metav1.Command{}
	w.must(prototext.Unmarshal(fmt.Appendf(nil, format, args...), c))
	result, err := w.Propose(w.t.Context(), c)
	return result.GetIndex(), err
}

func (w *world) do(format string, args ...any) uint64 {
	w.t.Helper()
	index, err := w.try(format, args...)
	w.must(err)
	return index
}

// cli runs `pontoon mirror`, with JSON where the last word is that. ~ is a space within a word.
func (w *world) cli(line string) (string, error) {
	services, err := admin.New(admin.Config{Ledger: w, Members: others{}, Membership: others{}, Trust: others{}, Collector: others{}, Backups: others{}, Mirrors: w.m})
	w.must(err)
	hc := &http.Client{Transport: remotetest.Transport(admin.Remote(services, user(func() string { return w.as })))}
	line, asJSON := strings.CutSuffix(line, " json")
	var out bytes.Buffer
	cmd := Verb(Program{
		Dial: func(context.Context) (client, error) {
			return adminv1connect.NewMirrorServiceClient(hc, remotetest.URL), nil
		},
		Frame: verb.Frame{
			CallTime: time.Minute, Exactly: cobra.ExactArgs, When: func(t *timestamppb.Timestamp) string { return t.AsTime().Format(time.TimeOnly) },
			Show: func(m proto.Message, text func(io.Writer)) error {
				if asJSON {
					out.WriteString(protojson.Format(m))
				} else {
					text(&out)
				}
				return nil
			},
			Columns: func(to io.Writer, _ string, rows [][]string) {
				for _, row := range rows {
					verb.Say(to, "%s", strings.Join(row, " "))
				}
			},
			Group: func(use, _ string, children ...*cobra.Command) *cobra.Command {
				group := &cobra.Command{Use: use, SilenceErrors: true, SilenceUsage: true}
				group.AddCommand(children...)
				return group
			},
			Usage: func(_ *cobra.Command, format string, args ...any) error { return fmt.Errorf(format, args...) },
		},
	})
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "~", " ")
	}
	cmd.SetArgs(args)
	cmd.SetErr(io.Discard)
	err = cmd.ExecuteContext(w.t.Context())
	return out.String(), err
}

// says runs a verb that succeeds.
func (w *world) says(line string, words ...string) {
	w.t.Helper()
	out, err := w.cli(line)
	w.must(err)
	w.has(out, words...)
}

// fails runs a verb that does not.
func (w *world) fails(line string, words ...string) {
	w.t.Helper()
	out, err := w.cli(line)
	if err == nil {
		w.t.Errorf("%s has succeeded: %s", line, out)
	}
	w.has(fmt.Sprint(out, err), words...)
}

func (w *world) has(text string, words ...string) {
	w.t.Helper()
	for _, word := range words {
		if !strings.Contains(text, word) {
			w.t.Errorf("got %q, expected %q in it", text, word)
		}
	}
}

func (w *world) status(name string) *adminv1.Mirror {
	w.t.Helper()
	out, err := w.cli("status " + name + " json")
	list := &adminv1.ListMirrorsResponse{}
	w.must(cmp.Or(err, protojson.Unmarshal([]byte(out), list)))
	return list.GetMirrors()[0]
}

func (w *world) advice() string {
	v := w.State().View()
	defer v.Close()
	advice, err := w.m.Advice(v)
	w.must(err)
	return strings.Join(advice, "\n")
}

// publish pushes a manifest of the studio as it is now, with all that it names and nothing that is attached to it.
func (w *world) publish(im remotetest.Image, repository, tag string) remotetest.Image {
	w.t.Helper()
	ctx, studio := w.t.Context(), w.clientOf(w.studio)
	_, err := transfer.New(transfer.Config{Source: bare{transfer.Remote(studio)}, Target: transfer.Remote(w.door)}).Copy(ctx,
		transfer.Image{From: "studio", To: repository, Digest: packed(im.Digest)})
	if w.must(err); tag != "" {
		w.must(w.door.PutManifest(ctx, repository, tag, remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
	}
	return im
}

type bare struct{ transfer.Registry }

func (bare) Referrers(context.Context, string, meta.Digest) ([]meta.Digest, error) { return nil, nil }

func packed(d digest.Digest) meta.Digest {
	out, _ := meta.ParseDigest(d.String())
	return out
}

// image has a layer for each word.
func (w *world) image(layers string) remotetest.Image {
	return w.studio.AddImage("studio", "", bytes.Fields([]byte(layers))...)
}

// push takes repository:tag.
func (w *world) push(reference, layers string) remotetest.Image {
	w.t.Helper()
	repository, tag, _ := strings.Cut(reference, ":")
	return w.publish(w.image(layers), repository, tag)
}

// pushMany gives one image tags with numbers.
func (w *world) pushMany(repository, prefix string, n int) {
	im := w.push(repository+":"+prefix+"0", prefix)
	for i := 1; i < n; i++ {
		w.must(w.door.PutManifest(w.t.Context(), repository, fmt.Sprint(prefix, i), remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
	}
}

func (w *world) remove(repository, reference string) {
	w.t.Helper()
	w.must(w.door.DeleteManifest(w.t.Context(), repository, reference))
}

// tag is empty for one that is not there.
func (w *world) tag(repository, tag string) digest.Digest {
	found, _ := w.door.HeadManifest(w.t.Context(), repository, tag)
	return found.Digest
}

// settle gives mirrors more time than any of them waits for a remote that is down.
func settle() { time.Sleep(45 * time.Second) }

// arrive checks the tags of a repository of the remote.
func (w *world) arrive(repository, tags string) {
	w.t.Helper()
	settle()
	if got := strings.Join(w.far.Tags(repository), " "); got != tags {
		w.t.Errorf("the remote has in %s the tags %q, expected %q", repository, got, tags)
	}
}

func (w *world) equal(got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("got %v, expected %v", got, want)
	}
}

func signatureTag(im remotetest.Image) string { return remote.FallbackTag(im.Digest) + ".sig" }
