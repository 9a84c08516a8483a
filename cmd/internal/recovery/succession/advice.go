package succession

import (
	"cmp"
	"fmt"
	"time"
)

// Cause says why a cluster is paused. The values are stored in the replicated state, so they must not change.
type Cause string

// The causes. FailedOver is replica.FailoverCause.
const (
	NewerMarker  Cause = "its stores were used by a newer state"
	NewerBackups Cause = "its backups are newer than its state"
	newerReplica Cause = "its replica is newer than its state"
	Replaced     Cause = "a restored cluster has taken over: push to that cluster"
	FailedOver   Cause = "its standby site has taken over: push to that site"
	Canceled     Cause = "a cluster that was restored or recovered in its place has revoked access"
)

// IsTakeover reports whether the cluster must take its store back before it can resume.
func (c Cause) IsTakeover() bool { return c == Replaced || c == FailedOver }

// Rank is higher for a cause whose advice recovers more.
func (c Cause) Rank() int {
	return map[Cause]int{NewerBackups: 1, newerReplica: 1, Replaced: 2, FailedOver: 3}[c]
}

func (s Store) cause() Cause {
	switch {
	case s.Successor.Cause.IsTakeover(), s.Successor.Cause == Canceled:
		return s.Successor.Cause
	case s.ForeignBackups == 0:
		return NewerMarker
	case s.Role == Replica:
		return newerReplica
	}
	return NewerBackups
}

const retire = "send all clients to the cluster that has taken over, and stop these nodes. " +
	"Keep their data directories and their store until you have pushed again the images that only this cluster has"

// Advice returns the advice for a paused cluster.
func (c Cause) Advice(clusterID string) string {
	const (
		putBack = "if the newer data directories still exist, stop all nodes and put them back. "
		stop    = "Otherwise stop all nodes, move their data directories aside, "
		resume  = "Repeat in the newer state any revocation that was made during the pause. " +
			"To discard the newer state instead, see `pontoon cluster resume --dry-run`"
	)
	restore := "run `pontoon backup restore latest --cluster " + clusterID + "` on one node, and follow its output. "
	switch c {
	case FailedOver:
		return retire
	case Replaced:
		return "if the restored cluster was only a drill, stop it and see `pontoon cluster resume --dry-run`. Otherwise " + retire
	case Canceled:
		return "to keep the other cluster, stop these nodes. To cancel the restore or recovery, find the revocations " +
			"in that cluster's audit log, stop it, repeat them with commands on one of these nodes, " +
			"and run `pontoon cluster resume --discard-newer`"
	case NewerBackups:
		return putBack + stop + restore + resume
	case newerReplica:
		return "if the primary store or the backup location is only unmounted or unreachable, fix that first. Then, " + putBack + stop +
			"move the settings under replica to storage, remove any bucket or directory from the backup section, " + restore + resume
	}
	return putBack + "No backup of the newer state was found. " + resume
}

func (s Store) String() string {
	roles := map[Role]string{Primary: "the primary store", Backups: "the backup location", Replica: "the replica"}
	return cmp.Or(roles[s.Role], "the store "+s.Name)
}

// LastChanges returns the last client changes that only the other copies have, and that only this cluster has.
func (s Store) LastChanges() (theirs, ours Moment) {
	for _, b := range s.Branches {
		if b.Theirs.Index > theirs.Index {
			theirs, ours = b.Theirs, b.Ours
		}
	}
	return theirs, ours
}

func (m Moment) String() string {
	if m.Time == 0 {
		return fmt.Sprintf("index %d", m.Index)
	}
	return fmt.Sprintf("%s (index %d)", time.Unix(0, m.Time).UTC().Format(time.RFC3339), m.Index)
}

func (s Store) describeSplit(p Permission) (problem, advice string) {
	problem = "the cluster has two histories: a clone of its disks, or its own state before a revert, has used " + s.String() +
		". This cluster accepts pushes, but deletes nothing"
	if !p.Write {
		problem += " and backs up nothing there"
	}
	theirs, ours := s.LastChanges()
	ourLoss := "no change so far"
	if ours.Index != 0 {
		ourLoss = "this cluster's changes since they diverged, the last at " + ours.String()
	}
	return problem, fmt.Sprintf("keeping this history loses the other's changes since they diverged, the last at %s. "+
		"Keeping the other loses %s. Follow \"Choose between two histories\" on the manual's page admin/outdated.md. "+
		"To keep this one, stop the other copy and run `pontoon cluster resume --discard-newer`", theirs, ourLoss)
}

// TakeBack returns the steps that take a store back from its successor.
func (s Store) TakeBack() string {
	switch {
	case !s.Successor.Cause.IsTakeover():
		return "run `pontoon cluster resume --discard-newer`"
	case s.Successor.AsReplica && s.Successor.Witnessed:
		return "run `pontoon storage claim-replica`"
	case s.Role == Replica:
		return "remove the replica section or configure an empty replica, and restart the nodes"
	}
	return "run `pontoon gc take-ownership --from " + s.Successor.Cluster + "`"
}

func (s Store) describeTakeover() (problem, advice string) {
	problem = fmt.Sprintf("cluster %.64s, incarnation %d, has taken %s while this cluster was running. "+
		"This cluster accepts pushes, but deletes nothing there", s.Successor.Cluster, s.Successor.Incarnation, s)
	return problem, "if that cluster is a drill or a copy, stop it and " + s.TakeBack() + ". Otherwise " + retire
}

// describeRecovery returns the steps that a recovered cluster waits for.
func (c Cluster) describeRecovery(owner Owner) (problem, advice string) {
	const (
		unlessDrill = "unless this is a drill, run "
		resume      = "`pontoon cluster resume`"
		jobs        = "replication, webhooks, scans and retention are paused"
	)
	take := "`pontoon gc take-ownership --from " + c.ID + "`"
	problem = "the cluster was recovered, and deletes nothing"
	if c.Paused || !c.Recorded {
		problem += "; " + jobs
	}
	switch {
	case !c.isGuest(owner) && c.Paused:
		return "the cluster was recovered: " + jobs, "run " + resume
	case !c.isGuest(owner):
		return "", ""
	case owner == Unknown:
		return problem, "the ownership marker has not been read: see `pontoon gc status`"
	case owner == Unrelated:
		return problem, unlessDrill + resume
	case c.Paused:
		return problem, unlessDrill + take + " and " + resume
	}
	return problem, unlessDrill + take
}
