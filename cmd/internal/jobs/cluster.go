package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// callTimeout limits the calls to other nodes.
const callTimeout = time.Second

// Node serves the health of a node's jobs, and collects that of other nodes. It is safe for concurrent use.
type Node struct {
	checkupv1.UnimplementedJobHealthServiceServer
	ID, Name string
	// Region is set if the node's store is one of several regional stores.
	Region   string
	Registry *health.Registry
	// Dial returns the connection to the node with the given ID.
	Dial func(id string) (grpc.ClientConnInterface, error)
}

// NewNode returns the Node of a cluster member whose jobs run in registry.
func NewNode(c *config.Config, member *cluster.Node, registry *health.Registry) Node {
	dial := func(id string) (grpc.ClientConnInterface, error) {
		host := member.Transport()
		if host == nil {
			return nil, errors.New("this node has no cluster listener")
		}
		return host.Conn(id, transport.Control)
	}
	node := Node{ID: member.ID(), Name: c.Cluster.NodeName, Registry: registry, Dial: dial}
	if len(c.Regions) > 1 {
		node.Region = c.Cluster.Region
	}
	return node
}

// Register provides the health of this node's jobs to other nodes, and that of its own and the leader's jobs as metrics.
func (n Node) Register(member *cluster.Node, m *metrics.Registry, scrapeTimeout time.Duration) error {
	if host := member.Transport(); host != nil {
		checkupv1.RegisterJobHealthServiceServer(host.Registrar(), n)
	}
	return m.WatchJobs(func() []*adminv1.JobHealth {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		leader := member.LeaderID() // Every other follower is scraped too.
		return n.Collect(ctx, []*adminv1.Member{{Id: leader, Leader: true, Reachable: leader != ""}})
	})
}

// ListJobs implements JobHealthService.
func (n Node) ListJobs(ctx context.Context, req *checkupv1.ListJobsRequest) (*checkupv1.ListJobsResponse, error) {
	if len(req.GetPing()) > 0 {
		return &checkupv1.ListJobsResponse{Unreachable: n.ping(ctx, req.GetPing())}, nil
	}
	return &checkupv1.ListJobsResponse{Jobs: n.local(ctx)}, nil
}

func (n Node) local(ctx context.Context) []*adminv1.JobHealth {
	all := Local(ctx, n.Registry, n.Name)
	for _, r := range reportsOf(all) {
		if n.Region != "" && r.GetResource() == Store {
			r.Resource = Region + n.Region
		}
	}
	return all
}

// Collect returns the jobs of this node and of the reachable members, ordered by name and node, with their problems grouped.
func (n Node) Collect(ctx context.Context, members []*adminv1.Member) []*adminv1.JobHealth {
	lists, errs := make([][]*adminv1.JobHealth, len(members)), make([]error, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		if m.GetId() != n.ID && m.GetReachable() {
			calls.Go(func() { lists[i], errs[i] = n.fetch(ctx, m.GetId()) })
		}
	}
	out := n.local(ctx)
	calls.Wait()

	var unknown []health.Problem
	if !slices.ContainsFunc(members, func(m *adminv1.Member) bool { return m.GetLeader() && m.GetReachable() }) {
		unknown = append(unknown, health.Problem{Message: "the health of the leader's jobs is unknown, because no leader is reachable"})
	}
	for i, m := range members {
		out = append(out, lists[i]...)
		if errs[i] != nil {
			text := "the health of the jobs on " + cmp.Or(m.GetName(), m.GetId()) + " is unknown: " + status.Convert(errs[i]).Message()
			unknown = append(unknown, health.Problem{Message: text})
		}
	}
	if len(unknown) > 0 {
		out = append(out, describe(health.Status{Name: collection, Problems: unknown}, n.Name))
	}
	slices.SortStableFunc(out, func(a, b *adminv1.JobHealth) int {
		return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetNode(), b.GetNode()))
	})
	group(out)
	return out
}

// fetch returns the jobs of another node, or none if its release does not report them.
func (n Node) fetch(ctx context.Context, id string) ([]*adminv1.JobHealth, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := n.Dial(id)
	if err != nil {
		return nil, err
	}
	res, err := checkupv1.NewJobHealthServiceClient(conn).ListJobs(ctx, &checkupv1.ListJobsRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	}
	return res.GetJobs(), err
}
