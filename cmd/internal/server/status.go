package server

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/fleet"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/checks"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// statusService collects the data of `pontoon status`. It implements admin.Members and admin.Protection.
type statusService struct {
	cfg      *config.Config
	process  Process
	node     *cluster.Node
	pause    *outdated.Guard
	jobs     jobs.Node
	listener *listener
	storage  *storage.Member
	checks   *checks.Checks
	fleet    *fleet.Fleet // nil unless agents are enabled
	draining <-chan struct{}
	// storesHealthyAt is when a scrape last found in the jobs of all nodes that none has a problem, or nil.
	storesHealthyAt atomic.Pointer[time.Time]
}

func (r *registry) openStatus(context.Context) error {
	r.status = &statusService{
		cfg: r.cfg, process: r.process, node: r.node, pause: r.pause(), jobs: jobs.NewNode(r.cfg, r.node, &r.jobs.health),
		listener: &r.listener, storage: r.storage, checks: r.checks, fleet: r.agents.fleet, draining: r.shutdown.draining,
	}
	r.node.SetLinkCheck(func(ctx context.Context, voters []cluster.Member) [][]string {
		return r.status.jobs.BrokenLinks(ctx, membersToProto(voters))
	})
	return r.status.jobs.Register(r.node, r.metrics, scrapeTimeout)
}

// Status implements admin.Members. It adds the jobs of all members and the protection to the node's status.
func (s *statusService) Status(ctx context.Context) (*adminv1.GetStatusResponse, error) {
	out := s.nodeStatus(ctx)
	out.Jobs = s.jobs.Collect(ctx, out.GetMembers())
	jobs.ExplainChecks(out.GetNode(), out.GetJobs())
	out.Notices = s.pause.Notices()
	out.Protection = s.checks.Verification.Status(ctx)
	regions, _ := s.storage.ReadRegions(ctx) // A node without metadata has a status too.
	s.checks.AddMemberLosses(out, regions, s.jobs.BrokenLinks(ctx, out.GetMembers()))
	return out, nil
}

// nodeStatus combines the status of the Raft node, the health checks and the store.
func (s *statusService) nodeStatus(ctx context.Context) *adminv1.GetStatusResponse {
	status, report := s.node.Status(ctx), s.listener.health.Report(ctx)
	node := &adminv1.NodeStatus{
		Id:            status.NodeID,
		Name:          s.cfg.Cluster.NodeName,
		Release:       s.process.Release,
		Started:       timestamppb.New(s.process.started),
		Ready:         report.Ready && s.listener.registryURL() != "",
		AppliedIndex:  status.Applied,
		RegistryUrl:   s.listener.registryURL(),
		Store:         s.storage.Stores.Primary().Settings.Description(),
		DataDirectory: s.cfg.Cluster.DataDir,
		Phase:         status.Phase,
		Due:           jobs.DueTasks(s.cfg, s.node, time.Now()),
	}
	if status.Fresh >= 0 {
		node.Fresh = durationpb.New(status.Fresh)
	}
	if expiry := s.listener.server.CertificateExpiry(); !expiry.IsZero() {
		node.CertificateExpires = timestamppb.New(expiry)
	}
	for _, c := range report.Checks {
		node.Checks = append(node.Checks, &adminv1.Check{Name: c.Name, Ok: c.OK, Detail: c.Error, TimedOut: c.TimedOut})
	}
	out := &adminv1.GetStatusResponse{Node: node, Cluster: &adminv1.ClusterStatus{
		Id: status.ClusterID, Name: s.cfg.Cluster.Name, Epoch: status.Epoch, Incarnation: status.Incarnation, Version: status.Version,
		Term: status.Term, Leader: status.LeaderID, Voters: int32(countVoters(status)),
		FailureTolerance: int32(status.FailureTolerance), Missing: status.Missing,
	}}
	out.Members = membersToProto(status.Members)
	for _, e := range status.Elections {
		election := &adminv1.Election{Term: e.Term, At: timestamppb.New(e.At), Node: e.NodeID, Cause: string(e.Cause)}
		if e.Silence > 0 {
			election.Silence = durationpb.New(e.Silence)
		}
		out.Cluster.Elections = append(out.Cluster.Elections, election)
	}
	if s.fleet != nil {
		out.Agents = s.fleet.Summary(ctx)
	}
	out.Store = s.storage.GC.Status()
	s.checks.AddScrubStatus(ctx, out.Store, status.Version)
	return out
}

// VerifyProtection implements admin.Protection.
func (s *statusService) VerifyProtection(ctx context.Context, send func(*adminv1.VerifyProtectionResponse) error) error {
	out, err := s.checks.Verification.Verify(ctx, func() error {
		select {
		case <-s.draining:
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "this node is shutting down")
		default:
			return send(&adminv1.VerifyProtectionResponse{})
		}
	})
	if err != nil {
		return err
	}
	regions, err := s.storage.ReadRegions(ctx)
	if err != nil {
		return err
	}
	status := s.nodeStatus(ctx)
	status.Jobs, status.Protection = s.jobs.Collect(ctx, status.GetMembers()), out.GetProtection()
	s.checks.AddMemberLosses(status, regions, s.jobs.BrokenLinks(ctx, status.GetMembers()))
	return send(out)
}

// storageJobs returns the jobs of all reachable members that `pontoon storage status` shows.
func (s *statusService) storageJobs(ctx context.Context) []*adminv1.JobHealth {
	return jobs.OfStorage(s.jobs.Collect(ctx, membersToProto(s.node.Status(ctx).Members)))
}

// The admin API finds this interface by type assertion.
var _ admin.ResumePlanner = (*statusService)(nil)

// PlanResume implements admin.ResumePlanner.
func (s *statusService) PlanResume(ctx context.Context) (_ *metav1.ResumeWebhooks, loss string, err error) {
	return s.pause.PlanResume(ctx)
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
