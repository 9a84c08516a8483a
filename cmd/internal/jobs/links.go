package jobs

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
)

// pingTimeout allows for a new connection to another region.
const pingTimeout = 1500 * time.Millisecond

// BrokenLinks asks the reachable voting followers to call the leader and each other, because Raft's heartbeats test only the leader's
// outbound connections. For each member, it returns the IDs of the voters that the member cannot reach.
func (n Node) BrokenLinks(ctx context.Context, members []*adminv1.Member) [][]string {
	ctx, cancel := context.WithTimeout(ctx, callTimeout+pingTimeout)
	defer cancel()
	var voters []string
	for _, m := range members {
		if m.GetVoter() && m.GetReachable() {
			voters = append(voters, m.GetId())
		}
	}
	broken := make([][]string, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		if m.GetId() == n.ID || m.GetLeader() || !slices.Contains(voters, m.GetId()) {
			continue
		}
		calls.Go(func() {
			if conn, err := n.Dial(m.GetId()); err == nil { // Collect reports a member that does not respond.
				res, _ := checkupv1.NewJobHealthServiceClient(conn).ListJobs(ctx, &checkupv1.ListJobsRequest{Ping: voters})
				broken[i] = res.GetUnreachable()
			}
		})
	}
	calls.Wait()
	return broken
}

// ping calls the other nodes among ids, and returns those that do not respond in time.
func (n Node) ping(ctx context.Context, ids []string) []string {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	failed := make([]string, len(ids))
	var calls sync.WaitGroup
	for i, id := range ids {
		if id == n.ID {
			continue
		}
		calls.Go(func() {
			conn, err := n.Dial(id)
			if err == nil {
				_, err = checkupv1.NewCheckupServiceClient(conn).Clock(ctx, &checkupv1.ClockRequest{}, grpc.WaitForReady(true))
			}
			if err != nil && status.Code(err) != codes.Unimplemented {
				failed[i] = id
			}
		})
	}
	calls.Wait()
	return slices.DeleteFunc(failed, func(id string) bool { return id == "" })
}
