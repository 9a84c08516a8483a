package producttest

import (
	"context"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func offboardingExecutors(executors executorTable) {
	actions := map[string]adminv1.OffboardAction{
		"remove":  adminv1.OffboardAction_OFFBOARD_ACTION_REMOVE_MEMBER,
		"disable": adminv1.OffboardAction_OFFBOARD_ACTION_DISABLE,
	}
	executors["offboard"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.offboarding().Offboard(ctx, &adminv1.OffboardRequest{
			Subject: c.Subject, Project: c.Project, Action: actions[c.Mode], HandOver: c.Name, Revoke: c.N == 1, Force: true,
		}))
	}
	executors["list-dependents"] = func(ctx context.Context, c *call) (values []string, _ error) {
		res, err := c.offboarding().DescribeUser(ctx, &adminv1.DescribeUserRequest{Name: c.Name})
		for _, d := range res.GetDependents() {
			if d.GetKind() == "mirror" && d.GetOwner() == "user:"+c.Name {
				values = append(values, strings.TrimSuffix(d.GetName(), "/mirror")+" "+d.GetState())
			}
		}
		return values, err
	}
}

func (c *call) offboarding() adminv1connect.OffboardingServiceClient {
	return site.API(c.client, adminv1connect.NewOffboardingServiceClient)
}
