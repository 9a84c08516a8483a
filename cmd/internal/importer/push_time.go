package importer

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// pushTime returns the push time that the source reports for a tag, or else an estimate. The estimate reads the copy in
// Pontoon rather than the source, because other registries rate-limit pulls.
func (r *run) pushTime(ctx context.Context, im transfer.Image, m transfer.Manifest) (*metav1.PushTime, error) {
	if source, ok := r.source.(*registry); ok && !r.undatedSource.Load() {
		switch state, err := source.Inspect(ctx, im.From, im.Tag); {
		case transfer.Passing(err):
			return nil, err
		case err != nil, state.Digest != m.Digest: // the comparison reports a tag that has changed
		case state.Pushed != nil:
			return state.Pushed, nil
		default:
			r.undatedSource.Store(true)
		}
	}
	return transfer.EstimatePushTime(ctx, r.target, im.To, m)
}
