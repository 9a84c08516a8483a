package proxy

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// leadEvery is how often the leader looks at its own state for something to do.
const leadEvery = 5 * time.Second

// Lead is a leader's duty, until ctx ends: it makes the proxy of the settings what its own say, and evicts. It answers nil.
func (p *Proxy) Lead(ctx context.Context) error {
	evictions, logged := map[string]*eviction{}, ""
	for {
		err := errors.Join(p.reconcile(ctx), p.evict(ctx, evictions))
		if err != nil && ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			p.cfg.Log.WarnContext(ctx, "the leader failed to maintain the pull-through caches, and will retry", "error", err)
		}
		if !sleep(ctx, leadEvery) {
			return nil
		}
	}
}

// configured answers the proxy of the settings, nil if there is none.
func configured(all []*metav1.Proxy) *metav1.Proxy {
	if i := slices.IndexFunc(all, func(p *metav1.Proxy) bool { return p.GetRemote() == "" }); i >= 0 {
		return all[i]
	}
	return nil
}

// configure answers the next command that leads from the proxy that there is to the one that is wanted; nil if they are the same.
// Either may be nil.
func configure(want, is *metav1.Proxy) *metav1.Command {
	c := &metav1.Command{Envelope: fetcher().Envelope}
	if is != nil && want.GetRepositories() != is.GetRepositories() {
		c.Kind = &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: is.GetRepositories()}}
		return c
	}
	if want = proto.CloneOf(want); want != nil {
		want.Set = is.GetSet()
	}
	if proto.Equal(want, is) {
		return nil
	}
	c.Kind = &metav1.Command_SetProxy{SetProxy: &metav1.SetProxy{Proxy: want, Revision: is.GetSet().GetIndex()}}
	return c
}

// reconcile proposes nothing that would be refused: an idle cluster writes nothing.
func (p *Proxy) reconcile(ctx context.Context) error {
	for {
		var c *metav1.Command
		err := p.look(ctx, func(v *meta.View) error {
			all, err := v.Proxies().All()
			if c = configure(p.cfg.Configured, configured(all)); c != nil && err == nil {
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
