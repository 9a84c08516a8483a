package verification

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The values of Member.write_problem that concern the store, besides storeNotAdded.
const (
	storeWrong       = "does not have the cluster's store"
	storeRejects     = "has a store that rejects requests"
	storeUnreachable = "cannot reach the storage"
)

// LacksOnlyStore reports whether the store is the only reason why m accepts no push. Such a member still votes.
func LacksOnlyStore(m *adminv1.Member) bool {
	return slices.Contains([]string{storeNotAdded, storeWrong, storeRejects, storeUnreachable}, m.GetWriteProblem())
}

// isHealthy reports whether a member follows the leader and could accept a write.
func isHealthy(m *adminv1.Member) bool {
	return m.GetLastContact() != nil && m.GetLastContact().AsDuration() < maxLeaderSilence && m.GetWriteProblem() == ""
}

// ApplyMembers lowers the failure tolerance in s for voters without a usable store, and for one end of each of the
// jobs.Node.BrokenLinks, so that the healthy voters all reach each other. It returns the tolerance for AddNodeLoss.
func ApplyMembers(s *adminv1.GetStatusResponse, broken [][]string) (tolerance int) {
	for i, m := range s.GetMembers() {
		for _, other := range s.GetMembers() {
			if !isHealthy(m) || !isHealthy(other) || !slices.Contains(broken[i], other.GetId()) {
				continue
			}
			m.WriteProblem = "cannot reach the cluster.addr of " + cmp.Or(other.GetName(), other.GetId())
			if s.GetCluster().GetFailureTolerance() > 0 {
				s.Cluster.FailureTolerance--
			}
		}
	}
	tolerance = int(s.GetCluster().GetFailureTolerance())
	for _, m := range s.GetMembers() {
		if problem := storeProblem(s, m); problem != "" && isHealthy(m) {
			m.WriteProblem = problem
			if m.GetVoter() {
				tolerance--
			}
			// Installation scripts wait for the failure tolerance before they add the regions.
			if m.GetVoter() && problem != storeNotAdded && s.GetCluster().GetFailureTolerance() > 0 {
				s.Cluster.FailureTolerance--
			}
		}
	}
	return tolerance
}

// ApplyJobs lowers the protection in s according to the jobs of all members. inDirectory is true if the backups are in a directory that
// holds no store.
func ApplyJobs(s *adminv1.GetStatusResponse, inDirectory bool) {
	losses := s.GetProtection().GetLosses()
	if inDirectory && len(s.GetMembers()) > 1 {
		losses[0] = worse(losses[0], directoryLoss(s))
	}
	for _, m := range s.GetMembers() {
		bucket := slices.IndexFunc(losses, func(l *adminv1.Loss) bool { return l.GetKind() == lossOfBucket })
		if reached, all := countStores(s, m); bucket >= 0 && reached < all && reached <= safeCopies { // See Regions.AddLosses.
			detail := "pushes would stop, because " + m.GetName() + " reaches fewer than three stores"
			losses[bucket] = worse(losses[bucket], &adminv1.Loss{Detail: detail, Advice: otherJobAdvice})
		}
		if !inDirectory && jobs.Reports(s.GetJobs(), m.GetName(), jobs.NotShared) {
			losses[0] = worse(losses[0], &adminv1.Loss{Detail: "the nodes use different backup locations", Advice: otherJobAdvice})
		}
		if !jobs.Reports(s.GetJobs(), m.GetName(), jobs.Outdated, jobs.OtherCopy) {
			continue
		}
		for i, l := range losses {
			losses[i] = worse(l, &adminv1.Loss{Detail: "a restore may load another copy of this cluster", Advice: otherJobAdvice})
		}
	}
}

// storeProblem returns why the store of m accepts no push, or "". A failure that affects all voters is not a problem of a member.
func storeProblem(s *adminv1.GetStatusResponse, m *adminv1.Member) string {
	isRejected := func(m *adminv1.Member) bool {
		return jobs.Reports(s.GetJobs(), m.GetName(), jobs.StoreRejects, jobs.StoreFull, jobs.StoreMissing)
	}
	canWrite := func(m *adminv1.Member) bool {
		return m.GetVoter() && m.GetLastContact() != nil && !isRejected(m) && reachesStores(s, m)
	}
	isNew := func(store *adminv1.RegionStore) bool {
		return store.GetRegion() == m.GetRegion() && store.GetState() == notAdded
	}
	switch wrong := jobs.Reports(s.GetJobs(), m.GetName(), jobs.WrongStore); {
	case wrong && slices.ContainsFunc(s.GetRegions().GetStores(), isNew):
		return storeNotAdded
	case wrong:
		return storeWrong
	case !slices.ContainsFunc(s.GetMembers(), canWrite):
	case isRejected(m):
		return storeRejects
	case !reachesStores(s, m):
		return storeUnreachable
	}
	return ""
}

// reachesStores reports whether m reaches enough stores for a push. With regional stores, it does not need that of its own region.
func reachesStores(s *adminv1.GetStatusResponse, m *adminv1.Member) bool {
	reached, all := countStores(s, m)
	if all == 0 {
		return !jobs.Reports(s.GetJobs(), m.GetName(), jobs.StoreUnchecked)
	}
	if s.GetRegions().GetTwoCopies() {
		return reached >= safeCopies
	}
	return reached > 0
}

// countStores returns how many of the regional stores that accept layers m reaches, and how many there are.
func countStores(s *adminv1.GetStatusResponse, m *adminv1.Member) (reached, all int) {
	usable := map[string]bool{} // by JobProblem.resource
	for _, store := range s.GetRegions().GetStores() {
		if store.GetState() != notAdded && store.GetState() != declaredLost && store.GetState() != draining {
			usable[jobs.Region+store.GetRegion()] = true
		}
	}
	all = len(usable)
	for _, job := range s.GetJobs() {
		for _, p := range job.GetProblems() {
			if job.GetNode() == m.GetName() && p.GetId() == jobs.RegionStore {
				delete(usable, p.GetResource())
			}
		}
	}
	return len(usable), all
}

// directoryLoss returns nil if at least two members have found the latest backup in their backup directory, and none has failed to.
func directoryLoss(s *adminv1.GetStatusResponse) (l *adminv1.Loss) {
	found := 0
	for _, job := range s.GetJobs() {
		switch {
		case job.GetName() != "backup-directory":
		case jobs.Reports(s.GetJobs(), job.GetNode(), jobs.NotShared):
			return &adminv1.Loss{Detail: "the nodes do not share backup.directory", Advice: "mount the same volume on every node"}
		case len(job.GetProblems()) > 0:
			l = notChecked(job.GetNode()+" could not list backup.directory", otherJobAdvice)
		case job.GetLastSuccess() == nil:
			l = notChecked(job.GetNode()+" has not checked backup.directory", "wait")
		default:
			found++
		}
	}
	if l == nil && found < 2 {
		return notChecked("no second node has checked backup.directory", "start or upgrade the other nodes")
	}
	return l
}

// AddNodeLoss completes p with the loss of a node. tolerance is the number of voters that may fail, and store says whether the layers
// are on a node's data disk. A cluster that is too small to continue recovers as from the loss of all disks.
func AddNodeLoss(p *adminv1.Protection, members []*adminv1.Member, tolerance int, store Sharing) {
	var unhealthy []string
	for _, m := range members {
		if m.GetVoter() && !isHealthy(m) {
			unhealthy = append(unhealthy, cmp.Or(m.GetName(), m.GetId())+" "+cmp.Or(m.GetWriteProblem(), "must be restarted or repaired"))
		}
	}
	l := &adminv1.Loss{Kind: lossOfNode}
	switch disks := p.GetLosses()[0]; {
	case tolerance > 0 && store == MaybeShared:
		l = asLoss(lossOfNode, MaybeShared.loss(onDataDisk), "")
	case tolerance > 0 && store == Separate:
		l.Survivable, l.AtRisk, l.Detail = true, durationpb.New(0), "the other nodes continue"
	case len(members) > 1 && len(unhealthy) > 0:
		l.Detail, l.Advice = "the registry stops accepting pushes", strings.Join(unhealthy, ", ")
		if tolerance < 0 && !slices.ContainsFunc(members, (*adminv1.Member).GetLeader) { // The survivors also look unhealthy.
			l.Advice = "start or reconnect the unreachable nodes; if they are lost for good, see `pontoon cluster recover --help`"
		}
	default:
		l = asLoss(lossOfNode, disks, "recoverable with downtime; "+disks.GetDetail())
	}
	p.Losses = slices.Insert(p.GetLosses(), 0, l)
}
