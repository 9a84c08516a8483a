package main

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/cmd/browse"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (a *app) browse() browse.Program {
	return browse.Program{Frame: a.frame(), Dial: func(ctx context.Context) (browse.Client, error) {
		c, err := a.dial(ctx)
		if err != nil {
			return browse.Client{}, err
		}
		return browse.Client{Repositories: c.repositories, Browse: c.browse}, nil
	}}
}

// configurations opens blobs for the descriptions of images.
func (r *registry) configurations() anatomy.Open {
	read := r.blobReader(&storeFront{r.store.blobs, r.same.Admit, r.store.explain})
	return func(ctx context.Context, blob *metav1.Blob) (io.ReadCloser, error) { return read(ctx, blob, 0) }
}
