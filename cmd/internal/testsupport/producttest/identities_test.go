package producttest

import (
	"context"
	"encoding/json"
	"net/url"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func identityExecutors(executors executorTable) {
	executors["sso-login"] = func(ctx context.Context, c *call) ([]string, error) {
		token, err := c.world.IDToken(c.Name, c.From)
		if err != nil {
			return nil, err
		}
		res, err := c.postForm(ctx, "/auth/login", "", url.Values{"id_token": {token}})
		if err != nil {
			return nil, err
		}
		var session struct{ Password string }
		err = json.Unmarshal(res.Body, &session)
		return c.keepSecret(ctx, &adminv1.IssuedSecret{Subject: "user:" + c.Name, Secret: session.Password}, err)
	}
	executors["confirm-user"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.identities().ConfirmUsers(ctx, &adminv1.ConfirmUsersRequest{Names: []string{c.Name}})
		return outcomesOf(res.GetUsers()), err
	}
	executors["move-user"] = func(ctx context.Context, c *call) ([]string, error) {
		users := []*adminv1.UserNames{{Name: c.From, NewName: c.Name}}
		res, err := c.identities().MoveUsers(ctx, &adminv1.MoveUsersRequest{Users: users, Merge: c.Mode == "merge"})
		return outcomesOf(res.GetUsers()), err
	}
	executors["free-name"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.offboarding().Offboard(ctx, &adminv1.OffboardRequest{
			Subject: "user:" + c.Name, Action: adminv1.OffboardAction_OFFBOARD_ACTION_DELETE, RemoveRoles: true,
		}))
	}
}

func (c *call) identities() adminv1connect.IdentityServiceClient {
	return site.API(c.client, adminv1connect.NewIdentityServiceClient)
}

func outcomesOf(users []*adminv1.UserOutcome) (outcomes []string) {
	for _, u := range users {
		outcomes = append(outcomes, u.GetOutcome())
	}
	return outcomes
}
