package admin

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Fetcher reports on this node's pull-through caches. Package api/proxy implements it.
type Fetcher interface {
	// Trouble returns the reason why a cache's upstream registry is failing, or "".
	Trouble(pattern string) string
	Advice(*meta.View) ([]string, error)
}

// proxyService implements ProxyService.
type proxyService struct {
	ledger meta.Ledger
	// fetcher may be nil.
	fetcher Fetcher
}

func (s proxyService) ListProxies(ctx context.Context, _ *adminv1.ListProxiesRequest) (*adminv1.ListProxiesResponse, error) {
	out := &adminv1.ListProxiesResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		all, err := v.Proxies().All()
		for i := 0; i < len(all) && err == nil; i++ {
			if v.rights.Allows(policy.Review, all[i].GetRepositories()) {
				var p *adminv1.Proxy
				p, err = s.describe(v, all[i])
				out.Proxies = append(out.Proxies, p)
			}
		}
		return err
	})
}

func (s proxyService) describe(v callerView, row *metav1.Proxy) (*adminv1.Proxy, error) {
	span := func(n int64) *durationpb.Duration { return durationpb.New(time.Duration(n)) }
	p := &adminv1.Proxy{
		Repositories:    row.GetRepositories(),
		Remote:          row.GetRemote(),
		Upstream:        row.GetUpstream(),
		Allow:           row.GetAllow(),
		Namespaces:      row.GetNamespaces(),
		Fresh:           span(row.GetFresh()),
		Stale:           span(row.GetStale()),
		Keep:            span(row.GetKeep()),
		Size:            row.GetSize(),
		MinAge:          span(row.GetMinAge()),
		KeepRemovedTags: row.GetKeepRemovedTags(),
		Revision:        row.GetSet().GetIndex(),
		Set:             actOf(row.GetSet()),
	}
	if s.fetcher != nil {
		p.Trouble = s.fetcher.Trouble(row.GetRepositories())
	}
	return p, v.Proxies().Each(row, func(_ string, repository *metav1.Repository) bool {
		p.FetchedRepositories++
		p.FetchedTags += repository.GetTags()
		return true
	})
}

func (s proxyService) SetProxy(ctx context.Context, req *adminv1.SetProxyRequest) (*adminv1.SetProxyResponse, error) {
	p := req.GetProxy()
	row := &metav1.Proxy{
		Repositories:    p.GetRepositories(),
		Remote:          p.GetRemote(),
		Upstream:        p.GetUpstream(),
		Allow:           p.GetAllow(),
		Namespaces:      p.GetNamespaces(),
		Fresh:           int64(p.GetFresh().AsDuration()),
		Stale:           int64(p.GetStale().AsDuration()),
		Keep:            int64(p.GetKeep().AsDuration()),
		Size:            p.GetSize(),
		MinAge:          int64(p.GetMinAge().AsDuration()),
		KeepRemovedTags: p.GetKeepRemovedTags(),
	}
	result, err := s.proposeChange(ctx, row.GetRepositories(), &metav1.Command{
		Kind: &metav1.Command_SetProxy{SetProxy: &metav1.SetProxy{Proxy: row, Revision: p.GetRevision(), TakeOver: req.GetTakeOver()}},
	})
	return &adminv1.SetProxyResponse{Revision: result.GetIndex()}, err
}

func (s proxyService) RemoveProxy(ctx context.Context, req *adminv1.RemoveProxyRequest) (*adminv1.RemoveProxyResponse, error) {
	remove := &metav1.RemoveProxy{Repositories: req.GetRepositories()}
	_, err := s.proposeChange(ctx, remove.GetRepositories(), &metav1.Command{Kind: &metav1.Command_RemoveProxy{RemoveProxy: remove}})
	return &adminv1.RemoveProxyResponse{}, err
}

// proposeChange evaluates a command before it proposes it, to keep rejected commands out of the log.
func (s proxyService) proposeChange(ctx context.Context, pattern string, c *metav1.Command) (*metav1.Result, error) {
	if err := viewAsCaller(ctx, s.ledger, pattern, func(v callerView) error { _, err := v.try(ctx, c); return err }); err != nil {
		return nil, err
	}
	return propose(ctx, s.ledger, c)
}
