package proxy

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// leadInterval is how often the leader checks its local state for work.
const leadInterval = 5 * time.Second

// Lead runs on the leader until ctx is done. It keeps the proxy from the configuration file in sync with the metadata,
// and evicts images. It always returns nil.
func (p *Proxy) Lead(ctx context.Context) error {
	evictions, logged := map[string]*evictionState{}, ""
	for {
		err := errors.Join(p.reconcile(ctx), p.evict(ctx, evictions))
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			p.cfg.Log.WarnContext(ctx, "the leader failed to maintain the pull-through caches, and will retry", "error", err)
		}
		health.Done(ctx, err, time.Now().Add(leadInterval))
		if !sleep(ctx, leadInterval) {
			return nil
		}
	}
}

// findConfigured returns the proxy that comes from the configuration file, or nil if there is none.
func findConfigured(all []*metav1.Proxy) *metav1.Proxy {
	if i := slices.IndexFunc(all, func(p *metav1.Proxy) bool { return p.GetRemote() == "" }); i >= 0 {
		return all[i]
	}
	return nil
}

// reconcileCommand returns the next command that turns the current proxy into the wanted one, or nil if they are equal.
// Either may be nil.
func reconcileCommand(want, current *metav1.Proxy) *metav1.Command {
	c := &metav1.Command{Envelope: systemCaller().Envelope}
	if current != nil && want.GetRepositories() != current.GetRepositories() {
		c.Kind = &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: current.GetRepositories()}}
		return c
	}
	want = proto.CloneOf(want)
	if want != nil {
		want.Set = current.GetSet()
	}
	if proto.Equal(want, current) {
		return nil
	}
	c.Kind = &metav1.Command_SetProxy{SetProxy: &metav1.SetProxy{Proxy: want, Revision: current.GetSet().GetIndex()}}
	return c
}

// reconcile applies Config.Configured. It dry-runs each command first, so an idle cluster does not keep writing rejected
// commands.
func (p *Proxy) reconcile(ctx context.Context) error {
	for {
		var c *metav1.Command
		err := p.viewLocal(ctx, func(v *meta.View) error {
			all, err := v.Proxies().All()
			c = reconcileCommand(p.cfg.Configured, findConfigured(all))
			if c != nil && err == nil {
				_, err = v.Try(c)
			}
			return err
		})
		if c == nil || err != nil {
			return err
		}
		if _, err := p.cfg.Ledger.Propose(ctx, c); err != nil {
			return err
		}
	}
}
