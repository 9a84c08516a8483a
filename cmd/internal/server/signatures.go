package server

import (
	"context"
	"errors"
	"io"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/census"
	"github.com/pontoon-registry/pontoon/cluster/examine"
	"github.com/pontoon-registry/pontoon/cluster/signature"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openExaminer reads signatures past the cache, since each is read once. It needs r.proxy.
func (r *registry) openExaminer(context.Context) error {
	read := r.blobReader(r.clientStore)
	r.examiner = examine.New(examine.Config{
		Ledger: r.ledger, Log: r.log, FetchLayers: r.proxy.FetchLayers,
		Open: func(ctx context.Context, blob *metav1.Blob) (io.ReadCloser, error) { return read(ctx, blob, 0) },
	})
	addLeaderJob(r.node, "examine", r.examiner.Lead)
	return nil
}

// signatures is what the operators' API needs for a policy.
func (r *registry) signatures() *admin.Signatures {
	return &admin.Signatures{Check: signature.Check, Examine: r.examiner.Examine}
}

// leadCensus gives the node the duty to count images for the metrics. It needs r.examiner.
func (r *registry) openCensus(context.Context) error {
	c := &census.Census{Ledger: r.ledger}
	addLeaderJob(r.node, "census", c.Lead)
	return errors.Join(r.metrics.WatchCensus(c.Figures), r.metrics.WatchExaminer(func() api.ExaminerFigures { return r.examiner.Figures() }))
}
