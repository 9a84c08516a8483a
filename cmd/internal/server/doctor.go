package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
)

// openDoctor creates the node's side of `pontoon doctor`, and registers the leader job that compares the nodes' settings.
func (r *registry) openDoctor(context.Context) error {
	c := doctor.Config{
		Cluster: r.node, InUse: r.cfg, Settings: &r.settings, Status: r.Status,
		Htpasswd: r.htpasswdDigest, RemoteNotices: r.remotes.LocalNotices,
		LayerBucket: r.store.bucket, BackupBucket: r.backup.bucket, Now: r.faults.Now(), NodeStatus: r.nodeStatus,
	}
	if r.hasReplica() {
		c.ReplicaBucket = r.roles.stores[1].bucket
	}
	c.RegionBucket = func(region string) *bucket.Bucket { return r.regionStores[region].bucket }
	r.doctor = doctor.NewNode(c)
	r.node.Lead(cluster.Duty{Name: "shared-settings", Run: r.watchSharedSettings})
	return nil
}
