package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
)

// openDoctor creates the node's side of `pontoon doctor`, and registers the leader job that compares the nodes' settings.
func (r *registry) openDoctor(context.Context) error {
	c := doctor.Config{
		Cluster: r.node, InUse: r.cfg, Settings: &r.settings.source, Status: r.status.Status,
		Htpasswd: r.htpasswdDigest, RemoteNotices: r.outbound.remotes.LocalNotices,
		Now: r.process.faults.Now(), NodeStatus: r.status.nodeStatus, CurrentUsers: r.auth.CurrentUsers,
	}
	r.storage.ConfigureDoctor(&c)
	r.doctor = doctor.NewNode(c)
	r.node.Lead(cluster.Duty{Name: "shared-settings", Run: r.watchSharedSettings})
	return nil
}
