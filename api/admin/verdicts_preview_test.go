package admin

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// previewDenial returns a user's preview of a policy that denies all pulls.
func (f *accessFixture) previewDenial(who string) *pullPreview {
	rules := &metav1.VerdictPolicy{
		Signers:      []*metav1.Signer{{Name: "ci", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "ci"}}}},
		Requirements: []*metav1.Requirement{{Name: "r", Repositories: []string{"**"}, Signers: []string{"ci"}, RefusePulls: true}},
	}
	view := func(fn func(callerView) error) error {
		return viewAsCaller(withIdentity(f.t.Context(), f.ids[who]), f.ledger, "", fn)
	}
	set := &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: rules}}
	return verdictService{}.newPullPreview(view, &metav1.Command{Kind: set})
}

func TestPreviewOmitsRepositoriesThatTheCallerMayNotReview(t *testing.T) {
	f := newAccessFixture(t)
	for who, tags := range map[string]int64{"root": 3, "lead": 2} {
		got, err := f.previewDenial(who).run(t.Context(), time.Hour)
		if err != nil || got.GetDenied() != tags || strings.Contains(got.String(), "hidden") != (who == "root") {
			t.Errorf("%s: got %v, %v", who, got, err)
		}
		got, err = f.previewDenial(who).run(t.Context(), 0)
		if err != nil || got.GetUnchecked() != 2*tags { // each tag has its own manifest
			t.Errorf("%s after a timeout: got %v, %v", who, got, err)
		}
	}
}

func TestEachPhaseOfAPreviewStopsWhenTheCallerLeaves(t *testing.T) {
	f := newAccessFixture(t)
	p := f.previewDenial("root")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	images := []unverifiedImage{{Image: meta.Image{Repository: "pay/api", Digest: f.put(t, "pay/api", "new", nil, "")}}}
	for _, err := range []error{p.verifyAndRecord(ctx, images, nil), p.countUnchecked(ctx)} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
	}
}
