package protection

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// isHealthy reports whether a member follows the leader and could accept a write.
func isHealthy(m *adminv1.Member) bool {
	return m.GetLastContact() != nil && m.GetLastContact().AsDuration() < maxLeaderSilence && m.GetWriteProblem() == ""
}

// ApplyJobs lowers the failure tolerance and the protection in s according to the jobs of all members. Call it before AddNodeLoss.
// inDirectory is true if the backups are in a directory that holds no store.
func ApplyJobs(s *adminv1.GetStatusResponse, inDirectory bool) {
	losses := s.GetProtection().GetLosses()
	for _, m := range s.GetMembers() {
		if isHealthy(m) && jobs.Reports(s.GetJobs(), m.GetName(), jobs.WrongStore) {
			m.WriteProblem = "does not have the cluster's store"
			if m.GetVoter() && s.GetCluster().GetFailureTolerance() > 0 {
				s.Cluster.FailureTolerance--
			}
		}
		if inDirectory && len(s.GetMembers()) > 1 {
			losses[0] = worse(losses[0], directoryLoss(s, m))
		}
		if !jobs.Reports(s.GetJobs(), m.GetName(), jobs.Outdated, jobs.OtherCopy) {
			continue
		}
		for i, l := range losses {
			losses[i] = worse(l, &adminv1.Loss{Detail: "a restore may load another copy of this cluster", Advice: otherJobAdvice})
		}
	}
}

// directoryLoss returns nil if a member has found the latest backup in its backup directory.
func directoryLoss(s *adminv1.GetStatusResponse, m *adminv1.Member) *adminv1.Loss {
	for _, job := range s.GetJobs() {
		switch {
		case job.GetName() != "backup-directory" || job.GetNode() != m.GetName():
		case len(job.GetProblems()) > 0:
			return &adminv1.Loss{Detail: "the nodes do not share backup.directory", Advice: "mount the same volume on every node"}
		case job.GetLastSuccess() != nil:
			return nil
		}
	}
	return notChecked(cmp.Or(m.GetName(), m.GetId())+" has not checked backup.directory", "wait, or start or upgrade that node")
}

// AddNodeLoss completes p with the loss of a node. tolerance is the number of voters that may fail, and sharedStore is false if the
// layers are in a node's data directory. A cluster that is too small to continue recovers as from the loss of all disks.
func AddNodeLoss(p *adminv1.Protection, members []*adminv1.Member, tolerance int, sharedStore bool) {
	var unhealthy []string
	for _, m := range members {
		if m.GetVoter() && !isHealthy(m) {
			unhealthy = append(unhealthy, cmp.Or(m.GetName(), m.GetId()))
		}
	}
	l := &adminv1.Loss{Kind: lossOfNode}
	switch disks := p.GetLosses()[0]; {
	case tolerance > 0 && sharedStore:
		l.Survivable, l.AtRisk, l.Detail = true, durationpb.New(0), "the other nodes continue"
	case len(members) > 1 && len(unhealthy) > 0:
		l.Detail, l.Advice = "the registry stops accepting pushes", "first restart or repair "+strings.Join(unhealthy, ", ")
	default:
		l = asLoss(lossOfNode, disks, "the registry stops; "+disks.GetDetail())
	}
	p.Losses = slices.Insert(p.GetLosses(), 0, l)
}
