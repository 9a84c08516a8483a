package push

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// rig is a Pusher with the real state machine and an in-memory store that has 8-byte parts.
type rig struct {
	*meta.Solo
	t     *testing.T
	store *blobstest.Faulty
	into  *Repository
	// proposed lists the kinds of the commands so far. intercept, if not nil, replaces the ledger's Propose.
	proposed  []string
	intercept func(*metav1.Command) (*metav1.Result, error)
	// elapsed is the time on the ledger's clock.
	elapsed  time.Duration
	admitErr error
}

func newRig(t *testing.T) *rig {
	t.Helper()
	state, err := kv.OpenMemory()
	must(t, err)
	r := &rig{t: t, store: blobstest.NewFaulty(mem.New(8))}
	r.Solo, err = meta.NewSolo(state, func() int64 { return int64(r.elapsed) })
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(r.Close(), state.Close())) })
	p, err := New(Config{Ledger: r, Store: r.store, StoreName: "main", Admit: func(context.Context) error { return r.admitErr }})
	must(t, err)
	r.into = p.Into("team/app", Caller{Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "system:test"}}})
	return r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (r *rig) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	m := c.ProtoReflect()
	r.proposed = append(r.proposed, string(m.WhichOneof(m.Descriptor().Oneofs().ByName("kind")).Name()))
	if r.intercept != nil {
		return r.intercept(c)
	}
	return r.Solo.Propose(ctx, c)
}

// wantProposed checks which commands were proposed since its last call.
func (r *rig) wantProposed(want string) {
	r.t.Helper()
	if got := strings.Join(r.proposed, " "); got != want {
		r.t.Errorf("proposed %q, expected %q", got, want)
	}
	r.proposed = nil
}

func sumOf(content string) meta.Digest {
	d, _ := digestOf(meta.SHA256, []byte(content))
	return d
}

func (r *rig) push(content string) error {
	return r.into.Blob(r.t.Context(), sumOf(content), int64(len(content)), strings.NewReader(content))
}

// serves reports whether the repository has the blob, and if so checks that the store has its bytes.
func (r *rig) serves(content string) bool {
	r.t.Helper()
	var row *metav1.Blob
	has, err := exists(r.View(r.t.Context(), meta.Read{}, func(v *meta.View) (err error) {
		row, err = v.Blob("team/app", sumOf(content))
		return err
	}))
	if must(r.t, err); !has {
		return false
	}
	in, err := r.store.Open(r.t.Context(), row.GetKey(), 0, -1)
	must(r.t, err)
	defer in.Close()
	if got, err := io.ReadAll(in); err != nil || string(got) != content {
		r.t.Errorf("the store has %d other bytes, %v", len(got), err)
	}
	return true
}

func (r *rig) openUploads() (n int) {
	must(r.t, r.View(r.t.Context(), meta.Read{}, func(v *meta.View) error {
		rows, _, err := v.Uploads("", 100)
		for _, u := range rows {
			if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
				n++
			}
		}
		return err
	}))
	return n
}

func (r *rig) stored() (n int) {
	for range r.store.List(r.t.Context(), "", "") {
		n++
	}
	for range r.store.ListMultiparts(r.t.Context(), "") {
		n++
	}
	return n
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

const layer = "twenty-seven bytes of layer"

func TestUploadIsOpenedBeforeWriteAndCommittedAfter(t *testing.T) {
	for _, content := range []string{"", "short", layer} {
		r := newRig(t)
		r.intercept = func(c *metav1.Command) (*metav1.Result, error) {
			if c.GetOpenUpload() != nil && r.store.Calls("writer") > 0 {
				t.Error("bytes were written before the upload was known")
			}
			if commit := c.GetCommitUpload(); commit != nil {
				if size, err := r.store.Stat(t.Context(), commit.GetKey()); err != nil || size != int64(len(content)) {
					t.Errorf("at the commit the store has %d bytes, %v", size, err)
				}
			}
			return r.Solo.Propose(t.Context(), c)
		}
		must(t, r.push(content))
		if r.wantProposed("open_upload commit_upload"); !r.serves(content) {
			t.Errorf("%q is not served", content)
		}
	}
}

func TestBlobOfUnknownLengthSavesProgress(t *testing.T) {
	r, content := newRig(t), strings.Repeat(layer, 4*blobs.MaxUnsaved)
	must(t, r.into.Blob(t.Context(), sumOf(content), -1, iotest.HalfReader(strings.NewReader(content))))
	if !r.serves(content) || !slices.Contains(r.proposed, "save_upload") {
		t.Errorf("proposed %v", r.proposed)
	}
}

func TestCorruptOrFailingSourceLeavesNoBlob(t *testing.T) {
	// The source may be another ledger. Its error must not be mistaken for an error of this ledger.
	broke := meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "the source broke")
	for name, c := range map[string]struct {
		size int64
		in   io.Reader
		noun metav1.Noun
	}{
		"other bytes":         {27, strings.NewReader(strings.ToUpper(layer)), metav1.Noun_NOUN_DIGEST},
		"fewer, of no length": {-1, strings.NewReader(layer[:20]), metav1.Noun_NOUN_DIGEST},
		"fewer than said":     {28, strings.NewReader(layer), metav1.Noun_NOUN_SIZE},
		"more than said":      {26, strings.NewReader(layer), metav1.Noun_NOUN_SIZE},
		"half":                {27, io.MultiReader(strings.NewReader(layer[:13]), iotest.ErrReader(broke)), broke.Noun},
	} {
		r := newRig(t)
		err := r.into.Blob(t.Context(), sumOf(layer), c.size, c.in)
		if _, source := errors.AsType[*ReadError](err); meta.NounOf(err) != c.noun || source != (name == "half") {
			t.Errorf("%s: got %v", name, err)
		}
		if r.serves(layer) || r.openUploads() > 0 || c.noun == metav1.Noun_NOUN_DIGEST && r.stored() > 0 {
			t.Errorf("%s: %d uploads are open, %d objects are left", name, r.openUploads(), r.stored())
		}
		r.wantProposed("open_upload cancel_upload")
	}
}

func TestACancelledPushStopsReadingAndEndsItsUpload(t *testing.T) {
	r, reads := newRig(t), 0
	ctx, cancel := context.WithCancel(t.Context())
	err := r.into.Blob(ctx, sumOf(layer), 27, readerFunc(func(p []byte) (int, error) {
		cancel()
		reads++
		return copy(p, "x"), nil
	}))
	if !errors.Is(err, context.Canceled) || reads != 1 || r.openUploads() > 0 {
		t.Errorf("got %v after %d reads, with %d uploads open", err, reads, r.openUploads())
	}
}

func TestPushCanBeRetriedAfterStoreFailure(t *testing.T) {
	for _, action := range []string{"writer", "write", "close", "finish"} {
		r := newRig(t)
		r.store.Set(blobstest.Fault{Action: action, N: 1, Before: blobs.ErrNoRoom})
		if err := r.push(layer); !errors.Is(err, blobs.ErrNoRoom) || r.serves(layer) || r.openUploads() > 0 {
			t.Errorf("%s: got %v, with %d uploads open", action, err, r.openUploads())
		}
		if must(t, r.push(layer)); !r.serves(layer) {
			t.Errorf("%s: the second push is not served", action)
		}
	}
}

func TestCommitWithUnknownOutcomeIsNotUndone(t *testing.T) {
	r := newRig(t)
	var late *metav1.Command
	r.intercept = func(c *metav1.Command) (*metav1.Result, error) {
		if c.GetCommitUpload() == nil {
			return r.Solo.Propose(t.Context(), c)
		}
		late = c
		return nil, meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, "the leader has gone")
	}
	if err := r.push(layer); meta.KindOf(err) != metav1.Kind_KIND_OUTCOME_UNKNOWN {
		t.Errorf("got %v", err)
	}
	_, err := r.Solo.Propose(t.Context(), late) // The next leader commits the command.
	if must(t, err); !r.serves(layer) {
		t.Error("the blob is not served")
	}
}

func TestQuotaAndAdmitRejectBeforeReading(t *testing.T) {
	r := newRig(t)
	unread := readerFunc(func([]byte) (int, error) { t.Error("it was read"); return 0, io.EOF })
	r.admitErr = errors.New("this is not the cluster's store")
	if err := r.into.Blob(t.Context(), sumOf(layer), 27, unread); !errors.Is(err, r.admitErr) {
		t.Errorf("got %v", err)
	}
	r.wantProposed("")
	r.admitErr = nil
	_, err := r.Solo.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_SetQuota{SetQuota: &metav1.SetQuota{Project: "team", Quota: &metav1.Quota{Bytes: 10}}}})
	must(t, err)
	if err := r.into.Blob(t.Context(), sumOf(layer), 27, unread); !OverQuota(err) {
		t.Errorf("got %v", err)
	}
	if err := r.into.Blob(t.Context(), sumOf(layer), -1, strings.NewReader(layer)); !OverQuota(err) || r.stored()+r.openUploads() > 0 {
		t.Errorf("of unknown length: got %v, with %d objects and %d uploads left", err, r.stored(), r.openUploads())
	}
}

const mediaImage = "application/vnd.oci.image.manifest.v1+json"

func imageOf(config string, padding int) []byte {
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"config":{"mediaType":"a/b","digest":%q,"size":%d},"layers":[]%s}`,
		mediaImage, sumOf(config), len(config), strings.Repeat(" ", padding))
}

func TestManifestSetsTagsConditionally(t *testing.T) {
	for padding, cost := range map[int]string{0: "put_manifest", meta.MaxInlineBody: "open_upload put_manifest"} {
		r, body := newRig(t), imageOf(layer, padding)
		put := func(d meta.Digest, tag string) error {
			got, err := r.into.Manifest(t.Context(), d, mediaImage+"; charset=utf-8", body, []string{tag, "latest"}, &metav1.TagCondition{Absent: true})
			if err == nil && got != sumOf(string(body)) {
				t.Errorf("got digest %s", got)
			}
			return err
		}
		refused := func(kind metav1.Kind, err error) {
			t.Helper()
			if meta.KindOf(err) != kind || r.openUploads() > 0 {
				t.Errorf("got %v with %d uploads open, expected %v", err, r.openUploads(), kind)
			}
			r.proposed = nil
		}
		refused(metav1.Kind_KIND_UNKNOWN, put("", "v1"))
		must(t, r.push(layer))
		refused(metav1.Kind_KIND_INVALID, put(sumOf("another"), "v1"))
		refused(metav1.Kind_KIND_INVALID, put("", "no tag"))
		must(t, put("", "v1"))
		r.wantProposed(cost)
		refused(metav1.Kind_KIND_PRECONDITION, put("", "v2"))
		if has, err := r.into.HasManifest(t.Context(), sumOf(string(body))); !has || err != nil || r.serves(string(body)) != (padding > 0) {
			t.Errorf("padding %d: has %v, %v", padding, has, err)
		}
	}
}

func TestHasBlobRenewsGracePeriod(t *testing.T) {
	r := newRig(t)
	must(t, r.push(layer))
	r.elapsed += 50 * time.Minute
	must(t, r.push("the clock moves with a command"))
	if has, err := r.into.HasBlob(t.Context(), sumOf(layer)); !has || err != nil {
		t.Fatalf("has %v, %v", has, err)
	}
	r.elapsed += 50 * time.Minute
	must(t, r.push("and with another"))
	if !r.serves(layer) {
		t.Error("it has gone within the grace")
	}
	other := r.into.Into("team/other", Caller{})
	for from, want := range map[string]bool{"team/app": true, "team/none": false} {
		if mounted, err := other.Mount(t.Context(), sumOf(layer), from); mounted != want || err != nil {
			t.Errorf("from %s: mounted %v, %v", from, mounted, err)
		}
	}
}

func TestCallerHooksGetFreshEnvelopePerCommand(t *testing.T) {
	r := newRig(t)
	caller, applied := Caller{Envelope: &metav1.Envelope{RequestId: "r"}}, 0
	caller.Applied = func(*metav1.Result) { applied++ }
	caller.Wrap = func(c *metav1.Command) *metav1.Command {
		c.Envelope.RequestId += "+"
		return &metav1.Command{Envelope: &metav1.Envelope{RequestId: c.GetEnvelope().GetRequestId() + "w"}, Kind: c.GetKind()}
	}
	r.into = r.into.Into("team/app", caller)
	r.intercept = func(c *metav1.Command) (*metav1.Result, error) {
		if got := c.GetEnvelope().GetRequestId(); got != "r+w" {
			t.Errorf("the ledger got request %q", got)
		}
		return r.Solo.Propose(t.Context(), c)
	}
	if must(t, r.push(layer)); applied != 2 {
		t.Errorf("heard of %d results", applied)
	}
}

func TestUploadThatFillsTheStoreIsDeletedOnceItIsCancelled(t *testing.T) {
	for _, cancels := range []bool{true, false} {
		r := newRig(t)
		r.intercept = func(c *metav1.Command) (*metav1.Result, error) {
			if c.GetSaveUpload() != nil {
				r.store.Set(blobstest.Fault{Action: "write", Before: blobs.ErrNoRoom})
			}
			if c.GetCancelUpload() != nil && !cancels {
				return nil, errors.New("no quorum")
			}
			return r.Solo.Propose(t.Context(), c)
		}
		content := strings.Repeat(layer, blobs.MaxUnsaved)
		err := r.into.Blob(t.Context(), sumOf(content), -1, strings.NewReader(content))
		if !errors.Is(err, blobs.ErrNoRoom) || (r.stored() == 0) != cancels {
			t.Errorf("cancelled: %t: got %v, and %d objects remain", cancels, err, r.stored())
		}
	}
}

func TestEarlierChunksOfAnUploadThatFillsTheStoreAreDeleted(t *testing.T) {
	for _, c := range []struct {
		action    string
		inherited bool
	}{{"write", false}, {"close", false}, {"finish", false}, {"write", true}} {
		r, ctx := newRig(t), t.Context()
		id, _, err := r.into.Open(ctx, meta.SHA256)
		must(t, err)
		sendChunk := func(last bool) error {
			var u *Upload
			must(t, r.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
				u, err = r.into.Upload(v, id)
				return err
			}))
			if c.inherited {
				u.Upload = proto.CloneOf(u.Upload)
				u.Opened.Index = 0 // before the only timeline
			}
			a := r.into.Attempt(u, 3)
			defer a.End()
			defer a.Abandon()
			if err := a.Receive(ctx, strings.NewReader("abc")); err != nil {
				return err
			}
			if last {
				return a.Commit(ctx, sumOf("abcabc"))
			}
			return a.Keep(ctx)
		}
		must(t, sendChunk(false))
		r.store.Set(blobstest.Fault{Action: c.action, Before: blobs.ErrNoRoom})
		if err := sendChunk(c.action == "finish"); !errors.Is(err, blobs.ErrNoRoom) || (r.stored() > 0) != c.inherited || r.openUploads() > 0 {
			t.Errorf("%+v: got %v; %d objects and %d uploads remain", c, err, r.stored(), r.openUploads())
		}
	}
}
