package server

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
)

// openPause puts the guard against an outdated state in front of the ledger and of the leader jobs that are added later.
func (r *registry) openPause(ctx context.Context, ledger meta.Ledger) {
	loaded := r.settings.source.First
	guard := outdated.New(ctx, outdated.Config{
		Node:       r.node,
		Ledger:     ledger,
		Locations:  func() []outdated.Location { return r.storage.Locations() }, // r.storage needs the guard, and is set later
		LogInStore: r.cfg.Backup.Enabled && r.cfg.Backup.Log && storage.BackupsFollowLayers(r.cfg),
		BackupsOff: !r.cfg.Backup.Enabled && loaded != nil && loaded.Named("backup.enabled"),
		MaxAge:     r.cfg.Standby.MaxAge,
		Log:        r.log,

		IgnoreRevocations: r.cfg.Standby.IgnoreRevocations,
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
