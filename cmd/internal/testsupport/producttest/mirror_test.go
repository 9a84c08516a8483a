package producttest

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func mirrorExecutors(executors executorTable) {
	executors["set-mirror"] = setMirror
	executors["list-copies"] = listCopies
	executors["delete-mirror"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.mirrors().RemoveMirror(ctx, &adminv1.RemoveMirrorRequest{Name: c.Project + "/mirror"}))
	}
	executors["steer-mirror"] = func(ctx context.Context, c *call) ([]string, error) {
		steering := metav1.Steering(metav1.Steering_value["STEERING_"+strings.ToUpper(c.Mode)])
		return done(c.mirrors().SteerMirror(ctx, &adminv1.SteerMirrorRequest{Name: c.Project + "/mirror", Steering: steering}))
	}
	executors["list-mirrors"] = func(ctx context.Context, c *call) (values []string, _ error) {
		res, err := c.mirrors().ListMirrors(ctx, &adminv1.ListMirrorsRequest{})
		for _, m := range res.GetMirrors() {
			state := strings.Replace(m.GetState(), "failing", "active", 1)
			values = append(values, strings.TrimSuffix(m.GetName(), "/mirror")+" "+state+" "+m.GetMaker())
		}
		return values, err
	}
}

func (c *call) mirrors() adminv1connect.MirrorServiceClient {
	return site.API(c.client, adminv1connect.NewMirrorServiceClient)
}

func mirrorRuleOf(op model.Op) *metav1.MirrorRule {
	return &metav1.MirrorRule{
		Repositories: op.Project + "/**", Remote: op.Name, RemoteRepositories: model.CopyPrefix + op.Project + "/**",
		Tags: strings.Fields(op.Tag), Events: true, Deletes: op.Mode == "delete",
	}
}

func setMirror(ctx context.Context, c *call) ([]string, error) {
	if err := c.addRemote(ctx); err != nil {
		return nil, err
	}
	name, rule := c.Project+"/mirror", mirrorRuleOf(c.Op)
	updates := site.API(c.client, adminv1connect.NewMirrorUpdateServiceClient)
	_, err := updates.UpdateMirror(ctx, &adminv1.UpdateMirrorRequest{Name: name, Rule: rule})
	if outcomeOf(err) == model.NotFound {
		return done(c.mirrors().CreateMirror(ctx, &adminv1.CreateMirrorRequest{Name: name, Rule: rule}))
	}
	return nil, err
}

func listCopies(ctx context.Context, c *call) ([]string, error) {
	peer, err := c.world.Peer(ctx)
	if err != nil {
		return nil, err
	}
	target := &call{Op: model.Op{Repo: model.CopyPrefix + c.Repo}, driver: c.driver, site: peer, client: peer.Operator()}
	values, err := inventory(ctx, target)
	if err != nil && outcomeOf(err) != model.NotFound {
		return nil, err
	}
	for _, tag := range model.Tags {
		absent := model.Reference(tag, "")
		if !slices.ContainsFunc(values, func(v string) bool { return strings.HasPrefix(v, absent) }) {
			values = append(values, absent)
		}
	}
	return values, nil
}
