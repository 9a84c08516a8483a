package outdated

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// cause says why a cluster is outdated. The values are stored in the replicated state, so they must not change.
type cause string

const (
	newerMarker  cause = "its stores were used by a newer state"
	newerBackups cause = "its backups are newer than its state"
	newerReplica cause = "its replica is newer than its state"
	replaced     cause = "a restored cluster has taken over: push to that cluster"
	failedOver   cause = replica.FailoverCause
)

func (c cause) isTakeover() bool { return c == replaced || c == failedOver }

// rank is higher for a cause whose advice recovers more.
func (c cause) rank() int {
	return map[cause]int{newerBackups: 1, newerReplica: 1, replaced: 2, failedOver: 3}[c]
}

func (c cause) advice(clusterID string) string {
	const (
		putBack = "if the newer data directories still exist, stop all nodes and put them back. "
		stop    = "Otherwise stop all nodes, move their data directories aside, "
		resume  = "To discard the newer state instead, see `pontoon cluster resume --dry-run`"
		retire  = "send all clients to the cluster that has taken over, and stop these nodes. " +
			"Keep their data directories and their store until you have pushed again the images that only this cluster has"
	)
	restore := "run `pontoon backup restore latest --cluster " + clusterID + "` on one node, and follow its output. "
	switch c {
	case failedOver:
		return retire
	case replaced:
		return "if the restored cluster was only a drill, stop it and see `pontoon cluster resume --dry-run`. Otherwise " + retire
	case newerBackups:
		return putBack + stop + restore + resume
	case newerReplica:
		return "if the primary store or the backup location is only unmounted or unreachable, fix that first. Then, " + putBack + stop +
			"move the settings under replica to storage, remove any bucket or directory from the backup section, " + restore + resume
	}
	return putBack + "No backup of the newer state was found. " + resume
}

func (s *state) rejection() error {
	return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CLUSTER,
		"the cluster is outdated and paused (%s): see `pontoon status`", cmp.Or(s.cause, newerMarker))
}

// problem returns the pause as a job's problem.
func (g *Guard) problem(ctx context.Context) error {
	s := g.refresh(ctx)
	if s.cause == "" {
		return s.recovery.problem()
	}
	err := fmt.Errorf("the cluster is outdated and paused, because %s. It rejects pushes, and deletes, sends and backs up nothing. "+
		"From %s (standby.maxage) it serves no clients", s.cause, s.since.Add(g.cfg.MaxAge).UTC().Format(time.RFC3339))
	return health.Advise(err, s.cause.advice(s.clusterID))
}

const (
	// versionOfResume is the first command version that can resume an outdated cluster.
	versionOfResume = 11
	// maxLifeElements keeps a life within its limit of 255 bytes.
	maxLifeElements = 7
)

// PlanResume returns the command that resumes an outdated cluster, and describes what that loses. It fails if the cluster would
// be paused again.
func (g *Guard) PlanResume(ctx context.Context) (_ *metav1.ResumeWebhooks, loss string, err error) {
	system, err := g.system(ctx)
	if err != nil {
		return nil, "", err
	}
	newer, unread := g.findNewer(ctx, firstTimeout, g.cfg.Locations())
	if reason := resumeObstacle(system, newer); reason != "" {
		return nil, "", meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_CLUSTER, "cannot resume: %s", reason)
	}
	// The new incarnation descends from all others, so that it can take over their ownership markers (GC-9).
	incarnation, lives := system.GetIncarnation(), strings.Split(system.GetLife(), ".")
	for _, r := range newer {
		incarnation = max(incarnation, r.Incarnation)
		if last := r.Life[strings.LastIndexByte(r.Life, '.')+1:]; !slices.Contains(lives, last) {
			lives = append(lives, last)
		}
	}
	lives = append(slices.DeleteFunc(lives, func(life string) bool { return life == "" }), rand.Text())
	c := &metav1.ResumeWebhooks{Incarnation: incarnation + 1, Life: strings.Join(lives[max(0, len(lives)-maxLifeElements):], ".")}
	return c, describeLoss(newer, unread), nil
}

// resumeObstacle returns the reason why the cluster cannot be resumed, or "".
func resumeObstacle(system *metav1.System, newer []record) string {
	takenOver := len(newer) > 0 && newer[0].cause.isTakeover()
	switch {
	case takenOver && newer[0].role == Replica:
		return "another cluster has taken over the replica. Only if that cluster is permanently gone, or was a drill, " +
			"remove the replica section or configure an empty replica, restart the nodes, and try again"
	case takenOver:
		return "another cluster has taken over the store. Only if that cluster is permanently gone, or was a drill, " +
			"run `pontoon gc take-ownership --from " + newer[0].successor + "`, and try again"
	case system.GetVersion() < versionOfResume:
		return "the upgrade is not finalized: upgrade all nodes, run `pontoon cluster finalize`, and try again"
	}
	return ""
}

func describeLoss(newer []record, unread error) string {
	loss := "all pushes, deletions and revocations that only the newer state has"
	if len(newer) > 0 && newer[0].Index > 0 {
		loss += fmt.Sprintf(" (its log reaches at least index %d)", newer[0].Index)
	}
	loss += ". Garbage collection deletes the layers of those pushes, revoked credentials stay valid, " +
		"and replication may overwrite newer tags"
	if unread != nil {
		loss += ". A location that could not be read may have more: " + unread.Error()
	}
	return loss
}
