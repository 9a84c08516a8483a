package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Scrub reports the state of the scrub.
type Scrub interface {
	// Status returns the state in v, with a page of the damaged layers after the given digest, which may be empty.
	Status(v *meta.View, after meta.Digest) (*adminv1.ScrubStatus, error)
}

// scrubService implements ScrubService.
type scrubService struct {
	ledger meta.Ledger
	scrub  Scrub
}

func (s scrubService) GetScrub(ctx context.Context, req *adminv1.GetScrubRequest) (*adminv1.GetScrubResponse, error) {
	out := &adminv1.GetScrubResponse{}
	return out, viewAsCaller(ctx, s.ledger, policy.Everything, func(v callerView) (err error) {
		var after meta.Digest
		if req.GetAfter() != "" {
			after, err = meta.ParseDigest(req.GetAfter())
		}
		if err == nil && s.scrub != nil {
			out.Scrub, err = s.scrub.Status(v.View, after)
		}
		return err
	})
}

func (s scrubService) StartScrub(ctx context.Context, _ *adminv1.StartScrubRequest) (*adminv1.StartScrubResponse, error) {
	result, err := propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_RequestScrub{RequestScrub: &metav1.RequestScrub{}}})
	return &adminv1.StartScrubResponse{Index: result.GetIndex()}, err
}

func (s scrubService) CancelScrub(ctx context.Context, _ *adminv1.CancelScrubRequest) (*adminv1.CancelScrubResponse, error) {
	_, err := propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_RequestScrub{RequestScrub: &metav1.RequestScrub{Cancel: true}}})
	return &adminv1.CancelScrubResponse{}, err
}
