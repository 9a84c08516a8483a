package server

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/examine"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openExaminer reads signatures past the cache, since each is read once. It needs r.proxy.
func (r *registry) openExaminer(ledger meta.Ledger, own blobs.Source) {
	read := r.blobReader(own)
	r.examiner = examine.New(examine.Config{
		Ledger: ledger, Log: r.log, FetchLayers: r.proxy.FetchLayers,
		Open: func(ctx context.Context, blob *metav1.Blob) (io.ReadCloser, error) { return read(ctx, blob, 0) },
	})
	r.node.Lead(cluster.Duty{Name: "examine", Run: func(ctx context.Context, _ cluster.Leadership) error { return r.examiner.Lead(ctx) }})
}
