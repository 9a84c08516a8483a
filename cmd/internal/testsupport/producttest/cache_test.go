package producttest

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func cacheExecutors(executors executorTable) {
	executors["set-cache"] = setCache
	executors["delete-cache"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.proxies().RemoveProxy(ctx, &adminv1.RemoveProxyRequest{Repositories: c.Project + "/**"}))
	}
	executors["set-link"] = func(_ context.Context, c *call) ([]string, error) {
		c.world.SetPeerDown(c.Mode == "down")
		return nil, nil
	}
	executors["list-fetched"] = func(ctx context.Context, c *call) ([]string, error) {
		values, err := inventory(ctx, c)
		if outcomeOf(err) == model.NotFound {
			return nil, nil
		}
		return append(values, model.Exists), err
	}
}

func (c *call) proxies() adminv1connect.ProxyServiceClient {
	return site.API(c.client, adminv1connect.NewProxyServiceClient)
}

// addRemote creates the remote Name for the second site, unless it exists.
func (c *call) addRemote(ctx context.Context) error {
	peer, err := c.world.Peer(ctx)
	if err != nil {
		return err
	}
	remotes := site.API(c.site.Operator(), adminv1connect.NewRemoteServiceClient)
	list, err := remotes.ListRemotes(ctx, &adminv1.ListRemotesRequest{})
	if err != nil || slices.ContainsFunc(list.GetRemotes(), func(r *adminv1.Remote) bool { return r.GetName() == c.Name }) {
		return err
	}
	settings := &adminv1.RemoteSettings{Url: &peer.URL, Ca: &peer.CA, User: new(site.Admin), Password: new(site.Password)}
	_, err = remotes.AddRemote(ctx, &adminv1.AddRemoteRequest{Name: c.Name, Settings: settings})
	return err
}

func setCache(ctx context.Context, c *call) ([]string, error) {
	if err := c.addRemote(ctx); err != nil {
		return nil, err
	}
	list, err := c.asOperator().proxies().ListProxies(ctx, &adminv1.ListProxiesRequest{})
	if err != nil {
		return nil, err
	}
	proxy := &adminv1.Proxy{
		Repositories: c.Project + "/**", Remote: c.Name, Upstream: c.Project, Allow: []string{c.Repo},
		Fresh: durationpb.New(0), KeepRemovedTags: c.Mode == "keep-removed-tags",
	}
	for _, old := range list.GetProxies() {
		if old.GetRepositories() == proxy.GetRepositories() {
			proxy.Revision = old.GetRevision()
		}
	}
	return done(c.proxies().SetProxy(ctx, &adminv1.SetProxyRequest{Proxy: proxy}))
}
