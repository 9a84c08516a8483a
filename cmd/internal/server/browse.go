package server

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// configurations opens blobs for the descriptions of images.
func (r *registry) configurations() anatomy.Open {
	read := r.blobReader(&storeFront{r.store.blobs, r.same.Admit, r.store.explain})
	return func(ctx context.Context, blob *metav1.Blob) (io.ReadCloser, error) { return read(ctx, blob, 0) }
}
