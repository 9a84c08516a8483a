package producttest

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func remoteExecutors(executors executorTable) {
	executors["create-remote"] = func(ctx context.Context, c *call) ([]string, error) {
		peer, err := c.world.Peer(ctx)
		if err != nil {
			return nil, err
		}
		settings := &adminv1.RemoteSettings{Url: &peer.URL, Ca: &peer.CA, User: &c.Subject, Password: new(site.Password)}
		return done(c.remotes().AddRemote(ctx, &adminv1.AddRemoteRequest{Name: c.Name, Settings: settings}))
	}
	executors["change-remote"] = func(ctx context.Context, c *call) ([]string, error) {
		settings := &adminv1.RemoteSettings{User: &c.Subject}
		if c.Mode != "keep-password" {
			settings.Password = new(site.Password)
		}
		return done(c.remotes().ChangeRemote(ctx, &adminv1.ChangeRemoteRequest{Name: c.Name, Settings: settings}))
	}
	executors["delete-remote"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.remotes().RemoveRemote(ctx, &adminv1.RemoveRemoteRequest{Name: c.Name}))
	}
	executors["check-remote"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.remotes().CheckRemote(ctx, &adminv1.CheckRemoteRequest{Name: c.Name, Image: c.Repo + ":" + c.Tag})
		c.detail = res.GetProblem()
		if c.detail != "" {
			return []string{model.Problem}, err
		}
		return []string{nameOf(res.GetDigest())}, err
	}
}

func (c *call) remotes() adminv1connect.RemoteServiceClient {
	return site.API(c.client, adminv1connect.NewRemoteServiceClient)
}
