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

// world is a registry whose leader examines, with a store that may fail, or hang for one blob.
type world struct {
	*st.Registry
	*Examiner
	t     *testing.T
	key   st.Key
	down  atomic.Bool
	hangs atomic.Value
	// depose ends the duty.
	depose func()
	// fetchLayers is that of the next term.
	fetchLayers func(context.Context, string, meta.Digest) error
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Registry: st.NewRegistry(t), t: t, key: st.NewKey(t)}
		w.lead()
		defer func() { w.depose() }()
		test(w)
	})
}

func (w *world) open(ctx context.Context, b *metav1.Blob) (io.ReadCloser, error) {
	if hangs, ok := w.hangs.Load().(digest.Digest); ok && strings.HasSuffix(b.GetKey(), hangs.String()) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if w.down.Load() {
		return nil, errors.New("the store is down")
	}
	return w.Open(ctx, b)
}

func (w *world) lead() {
	e := New(Config{Ledger: w.Solo, Open: w.open, FetchLayers: w.fetchLayers, Log: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(w.t.Context())
	var duty sync.WaitGroup
	duty.Go(func() {
		if err := e.Lead(ctx); err != nil {
			w.t.Error(err)
		}
	})
	w.Examiner, w.depose = e, func() { cancel(); duty.Wait() }
}

func (w *world) view(fn func(*meta.View) error) {
	w.t.Helper()
	st.Must(w.t, w.View(w.t.Context(), meta.Read{}, fn))
}

func (w *world) index() (index uint64) {
	w.view(func(v *meta.View) error { index = v.Index(); return nil })
	return index
}

// settle leaves time for a few looks.
func (w *world) settle() { time.Sleep(4 * lookEvery); synctest.Wait() }

// trust sets a policy under which prod needs all of these signers.
func (w *world) trust(signers ...*metav1.Signer) {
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

func (w *world) signed(repository, name string) ocispec.Descriptor {
	image := w.Image(repository, name)
	w.Attach(repository, image, "", w.key.Signs(image))
	return image
}

// has compares the results in the row of an image, or "no row", and what a move onto it would be told.
func (w *world) has(repository string, image ocispec.Descriptor, results string, move metav1.Kind) {
	w.t.Helper()
	got, refusal := "no row", error(nil)
	w.view(func(v *meta.View) error {
		verdict, err := v.Verdict(repository, st.Packed(image.Digest))
		if refusal = v.MayMove(repository, "prod", st.Packed(image.Digest), time.Now().UnixNano()); verdict != nil {
			got = ""
		}
		for _, j := range verdict.GetJudgements() {
			got = strings.TrimSpace(got + " " + strings.TrimPrefix(j.GetResult().String(), "SIGNATURE_RESULT_"))
		}
		return err
	})
	if got != results || (refusal == nil) != (move == moves) || refusal != nil && meta.KindOf(refusal) != move {
		w.t.Fatalf("%s: got %q and %v, want %q and %v", repository, got, refusal, results, move)
	}
}

const moves, refused, waits = metav1.Kind_KIND_UNSPECIFIED, metav1.Kind_KIND_DENIED, metav1.Kind_KIND_PENDING

// silent fails if anything is written within an hour.
func (w *world) silent() {
	w.t.Helper()
	before := w.index()
	if time.Sleep(time.Hour); w.index() != before {
		w.t.Errorf("%d commands were written", w.index()-before)
	}
}

func (w *world) want(repository string, image ocispec.Descriptor) {
	w.Do(`want_examinations {wanted {examination: EXAMINATION_SIGNATURES repository: %q digest: %+q}}`, repository, st.Packed(image.Digest).Bytes())
}

func (w *world) wanted() (n int) {
	w.view(func(v *meta.View) error {
		all, err := v.Wanted(metav1.Examination_EXAMINATION_SIGNATURES, 10)
		n = len(all)
		return err
	})
	return n
}

func TestWithoutSignersNothingIsWrittenOrFollowed(t *testing.T) {
	inWorld(t, func(w *world) {
		image := w.signed(app, "a")
		w.silent()
		w.trust(w.key.Signer("k"))
		w.has(app, image, "VALID", moves)
		w.silent()

		w.trust()
		w.signed(app, "b")
		w.silent()
		w.view(func(v *meta.View) error {
			_, found, err := v.Followers().Cursor("", follower)
			if found {
				t.Error("events are still kept for the examiner")
			}
			return err
		})
	})
}

func TestAnImageIsExaminedWhenASignatureComesOrGoes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.trust(w.key.Signer("k"))
		image := w.Image(app, "a")
		w.settle()
		w.has(app, image, "no row", refused)

		w.Attach(app, image, "", st.NewKey(t).Signs(image))
		w.settle()
		w.has(app, image, "UNTRUSTED", refused)
		referrer := w.Attach(app, image, st.CosignArtifact, w.key.Signs(image))
		w.settle()
		w.has(app, image, "VALID UNTRUSTED", moves)

		w.Do(`delete_tag {repository: %q tag: %q}`, app, st.TagOf(image))
		w.settle()
		w.has(app, image, "VALID", moves)
		w.Do(`delete_manifest {repository: %q digest: %+q}`, app, st.Packed(referrer.Digest).Bytes())
		w.settle()
		w.has(app, image, "", refused)

		w.Attach("late", image, st.CosignArtifact, w.key.Signs(image))
		w.settle()
		w.Image("late", "a")
		w.settle()
		w.has("late", image, "VALID", moves)
	})
}

func TestANewSignerHasEveryImageExamined(t *testing.T) {
	inWorld(t, func(w *world) {
		w.trust(st.NewKey(t).Signer("k"))
		all := map[image]ocispec.Descriptor{}
		for n := range 3 * sweepStep / 2 {
			repository := []string{"a", "a", "a", "a/b", "z"}[n%5] // the first has more than a step
			d := w.signed(repository, fmt.Sprint(n))
			all[image{repository, st.Packed(d.Digest)}] = d
		}
		w.settle()
		w.trust(w.key.Signer("k"))
		for i, d := range all {
			w.has(i.repository, d, "VALID", moves)
		}
		if got, want := w.Figures(), (Figures{Examined: uint64(2 * len(all))}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestAVerdictFollowsItsCertificateInTimeAndOverAChangeOfLeader(t *testing.T) {
	inWorld(t, func(w *world) {
		ca, image := st.NewAuthority(t), w.Image(app, "a")
		w.Attach(app, image, "", w.key.Signs(image, ca.Certify(w.key, time.Now().Add(time.Hour), time.Now().Add(2*time.Hour))))
		w.trust(ca.Signer("ca"))
		w.has(app, image, "UNTRUSTED", refused)
		time.Sleep(time.Hour)
		w.has(app, image, "VALID", moves)
		w.depose()
		w.lead()
		time.Sleep(time.Hour)
		w.has(app, image, "EXPIRED", refused)
		w.silent()
	})
}

func TestAStoreThatFailsLeavesAnImageNotExaminedUntilItIsBack(t *testing.T) {
	inWorld(t, func(w *world) {
		w.trust(w.key.Signer("k"))
		w.down.Store(true)
		idle, urgent := w.signed(app, "a"), w.signed(app, "b")
		w.want(app, urgent)
		w.settle()
		w.silent()
		w.has(app, idle, "no row", waits)
		if f := w.Figures(); f.Failing != 2 || f.Failed == 0 || f.Failed > uint64(time.Hour/retryWanted)+100 {
			t.Errorf("got %+v, want two images that fail, with pauses", f)
		}
		w.down.Store(false)
		time.Sleep(retryWanted + 2*lookEvery)
		w.has(app, urgent, "VALID", moves)
		time.Sleep(retryMost)
		w.has(app, idle, "VALID", moves)
		if f := w.Figures(); f.Failing != 0 {
			t.Errorf("got %+v", f)
		}
	})
}

func TestALostSignatureBlocksOnlyWhoNeedsIt(t *testing.T) {
	inWorld(t, func(w *world) {
		image, other := w.signed(app, "a"), st.NewKey(t)
		w.Attach(app, image, st.Bundle, st.Layer{MediaType: st.Bundle, Body: []byte("lost")})
		w.Blobs.Delete(digest.FromString("lost").String())
		w.trust(w.key.Signer("k"))
		w.has(app, image, "VALID INVALID", moves)
		w.trust(w.key.Signer("k"), other.Signer("other"))
		w.has(app, image, "VALID INVALID", waits)
		if w.silent(); w.Figures().Failing != 1 {
			t.Errorf("got %+v, want an image that fails", w.Figures())
		}
		w.Blobs.Store(digest.FromString("lost").String(), []byte("lost"))
		time.Sleep(retryMost + 2*lookEvery)
		w.has(app, image, "VALID INVALID", refused)
	})
}

func TestWhatAMoveWaitsForOvertakesAllElse(t *testing.T) {
	inWorld(t, func(w *world) {
		w.trust(w.key.Signer("k"))
		w.hangs.Store(digest.FromBytes(st.Payload(w.Image(app, "stuck"))))
		w.want(app, w.signed(app, "stuck"))
		w.settle()
		idle, urgent := w.signed(app, "a"), w.signed(app, "b")
		w.want(app, urgent)
		w.want(app, w.Image(app, "unsigned"))
		w.settle()
		w.has(app, urgent, "VALID", moves)
		w.want(app, urgent) // by a node that was behind
		w.settle()
		w.has(app, urgent, "VALID", moves)
		w.has(app, idle, "no row", waits)
		if n := w.wanted(); n != 1 {
			t.Errorf("%d examinations are still wanted, and one is stuck", n)
		}
		time.Sleep(examineTime)
		w.has(app, idle, "VALID", moves)
	})
}

func TestNothingIsLostWithEventsOrWithALeader(t *testing.T) {
	inWorld(t, func(w *world) {
		w.trust(w.key.Signer("k"))
		time.Sleep(lookEvery / 4) // between two looks
		missed := w.signed(app, "a")
		w.Do(`trim_events {before: %d limit: 1000}`, w.index()+1)
		w.settle()
		w.has(app, missed, "VALID", moves)

		w.down.Store(true)
		dropped := w.signed(app, "b")
		w.settle() // the cursor passes it
		w.depose()
		w.down.Store(false)
		w.lead()
		w.settle()
		w.has(app, dropped, "VALID", moves)
	})
}

func TestSignaturesInAPullThroughCacheAreCompletedAndVerified(t *testing.T) {
	inWorld(t, func(w *world) {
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
		w.has("hub/app", image, "VALID", moves)
	})
}

func TestAPreviewWritesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		image, signers := w.signed(app, "a"), []*metav1.Signer{w.key.Signer("k")}
		verdict, err := w.Examine(w.t.Context(), app, st.Packed(image.Digest), signers)
		if all := verdict.GetJudgements(); err != nil || len(all) != 1 || string(all[0].GetSigner()) != string(meta.SignerID(signers[0])) {
			t.Errorf("got %v, %v", verdict, err)
		}
		w.has(app, image, "no row", moves)
		if _, err := w.Examine(w.t.Context(), "other", st.Packed(image.Digest), signers); meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			t.Errorf("got %v for an image that is not there", err)
		}
	})
}

func TestWhatTheAgendaHasNoRoomForIsFoundByASweep(t *testing.T) {
	for name, note := range map[string]func(*agenda, image){
		"due":   (*agenda).add,
		"later": func(a *agenda, i image) { a.done(i, time.Now().Add(time.Minute)) },
	} {
		a := newAgenda()
		for n := range maxNoted + 1 {
			note(a, image{app, meta.Digest(fmt.Sprint(n))})
		}
		a.ripen(time.Now().Add(time.Minute))
		if n := a.queue.Len(); n != maxNoted || a.sweeping() != nil {
			t.Errorf("%s: %d images are noted, or a sweep began at once", name, n)
		}
		a.ripen(time.Now().Add(overflowPause))
		if s := a.sweeping(); s == nil || !s.all {
			t.Errorf("%s: got the sweep %v", name, s)
		}
	}
}

func TestImagesThatHangAgainAndAgainDelayNoOtherMove(t *testing.T) {
	inWorld(t, func(w *world) {
		w.trust(w.key.Signer("k"))
		w.hangs.Store(digest.FromString("hangs"))
		for i := range 3 * wantedAtOnce {
			image := w.Image(app, fmt.Sprint(i))
			w.Attach(app, image, st.Bundle, st.Layer{MediaType: st.Bundle, Body: []byte("hangs")})
			w.want(app, image)
		}
		time.Sleep(4 * examineTime)
		for i := range 3 {
			good := w.signed(app, fmt.Sprint("good", i))
			w.want(app, good)
			w.settle()
			w.has(app, good, "VALID", moves)
		}
	})
}
