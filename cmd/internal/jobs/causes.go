package jobs

import (
	"slices"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The values of JobProblem.resource. Region is followed by the region's name.
const (
	Cluster = "cluster"
	Store   = "store"
	Replica = "replica"
	Backups = "backups"
	Region  = "region/"
)

// Values of JobProblem.id. causes lists the others.
const (
	WrongStore     = "same-store"
	StoreMissing   = "store-missing"
	StoreRejects   = "store"
	StoreFull      = "store-full"
	StoreUnchecked = "store-identity"
	RegionStore    = "region-store"
	NotShared      = "backups-not-shared"
	BucketSettings = "bucket-settings"
	ReplicaRejects = "replica-store"
	Outdated       = "outdated"
	OtherCopy      = "other-copy"
	Recovered      = "recovered"

	MissingRevocation = "missing-revocation"
)

// UnreadableCopy is the ID in the origin of the notices about unreadable heads of other clusters. No job reports it, because
// a drill must not change the exit codes of production.
const UnreadableCopy = "unreadable-copy"

// resources has the resource that a job works on, for the problems that name none.
var resources = map[string]string{
	"store": Store, "store-identity": Store, "store-owner": Store, "gc": Store, "scrub": Store, "audit": Store, "pause": Store,
	"rollback-check": Store, "signatures": Store,
	"replica": Replica, "replica-watch": Replica, "second-store": Replica,
	"backup": Backups, "backup-key": Backups, "backup-directory": Backups, "region-backups": Backups,
	// These resources have the name of their health check.
	"certificates": "certificate", "reload": "files", "imported-stores": "stores", "issuers": "issuers", "ldap": "ldap",
}

// cause is a kind of problem that explains the other problems of its resource.
type cause struct {
	id, procedure string
	// dependents are the other resources whose jobs then fail too.
	dependents []string
}

const storeProcedure = "storage.md#storage-rejects-requests-or-is-the-wrong-one"

var copies = []string{Backups, Replica}

// causes is ordered so that no cause is the consequence of a later one.
var causes = []cause{
	{RegionStore, "regional-stores.md#troubleshoot-regional-stores", nil},
	{WrongStore, storeProcedure, copies},
	{StoreMissing, "scrub.md#refill-an-emptied-store", copies},
	{StoreFull, storeProcedure, copies},
	{StoreRejects, storeProcedure, copies},
	{ReplicaRejects, "replica.md#troubleshoot-the-replica", nil},
	{Outdated, "outdated.md", []string{Store, Backups, Replica}},
	{OtherCopy, "outdated.md", []string{Store, Backups, Replica}},
	{Recovered, "ownership.md", []string{Store, Backups, Replica}},
	{"layers-missing", "scrub.md#run-a-pass-now", nil},
	{StoreUnchecked, "storage.md#storage-is-slow-or-down", copies},
	{"wrong-key", "backup-encryption.md#troubleshoot-encryption", copies},
	{"backup-key", "backup-encryption.md#troubleshoot-encryption", nil},
	{"backup", "backup.md#troubleshoot-backups", nil},
	{"replica", "replica.md#troubleshoot-the-replica", nil},
	{"replica-watch", "replica.md#troubleshoot-the-replica", nil},
}

const refillAdvice = "if the bucket was deleted, create it again and run `pontoon gc take-ownership --new-store`, " +
	"which refills it from the replica. Without a replica, that marks all layers as lost: see deploy/docs/runbooks/disaster.md first"

// report is a problem with the job that reports it.
type report struct {
	*adminv1.JobProblem
	job *adminv1.JobHealth
}

func reportsOf(all []*adminv1.JobHealth) (out []report) {
	for _, job := range all {
		for _, p := range job.GetProblems() {
			out = append(out, report{p, job})
		}
	}
	return out
}

func (r report) isGrouped() bool { return r.GetSecondary() || r.GetProcedure() != "" }

// group gives each cause its procedure, and marks the problems that it explains as secondary.
func group(all []*adminv1.JobHealth) {
	reports := reportsOf(all)
	for _, c := range causes {
		for _, r := range reports {
			if r.GetId() != c.id || r.isGrouped() {
				continue
			}
			r.Procedure = "deploy/docs/admin/" + c.procedure
			if c.id == StoreMissing && r.GetResource() == Store {
				r.Advice = refillAdvice
			}
			c.markConsequences(r, reports)
		}
	}
}

// markConsequences marks the problems that root explains. A cause that is specific to some nodes explains nothing on the others.
func (c cause) markConsequences(root report, reports []report) {
	// A full or deleted store affects all nodes, but an idle node notices that late.
	everywhere := root.job.GetLeader() || c.id == StoreFull || c.id == StoreMissing
	nodes := map[string]bool{}
	for _, r := range reports {
		if everywhere || (r.GetId() == c.id && r.GetResource() == root.GetResource()) {
			nodes[r.job.GetNode()] = true
		}
	}
	for _, r := range reports {
		explained := c.isNeededBy(r) || r.GetResource() == root.GetResource()
		if explained && nodes[r.job.GetNode()] && !r.isGrouped() && !c.isUnrelated(r) {
			r.Resource, r.Secondary = root.GetResource(), true
		}
	}
}

// isUnrelated reports whether r needs its own fix, even if it has the resource of c.
func (c cause) isUnrelated(r report) bool {
	if r.GetId() == "layers-missing" {
		return c.id == StoreRejects || c.id == StoreFull
	}
	return slices.Contains([]string{BucketSettings, MissingRevocation, "deletion-held"}, r.GetId())
}

// isNeededBy reports whether r is an unspecific error of a job that needs the resource of c.
func (c cause) isNeededBy(r report) bool {
	if c.id == RegionStore {
		return slices.Contains([]string{"gc", "scrub", "region-stores", "region-fill", "region-backups"}, r.GetId())
	}
	return r.GetId() == r.job.GetName() && slices.Contains(c.dependents, r.GetResource())
}

// Reports returns whether a job on the named node has a problem with one of the IDs.
func Reports(all []*adminv1.JobHealth, node string, ids ...string) bool {
	return slices.ContainsFunc(reportsOf(all), func(r report) bool { return r.job.GetNode() == node && slices.Contains(ids, r.GetId()) })
}

// checkJobs has the jobs that report the same errors as a health check.
var checkJobs = map[string][]string{
	"store":      {"store", "store-identity"},
	"same-store": {"store-identity"},
	"replica":    {"replica-watch", "replica", "pause"}, // The replica's jobs report nothing during a pause.
	"audit":      {"audit"}, "certificate": {"certificates"}, "files": {"reload"}, "stores": {"imported-stores"},
	"issuers": {"issuers"}, "ldap": {"ldap"},
}

// ExplainChecks sets the resource of the node's failed checks that a cause explains, or that a job reports too.
func ExplainChecks(node *adminv1.NodeStatus, all []*adminv1.JobHealth) {
	for _, r := range reportsOf(all) {
		applies := r.job.GetLeader() || r.job.GetNode() == node.GetName()
		for _, check := range node.GetChecks() {
			explains := r.isGrouped() || r.GetResource() == check.GetName()
			if applies && explains && !check.GetOk() && slices.Contains(checkJobs[check.GetName()], r.job.GetName()) {
				check.Resource = r.GetResource()
			}
		}
	}
}
