package producttest

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// agedPrefix is the prefix of the second site's cache of the main site.
const agedPrefix = "aged/"

func minAgeExecutors(executors executorTable) {
	created := false
	executors["pull-aged"] = func(ctx context.Context, c *call) ([]string, error) {
		if !created {
			if err := c.createAgedCache(ctx); err != nil {
				return []string{"create the cache: " + err.Error()}, nil // not an error, which could pass as a denied pull
			}
			created = true
		}
		c.Repo, c.Mode = agedPrefix+c.Repo, "manifest"
		return pull(ctx, c)
	}
	executors["release-image"] = func(ctx context.Context, c *call) ([]string, error) {
		req := &adminv1.ReleaseImageRequest{Repository: agedPrefix + c.Repo, Reference: digestOf(c.Image)}
		return done(site.API(c.client, adminv1connect.NewMinAgeServiceClient).ReleaseImage(ctx, req))
	}
}

func (c *call) createAgedCache(ctx context.Context) error {
	upstream := c.world.Main
	settings := &adminv1.RemoteSettings{Url: &upstream.URL, Ca: &upstream.CA, User: new(site.Admin), Password: new(site.Password)}
	if _, err := c.remotes().AddRemote(ctx, &adminv1.AddRemoteRequest{Name: "central", Settings: settings}); err != nil {
		return err
	}
	_, err := c.proxies().SetProxy(ctx, &adminv1.SetProxyRequest{Proxy: &adminv1.Proxy{
		Repositories: agedPrefix + "**", Remote: "central", Allow: []string{"**"},
		Fresh: durationpb.New(0), MinAge: durationpb.New(24 * time.Hour),
	}})
	return err
}
