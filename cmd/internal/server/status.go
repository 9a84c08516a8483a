package server

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Status implements admin.Members. It adds the jobs of all members and the protection to the node's status.
func (r *registry) Status(ctx context.Context) (*adminv1.GetStatusResponse, error) {
	out := r.nodeStatus(ctx)
	out.Jobs = r.jobHealth().Collect(ctx, out.GetMembers())
	jobs.ExplainChecks(out.GetNode(), out.GetJobs())
	out.Protection = r.backup.verification.Status(ctx)
	regions, _ := r.readRegions(ctx) // A node without metadata has a status too.
	r.addMemberLosses(out, regions)
	return out, nil
}

// nodeStatus combines the status of the Raft node, the health checks and the store.
func (r *registry) nodeStatus(ctx context.Context) *adminv1.GetStatusResponse {
	s, report := r.node.Status(ctx), r.health.Report(ctx)
	node := &adminv1.NodeStatus{
		Id:            s.NodeID,
		Name:          r.cfg.Cluster.NodeName,
		Release:       r.process.Release,
		Started:       timestamppb.New(r.started),
		Ready:         report.Ready && r.registryURL() != "",
		AppliedIndex:  s.Applied,
		RegistryUrl:   r.registryURL(),
		Store:         r.store.current().description,
		DataDirectory: r.cfg.Cluster.DataDir,
		Phase:         s.Phase,
		Due:           DueTasks(r.cfg, r.node, time.Now()),
	}
	if s.Fresh >= 0 {
		node.Fresh = durationpb.New(s.Fresh)
	}
	if expiry := r.server.CertificateExpiry(); !expiry.IsZero() {
		node.CertificateExpires = timestamppb.New(expiry)
	}
	for _, c := range report.Checks {
		node.Checks = append(node.Checks, &adminv1.Check{Name: c.Name, Ok: c.OK, Detail: c.Error, TimedOut: c.TimedOut})
	}
	out := &adminv1.GetStatusResponse{Node: node, Cluster: &adminv1.ClusterStatus{
		Id: s.ClusterID, Name: r.cfg.Cluster.Name, Epoch: s.Epoch, Incarnation: s.Incarnation, Version: s.Version,
		Term: s.Term, Leader: s.LeaderID, Voters: int32(countVoters(s)), FailureTolerance: int32(s.FailureTolerance), Missing: s.Missing,
	}}
	out.Members = membersToProto(s.Members)
	for _, e := range s.Elections {
		election := &adminv1.Election{Term: e.Term, At: timestamppb.New(e.At), Node: e.NodeID, Cause: string(e.Cause)}
		if e.Silence > 0 {
			election.Silence = durationpb.New(e.Silence)
		}
		out.Cluster.Elections = append(out.Cluster.Elections, election)
	}
	if r.fleet != nil {
		out.Agents = r.fleet.Summary(ctx)
	}
	out.Store = r.gc.status()
	r.addScrubStatus(ctx, out.Store, s.Version)
	return out
}

func membersToProto(members []cluster.Member) (out []*adminv1.Member) {
	for _, m := range members {
		out = append(out, memberToProto(m))
	}
	return out
}

func memberToProto(m cluster.Member) *adminv1.Member {
	out := &adminv1.Member{
		Id: m.GetId(), Name: m.GetName(), Address: m.GetAddress(), Release: m.GetRelease(),
		Voter: m.Voter, Leader: m.Leader, Reachable: m.Reachable, AppliedIndex: m.Applied, Lag: m.Lag,
		Problem: m.Problem, Region: m.GetRegion(),
	}
	out.MinVersion, out.MaxVersion = m.GetMinVersion(), m.GetMaxVersion()
	if m.DiskSize > 0 {
		out.Disk = &adminv1.Disk{Size: m.DiskSize, Free: m.DiskFree, Low: m.LowOnSpace}
	}
	if m.LowOnSpace {
		out.WriteProblem = "has too little disk space"
	}
	if m.Contact > 0 {
		out.Contact = durationpb.New(m.Contact)
	}
	if m.Heard >= 0 {
		out.LastContact = durationpb.New(m.Heard)
	}
	return out
}

func countVoters(s cluster.Status) (n int) {
	for _, m := range s.Members {
		if m.Voter {
			n++
		}
	}
	return n
}
