package server

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// serveJobHealth provides the health of this node's jobs to other nodes and as metrics.
func (r *registry) serveJobHealth() error {
	if host := r.node.Transport(); host != nil {
		checkupv1.RegisterJobHealthServiceServer(host.Registrar(), r.jobHealth())
	}
	return r.metrics.WatchJobs(func() []*adminv1.JobHealth {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		return r.jobHealth().WithLeader(ctx, r.node.LeaderID()) // every other follower is scraped too
	})
}

func (r *registry) jobHealth() jobs.Node {
	dial := func(id string) (grpc.ClientConnInterface, error) {
		host := r.node.Transport()
		if host == nil {
			return nil, errors.New("this node has no cluster listener")
		}
		return host.Conn(id, transport.Control)
	}
	node := jobs.Node{ID: r.node.ID(), Name: r.cfg.Cluster.NodeName, Registry: &r.jobs, Dial: dial}
	if len(r.cfg.Regions) > 1 {
		node.Region = r.cfg.Cluster.Region
	}
	return node
}

// storageJobs returns the jobs of all reachable members that `pontoon storage status` shows.
func (r *registry) storageJobs(ctx context.Context) []*adminv1.JobHealth {
	var members []*adminv1.Member
	for _, m := range r.node.Status(ctx).Members {
		members = append(members, memberToProto(m))
	}
	return jobs.OfStorage(r.jobHealth().Collect(ctx, members))
}
