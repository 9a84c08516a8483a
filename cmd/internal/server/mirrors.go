package server

import (
	"context"

	apipush "github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/cluster/mirror"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openMirrors creates the mirrors and registers their leader job. It needs r.oci. Mirrors bypass the layer cache, because
// their first run would fill it with layers that no client pulls.
func (r *registry) openMirrors(context.Context) error {
	mirrors := mirror.New(mirror.Config{
		Ledger: r.ledger, Log: r.log, Remote: r.outbound.remotes.Client, ReadOnly: r.cfg.ReadOnly(),
		HasUser: r.auth.HasUser, Sources: r.auth.Sources,
		Into: func(repository string, by *metav1.Envelope) mirror.Pusher {
			return r.oci.Pusher().Into(repository, apipush.Caller{Envelope: by})
		},
		Open: r.storage.OpenBlob, Sealer: r.secrets.trust, Exported: r.audit.RecordExport,
	})
	r.adminConfig.Mirrors, r.adminConfig.Sides = mirrors, mirrors
	addLeaderJob(r.node, "mirrors", mirrors.Lead)
	return r.metrics.WatchMirrors(mirrors.Figures)
}
