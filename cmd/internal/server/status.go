package server

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/fleet"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/checks"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	checkupv1 "github.com/pontoon-registry/pontoon/proto/pontoon/checkup/v1"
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
}

func (r *registry) openStatus(context.Context) error {
	r.status = &statusService{
		cfg: r.cfg, process: r.process, node: r.node, pause: r.pause(), jobs: r.jobHealth(), listener: &r.listener,
		storage: r.storage, checks: r.checks, fleet: r.agents.fleet, draining: r.shutdown.draining,
	}
	return nil
}

// Status implements admin.Members. It adds the jobs of all members and the protection to the node's status.
func (s *statusService) Status(ctx context.Context) (*adminv1.GetStatusResponse, error) {
	out := s.nodeStatus(ctx)
	out.Jobs = s.jobs.Collect(ctx, out.GetMembers())
	jobs.ExplainChecks(out.GetNode(), out.GetJobs())
	out.Protection = s.checks.Verification.Status(ctx)
	regions, _ := s.storage.ReadRegions(ctx) // A node without metadata has a status too.
	s.checks.AddMemberLosses(out, regions)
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
		Due:           DueTasks(s.cfg, s.node, time.Now()),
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
	s.checks.AddMemberLosses(status, regions)
	return send(out)
}

// storageJobs returns the jobs of all reachable members that `pontoon storage status` shows.
func (s *statusService) storageJobs(ctx context.Context) []*adminv1.JobHealth {
	return jobs.OfStorage(s.jobs.Collect(ctx, membersToProto(s.node.Status(ctx).Members)))
}

// PlanResume is an optional method of admin.Members, with which the admin API resumes an outdated cluster.
func (s *statusService) PlanResume(ctx context.Context) (_ *metav1.ResumeWebhooks, loss string, err error) {
	return s.pause.PlanResume(ctx)
}

// InheritReplica is an optional method of admin.Members, which the admin API calls after it has resumed the cluster.
func (s *statusService) InheritReplica(ctx context.Context) { s.storage.InheritReplica(ctx) }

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
	node := jobs.Node{ID: r.node.ID(), Name: r.cfg.Cluster.NodeName, Registry: &r.jobs.health, Dial: dial}
	if len(r.cfg.Regions) > 1 {
		node.Region = r.cfg.Cluster.Region
	}
	return node
}

// DueTasks reports for "backup", "gc" and "retention" whether the schedule has called for a run since the last run ended,
// so that one alert fits every schedule. A task that has never run is due. A task that is disabled, has no schedule or
// cannot be read is omitted.
//
// DueTasks reads the local state, so it works on every node and without a quorum. It starts nothing, and is safe for
// concurrent use.
func DueTasks(c *config.Config, ledger meta.Ledger, now time.Time) map[string]bool {
	due := map[string]bool{}
	evaluate := func(task, spec string, ended *metav1.Stamp) {
		if times, err := schedule.Parse(spec); err == nil { // an empty schedule and "never" do not parse
			next := times.Next(time.Unix(0, ended.GetWallTime()))
			due[task] = !next.IsZero() && next.Before(now)
		}
	}
	_ = ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { // health checks report an unreadable state
		if rows, err := v.Backups(); err == nil && c.Backup.Enabled {
			evaluate("backup", c.Backup.Schedule, lastBackup(rows))
		}
		if cycles, err := v.Cycles(1); err == nil && c.GC.Enabled {
			evaluate("gc", c.GC.Schedule, append(cycles, nil)[0].GetEnded())
		}
		schedules, _ := v.Schedules() // an unreadable state has none
		for _, s := range schedules {
			if !due["retention"] && s.Doubt() == nil { // otherwise the schedule is waiting for an approval
				evaluate("retention", s.State.GetSchedule(), s.State.GetScheduled())
			}
		}
		return nil
	})
	return due
}

// lastBackup returns when the newest snapshot in the backup location was completed, or nil if there is none.
func lastBackup(rows []meta.BackupItem) (last *metav1.Stamp) {
	for _, b := range rows {
		archived := b.GetPlace() == backup.PlaceArchive && b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE
		if archived && b.GetCompleted().GetIndex() > last.GetIndex() {
			last = b.GetCompleted()
		}
	}
	return last
}
