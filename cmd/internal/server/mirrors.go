package server

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/api"
	apipush "github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/mirror"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openMirrors needs r.oci. Layers are read past the cache, which a first run would fill with what nobody pulls.
func (r *registry) openMirrors(ledger meta.Ledger, own blobs.Source, metrics *api.Metrics) error {
	r.mirrors = mirror.New(mirror.Config{
		Ledger: ledger, Log: r.log, Remote: r.remotes.Client, HasUser: r.auth.HasUser, ReadOnly: r.cfg.ReadOnly(),
		Into: func(repository string, by *metav1.Envelope) mirror.Pusher {
			return r.oci.Pusher().Into(repository, apipush.Caller{Envelope: by})
		},
		Open: r.blobReader(own),
	})
	r.node.Lead(cluster.Duty{Name: "mirrors", Run: func(ctx context.Context, _ cluster.Leadership) error { return r.mirrors.Lead(ctx) }})
	return metrics.WatchMirrors(r.mirrors.Figures)
}

// blobReader opens blobs from an offset, in whichever store they are.
func (r *registry) blobReader(own blobs.Source) func(context.Context, *metav1.Blob, int64) (io.ReadCloser, error) {
	return func(ctx context.Context, blob *metav1.Blob, offset int64) (_ io.ReadCloser, err error) {
		store := own
		if blob.GetStore() != r.store.name {
			if store, err = r.stores.Source(blob.GetStore()); err != nil {
				return nil, err
			}
		}
		return store.Open(ctx, blob.GetKey(), offset, blob.GetSize()-offset)
	}
}
