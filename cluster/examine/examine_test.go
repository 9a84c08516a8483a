package examine

import (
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

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const app = "team/app"

// harness is a registry whose leader verifies signatures. Its blob store can fail, or hang for one blob.
type harness struct {
	*st.Registry
	*Examiner
	t     *testing.T
	key   st.Key
	down  atomic.Bool
	hangs atomic.Value
	// depose stops the leader job.
	depose func()
	// fetchLayers is Config.FetchLayers for the next term.
	fetchLayers func(context.Context, string, meta.Digest) error
}

func withHarness(t *testing.T, test func(*harness)) {
	synctest.Test(t, func(t *testing.T) {
		w := &harness{Registry: st.NewRegistry(t), t: t, key: st.NewKey(t)}
		w.lead()
		defer func() { w.depose() }()
		test(w)
	})
}

func (w *harness) open(ctx context.Context, b *metav1.Blob) (io.ReadCloser, error) {
	if hangs, ok := w.hangs.Load().(digest.Digest); ok && strings.HasSuffix(b.GetKey(), hangs.String()) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if w.down.Load() {
		return nil, errors.New("the store is down")
	}
	return w.Open(ctx, b)
}

func (w *harness) lead() {
	e := New(Config{Ledger: w.Solo, Open: w.open, FetchLayers: w.fetchLayers, Log: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(w.t.Context())
	var job sync.WaitGroup
	job.Go(func() {
		if err := e.Lead(ctx); err != nil {
			w.t.Error(err)
		}
	})
	w.Examiner, w.depose = e, func() { cancel(); job.Wait() }
}

func (w *harness) view(fn func(*meta.View) error) {
	w.t.Helper()
	st.Must(w.t, w.View(w.t.Context(), meta.Read{}, fn))
}

func (w *harness) index() (index uint64) {
	w.view(func(v *meta.View) error { index = v.Index(); return nil })
	return index
}

// settle waits for a few polls.
func (w *harness) settle() { time.Sleep(4 * pollInterval); synctest.Wait() }

// trust sets a policy under which the tag prod requires all of the signers.
func (w *harness) trust(signers ...*metav1.Signer) {
	w.t.Helper()
	c := &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{Signers: signers}}
	if len(signers) > 0 {
		r := &metav1.Requirement{Name: "signed", Repositories: []string{"**"}, Tags: []string{"prod"}, All: true}
		for _, s := range signers {
			r.Signers = append(r.Signers, s.GetName())
		}
		c.Policy.Requirements = []*metav1.Requirement{r}
	}
	w.view(func(v *meta.View) error { c.Revision = v.VerdictPolicy().GetRevision(); return nil })
	_, err := w.Propose(w.t.Context(), &metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: c}})
	st.Must(w.t, err)
	w.settle()
}

func (w *harness) signed(repository, name string) ocispec.Descriptor {
	image := w.Image(repository, name)
	w.Attach(repository, image, "", w.key.Signs(image))
	return image
}

// wantResult checks an image's stored results (or "no row"), and the error kind that a tag update to the image would get.
func (w *harness) wantResult(repository string, image ocispec.Descriptor, results string, move metav1.Kind) {
	w.t.Helper()
	got, denial := "no row", error(nil)
	w.view(func(v *meta.View) error {
		verdict, err := v.Verdict(repository, st.Packed(image.Digest))
		if denial = v.MayMove(repository, "prod", st.Packed(image.Digest), time.Now().UnixNano()); verdict != nil {
			got = ""
		}
		for _, j := range verdict.GetJudgements() {
			got = strings.TrimSpace(got + " " + strings.TrimPrefix(j.GetResult().String(), "SIGNATURE_RESULT_"))
		}
		return err
	})
	if got != results || (denial == nil) != (move == allowed) || denial != nil && meta.KindOf(denial) != move {
		w.t.Fatalf("%s: got %q and %v, want %q and %v", repository, got, denial, results, move)
	}
}

const allowed, denied, pending = metav1.Kind_KIND_UNSPECIFIED, metav1.Kind_KIND_DENIED, metav1.Kind_KIND_PENDING

// wantNoWrites fails the test if anything is written within an hour.
func (w *harness) wantNoWrites() {
	w.t.Helper()
	before := w.index()
	if time.Sleep(time.Hour); w.index() != before {
		w.t.Errorf("%d commands were written", w.index()-before)
	}
}

func (w *harness) requestVerification(repository string, image ocispec.Descriptor) {
	w.Do(`want_examinations {wanted {examination: EXAMINATION_SIGNATURES repository: %q digest: %+q}}`, repository, st.Packed(image.Digest).Bytes())
}

func (w *harness) countWanted() (n int) {
	w.view(func(v *meta.View) error {
		all, err := v.Wanted(metav1.Examination_EXAMINATION_SIGNATURES, 10)
		n = len(all)
		return err
	})
	return n
}

func TestNoWritesOrEventCursorWithoutSigners(t *testing.T) {
	withHarness(t, func(w *harness) {
		image := w.signed(app, "a")
		w.wantNoWrites()
		w.trust(w.key.Signer("k"))
		w.wantResult(app, image, "VALID", allowed)
		w.wantNoWrites()

		w.trust()
		w.signed(app, "b")
		w.wantNoWrites()
		w.view(func(v *meta.View) error {
			_, found, err := v.Followers().Cursor("", cursorName)
			if found {
				t.Error("events are still kept for the examiner")
			}
			return err
		})
	})
}

func TestImageIsVerifiedWhenSignaturesChange(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trust(w.key.Signer("k"))
		image := w.Image(app, "a")
		w.settle()
		w.wantResult(app, image, "no row", denied)

		w.Attach(app, image, "", st.NewKey(t).Signs(image))
		w.settle()
		w.wantResult(app, image, "UNTRUSTED", denied)
		referrer := w.Attach(app, image, st.CosignArtifact, w.key.Signs(image))
		w.settle()
		w.wantResult(app, image, "VALID UNTRUSTED", allowed)

		w.Do(`delete_tag {repository: %q tag: %q}`, app, st.TagOf(image))
		w.settle()
		w.wantResult(app, image, "VALID", allowed)
		w.Do(`delete_manifest {repository: %q digest: %+q}`, app, st.Packed(referrer.Digest).Bytes())
		w.settle()
		w.wantResult(app, image, "", denied)

		w.Attach("late", image, st.CosignArtifact, w.key.Signs(image))
		w.settle()
		w.Image("late", "a")
		w.settle()
		w.wantResult("late", image, "VALID", allowed)
	})
}

func TestNewSignerReverifiesAllImages(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trust(st.NewKey(t).Signer("k"))
		all := map[image]ocispec.Descriptor{}
		for n := range 3 * sweepStep / 2 {
			repository := []string{"a", "a", "a", "a/b", "z"}[n%5] // the first repository takes more than one sweep step
			d := w.signed(repository, fmt.Sprint(n))
			all[image{repository: repository, digest: st.Packed(d.Digest)}] = d
		}
		w.settle()
		w.trust(w.key.Signer("k"))
		for i, d := range all {
			w.wantResult(i.repository, d, "VALID", allowed)
		}
		if got, want := w.Figures(), (Figures{Examined: uint64(2 * len(all))}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestResultFollowsCertificateValidityAcrossLeaders(t *testing.T) {
	withHarness(t, func(w *harness) {
		ca, image := st.NewAuthority(t), w.Image(app, "a")
		w.Attach(app, image, "", w.key.Signs(image, ca.Certify(w.key, time.Now().Add(time.Hour), time.Now().Add(2*time.Hour))))
		w.trust(ca.Signer("ca"))
		w.wantResult(app, image, "UNTRUSTED", denied)
		time.Sleep(time.Hour)
		w.wantResult(app, image, "VALID", allowed)
		w.depose()
		w.lead()
		time.Sleep(time.Hour)
		w.wantResult(app, image, "EXPIRED", denied)
		w.wantNoWrites()
	})
}

func TestVerificationIsRetriedAfterStoreOutage(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trust(w.key.Signer("k"))
		w.down.Store(true)
		idle, urgent := w.signed(app, "a"), w.signed(app, "b")
		w.requestVerification(app, urgent)
		w.settle()
		w.wantNoWrites()
		w.wantResult(app, idle, "no row", pending)
		if f := w.Figures(); f.Failing != 2 || f.Failed == 0 || f.Failed > uint64(time.Hour/maxUrgentRetryDelay)+100 {
			t.Errorf("got %+v, want two images that fail, with pauses", f)
		}
		w.down.Store(false)
		time.Sleep(maxUrgentRetryDelay + 2*pollInterval)
		w.wantResult(app, urgent, "VALID", allowed)
		time.Sleep(maxRetryDelay)
		w.wantResult(app, idle, "VALID", allowed)
		if f := w.Figures(); f.Failing != 0 {
			t.Errorf("got %+v", f)
		}
	})
}

func TestLostSignatureBlocksOnlyPoliciesThatNeedIt(t *testing.T) {
	withHarness(t, func(w *harness) {
		image, other := w.signed(app, "a"), st.NewKey(t)
		w.Attach(app, image, st.Bundle, st.Layer{MediaType: st.Bundle, Body: []byte("lost")})
		w.Blobs.Delete(digest.FromString("lost").String())
		w.trust(w.key.Signer("k"))
		w.wantResult(app, image, "VALID INVALID", allowed)
		w.trust(w.key.Signer("k"), other.Signer("other"))
		w.wantResult(app, image, "VALID INVALID", pending)
		if w.wantNoWrites(); w.Figures().Failing != 1 {
			t.Errorf("got %+v, want an image that fails", w.Figures())
		}
		w.Blobs.Store(digest.FromString("lost").String(), []byte("lost"))
		time.Sleep(maxRetryDelay + 2*pollInterval)
		w.wantResult(app, image, "VALID INVALID", denied)
	})
}

func TestPendingTagUpdateHasPriority(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trust(w.key.Signer("k"))
		w.hangs.Store(digest.FromBytes(st.Payload(w.Image(app, "stuck"))))
		w.requestVerification(app, w.signed(app, "stuck"))
		w.settle()
		idle, urgent := w.signed(app, "a"), w.signed(app, "b")
		w.requestVerification(app, urgent)
		w.requestVerification(app, w.Image(app, "unsigned"))
		w.settle()
		w.wantResult(app, urgent, "VALID", allowed)
		w.requestVerification(app, urgent) // requested by a node with stale state
		w.settle()
		w.wantResult(app, urgent, "VALID", allowed)
		w.wantResult(app, idle, "no row", pending)
		if n := w.countWanted(); n != 1 {
			t.Errorf("%d examinations are still wanted, and one is stuck", n)
		}
		time.Sleep(verifyTimeout)
		w.wantResult(app, idle, "VALID", allowed)
	})
}

func TestNoWorkIsLostOnTrimmedEventsOrElection(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trust(w.key.Signer("k"))
		time.Sleep(pollInterval / 4) // between two polls
		missed := w.signed(app, "a")
		w.Do(`trim_events {before: %d limit: 1000}`, w.index()+1)
		w.settle()
		w.wantResult(app, missed, "VALID", allowed)

		w.down.Store(true)
		dropped := w.signed(app, "b")
		w.settle() // the cursor moves past the event
		w.depose()
		w.down.Store(false)
		w.lead()
		w.settle()
		w.wantResult(app, dropped, "VALID", allowed)
	})
}

func TestSignaturesInAPullThroughCacheAreCompletedAndVerified(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.Do(`put_remote {remote {name: "hub" url: "https://hub.example"}}`)
		w.Do(`set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**"}}`)
		w.Actor = meta.Fetcher()
		image := w.Image("hub/app", "a")
		signature := w.Attach("hub/app", image, st.CosignArtifact, w.key.Signs(image))
		w.Actor = nil
		w.depose()
		w.down.Store(true) // the signature's layer cannot be read until it is fetched
		w.fetchLayers = func(_ context.Context, repository string, d meta.Digest) error {
			w.down.Store(repository != "hub/app" || d != st.Packed(signature.Digest))
			return nil
		}
		w.lead()
		w.trust(w.key.Signer("k"))
		w.wantResult("hub/app", image, "VALID", allowed)
	})
}

func TestAPreviewWritesNothing(t *testing.T) {
	withHarness(t, func(w *harness) {
		image, signers := w.signed(app, "a"), []*metav1.Signer{w.key.Signer("k")}
		verdict, err := w.Examine(w.t.Context(), app, st.Packed(image.Digest), signers)
		if all := verdict.GetJudgements(); err != nil || len(all) != 1 || string(all[0].GetSigner()) != string(meta.SignerID(signers[0])) {
			t.Errorf("got %v, %v", verdict, err)
		}
		w.wantResult(app, image, "no row", allowed)
		if _, err := w.Examine(w.t.Context(), "other", st.Packed(image.Digest), signers); meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			t.Errorf("got %v for an image that is not there", err)
		}
	})
}

func TestBacklogOverflowTriggersSweep(t *testing.T) {
	for name, note := range map[string]func(*backlog, image){
		"due":   (*backlog).add,
		"later": func(a *backlog, i image) { a.done(i, time.Now().Add(time.Minute)) },
	} {
		a := newBacklog()
		for n := range maxTracked + 1 {
			note(a, image{repository: app, digest: meta.Digest(fmt.Sprint(n))})
		}
		a.promoteDue(time.Now().Add(time.Minute))
		if n := a.queue.Len(); n != maxTracked || a.currentSweep() != nil {
			t.Errorf("%s: %d images are noted, or a sweep began at once", name, n)
		}
		a.promoteDue(time.Now().Add(overflowDelay))
		if s := a.currentSweep(); s == nil || !s.several {
			t.Errorf("%s: got the sweep %v", name, s)
		}
	}
}

func TestHangingImagesDoNotDelayOtherTagUpdates(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trust(w.key.Signer("k"))
		w.hangs.Store(digest.FromString("hangs"))
		for i := range 3 * urgentWorkers {
			image := w.Image(app, fmt.Sprint(i))
			w.Attach(app, image, st.Bundle, st.Layer{MediaType: st.Bundle, Body: []byte("hangs")})
			w.requestVerification(app, image)
		}
		time.Sleep(4 * verifyTimeout)
		for i := range 3 {
			good := w.signed(app, fmt.Sprint("good", i))
			w.requestVerification(app, good)
			w.settle()
			w.wantResult(app, good, "VALID", allowed)
		}
	})
}
