package examine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"

	st "github.com/pontoon-registry/pontoon/cluster/signtest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// trustIn sets a project's policy, under which the tag prod requires a signature by key.
func (w *harness) trustIn(project string, key st.Key) {
	w.t.Helper()
	var old *metav1.VerdictPolicy
	w.view(func(v *meta.View) (err error) { old, err = v.ProjectPolicy(project); return err })
	w.Do(`set_project_policy {project: %q revision: %d policy {signers {name: "k" key {pem: %q}}
		requirements {name: "signed" repositories: "%[1]s/**" tags: "prod" signers: "k"}}}`, project, old.GetRevision(), key.PEM())
	w.settle()
}

func TestProjectSignersCauseWorkOnlyInTheirProject(t *testing.T) {
	withHarness(t, func(w *harness) {
		own, before, after := w.signed(app, "a"), w.signed("bank/app", "a"), w.signed("teams/app", "a")
		w.trustIn("team", st.NewKey(t))
		w.wantResult(app, own, "UNTRUSTED", denied)
		w.wantResult("bank/app", before, "no row", allowed)

		w.trustIn("bank", w.key)
		w.trustIn("teams", w.key)
		w.wantResult(app, own, "UNTRUSTED", denied)
		w.wantResult("bank/app", before, "VALID", allowed)
		for _, repository := range []string{"bank/app", "teams/app"} { // only a sweep would notice and replace these results
			w.Do(`put_verdict {repository: %q digest: %+q verdict {}}`, repository, st.Packed(own.Digest).Bytes())
		}
		w.trustIn("team", w.key)
		w.wantResult(app, own, "VALID", allowed)
		w.wantResult("bank/app", before, "", allowed)
		w.wantResult("teams/app", after, "", allowed)

		w.depose()
		w.lead()
		w.settle()
		w.wantResult("bank/app", before, "VALID", allowed)
		w.wantNoWrites()
	})
}

func TestPromotionRequestsTheSignersOfItsTarget(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trustIn("team", w.key)
		image := w.signed("staging/app", "a")
		var promote *metav1.Command
		var wanted []*metav1.Wanted
		w.view(func(v *meta.View) error {
			plan, err := meta.Promotion{From: "staging/app", Digest: st.Packed(image.Digest), Repository: app, Tag: "prod"}.Plan(v)
			st.Must(t, err)
			promote = &metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: plan.Steps[0]}}
			_, err = v.Try(promote)
			if rejection, ok := errors.AsType[*meta.Error](err); ok {
				wanted, err = v.Unasked(rejection)
			}
			return err
		})
		_, err := w.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_WantExaminations{WantExaminations: &metav1.WantExaminations{Wanted: wanted}}})
		st.Must(t, err)
		w.settle()
		_, err = w.Propose(t.Context(), promote)
		st.Must(t, err)
		w.wantResult(app, image, "VALID", allowed)
		w.wantResult("staging/app", image, "no row", allowed)
		w.settle()
		w.wantNoWrites()
	})
}

func TestSlowProjectDoesNotHoldUpTheOthers(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.trust(w.key.Signer("k"))
		w.hangs.Store(digest.FromBytes(st.Payload(w.Image("slow/app", "stuck"))))
		for n := range 5 * urgentWorkers {
			repository := fmt.Sprint("slow/app", n)
			w.requestVerification(repository, w.signed(repository, "stuck"))
		}
		w.settle()
		urgent := w.signed(app, "a")
		w.requestVerification(app, urgent)
		time.Sleep(verifyTimeout)
		w.wantResult(app, urgent, "VALID", allowed)
	})
}

func TestPreviewsTakeTurns(t *testing.T) {
	withHarness(t, func(w *harness) {
		var reading atomic.Int32
		var previews sync.WaitGroup
		image, release := w.signed(app, "a"), make(chan struct{})
		e := New(Config{Ledger: w.Solo, Open: func(ctx context.Context, b *metav1.Blob) (io.ReadCloser, error) {
			reading.Add(1)
			<-release
			return w.Open(ctx, b)
		}})
		for range maxPreviews + 1 {
			previews.Go(func() {
				if _, err := e.Examine(w.t.Context(), app, st.Packed(image.Digest), nil); err != nil {
					w.t.Error(err)
				}
			})
		}
		if synctest.Wait(); reading.Load() != maxPreviews {
			w.t.Errorf("%d previews run at once", reading.Load())
		}
		close(release)
		previews.Wait()
	})
}
