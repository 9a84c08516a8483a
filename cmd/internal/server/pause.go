package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openPause puts the guard against an outdated state in front of the ledger and of the leader jobs that are added later.
func (r *registry) openPause(ctx context.Context) {
	guard := outdated.New(ctx, outdated.Config{
		Node:       r.node,
		Ledger:     r.ledger,
		Locations:  r.locations,
		LogInStore: r.cfg.Backup.Enabled && r.cfg.Backup.Log && backupsFollowLayers(r.cfg),
		MaxAge:     r.cfg.Standby.MaxAge,
		Log:        r.log,
	})
	r.ledger = guard
	addLeaderJob(r.node, "pause", guard.Lead)
	r.addNodeJob(untilShutdown, "rollback-check", guard.Run)
	r.node.WrapJobs(func(d cluster.Duty) cluster.Duty {
		return cluster.Duty{Name: d.Name, Run: func(ctx context.Context, l cluster.Leadership) error {
			return guard.Job(d.Name, func(ctx context.Context) error { return d.Run(ctx, l) })(ctx)
		}}
	})
}

// pause returns the guard against an outdated state. It is nil on a standby.
func (r *registry) pause() *outdated.Guard {
	guard, _ := r.ledger.(*outdated.Guard)
	return guard
}

// PlanResume lets the admin API resume an outdated cluster.
func (r *registry) PlanResume(ctx context.Context) (_ *metav1.ResumeWebhooks, loss string, err error) {
	if r.pause() == nil {
		return nil, "", nil
	}
	return r.pause().PlanResume(ctx)
}

// locations returns the places that may have a newer state of the cluster.
func (r *registry) locations() (all []outdated.Location) {
	roles := map[storeRole]succession.Role{
		rolePrimary: succession.Primary, roleRegional: succession.Regional, roleReplica: succession.Replica,
	}
	for _, s := range r.allStores(context.Background()) {
		role, writable := roles[s.role]
		if !writable {
			continue
		}
		check := s.admit
		if role == succession.Regional { // A store that a successor has taken is not admitted, and has the evidence of that.
			check = s.store.checkMounted
		}
		all = append(all, outdated.Location{
			Name: s.name, Role: role, Check: check, Heads: s.store.archive, Backups: r.backup.decrypted(s.store.archive),
			Markers: s.store.objects, Objects: s.store.driverObjects,
		})
	}
	if archive := r.backup.archive; archive != nil && !backupsFollowLayers(r.cfg) {
		all = append(all, outdated.Location{
			Name: "backups", Role: succession.Backups, Heads: archive, Backups: r.backup.decrypted(archive),
			Check: func(context.Context) error { return nil }, // The archive checks each request.
		})
	}
	return all
}

// guardBackups returns an archive that changes the backup location only if the cluster is not outdated.
func (r *registry) guardBackups(archive blobs.Archive) outdated.GuardedArchive {
	if backupsFollowLayers(r.cfg) {
		return r.pause().Archive(succession.Primary, archive)
	}
	return r.pause().Archive(succession.Backups, archive)
}

// checkReplicaNotNewer compares the cluster's state with the replica, before the leader claims it.
func (r *registry) checkReplicaNotNewer(ctx context.Context) error {
	return r.pause().Require(ctx, succession.Replica, 0)
}

// guardListener applies the pause to the registry's listener. All of its handlers are covered, so no kind of credential
// outlasts standby.maxage.
func (r *registry) guardListener(c *api.Config) {
	guard := r.pause()
	if guard == nil {
		return
	}
	c.Pulls = guardedPulls{c.Pulls, guard}
	c.Handler = rejectExpired(guard, c.Handler)
	for path, h := range c.Mounts {
		c.Mounts[path] = rejectExpired(guard, h)
	}
}

func rejectExpired(guard *outdated.Guard, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		err := guard.Expired()
		if err == nil {
			next.ServeHTTP(w, req)
			return
		}
		message, _ := json.Marshal(err.Error()) // Every string can be encoded.
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		// Registry clients read the first field, and clients of the admin API read the others.
		_, _ = fmt.Fprintf(w, `{"errors":[{"code":"UNAVAILABLE","message":%s}],"code":"unavailable","message":%[1]s}`, message)
	})
}

// guardedPulls drops pull events while the cluster may be outdated.
type guardedPulls struct {
	api.Pulls
	guard *outdated.Guard
}

// WantsPulls implements api.Pulls.
func (p guardedPulls) WantsPulls() bool { return p.Pulls.WantsPulls() && p.guard.MaySend() }

// guardedHealth makes a node unready when its outdated cluster stops serving clients.
type guardedHealth struct {
	nodeHealth
	guard *outdated.Guard
}

// Ready implements api.Node.
func (h guardedHealth) Ready(ctx context.Context) error {
	if err := h.nodeHealth.Ready(ctx); err != nil {
		return err
	}
	return h.guard.Ready(ctx)
}
