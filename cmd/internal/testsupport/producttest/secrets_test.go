package producttest

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// login is a robot's secret or a personal token.
type login struct{ name, secret string }

func secretsExecutors(executors executorTable) {
	executors["create-robot"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.access().CreateRobot(ctx, &adminv1.CreateRobotRequest{Name: c.Name, Role: c.Role, Lifetime: c.ttl()})
		return c.keepSecret(ctx, res.GetIssued(), err)
	}
	executors["set-robot"] = func(ctx context.Context, c *call) ([]string, error) {
		project, name, _ := strings.Cut(c.Name, "/")
		robot := &metav1.ProjectRobot{Name: name, Role: c.Role}
		return done(c.projects().SetProjectRobot(ctx, &adminv1.SetProjectRobotRequest{Project: project, Robot: robot}))
	}
	executors["rotate-robot"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.access().RotateRobot(ctx, &adminv1.RotateRobotRequest{Name: c.Name, Overlap: c.ttl(), Lifetime: durationpb.New(0)})
		return c.keepSecret(ctx, res.GetIssued(), err)
	}
	executors["create-token"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := c.access().CreateToken(ctx, &adminv1.CreateTokenRequest{
			Role: c.Role, Repositories: strings.Fields(c.Repo), Lifetime: c.ttl(),
		})
		return c.keepSecret(ctx, res.GetIssued(), err)
	}
	executors["delete-robot"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.access().RemoveRobot(ctx, &adminv1.RemoveRobotRequest{Name: c.Name}))
	}
	executors["revoke-robot"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.access().RevokeSecret(ctx, &adminv1.RevokeSecretRequest{Subject: "robot:" + c.Name}))
	}
	executors["revoke-tokens"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.access().RevokeSecret(ctx, &adminv1.RevokeSecretRequest{Subject: c.Subject}))
	}
	executors["disable"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.access().DisableSubject(ctx, &adminv1.DisableSubjectRequest{Subject: c.Subject, Enable: c.Kind == "enable"}))
	}
	executors["enable"] = executors["disable"]
	executors["use-registry-token"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(checkStatus(c.site.Bearer(cmp.Or(c.tokens[c.User], "none")).Request(ctx, http.MethodGet, "/v2/", nil, nil)))
	}
}

func (c *call) clientOf(user string) *site.Client {
	if user == model.Anonymous {
		return c.site.Anonymous()
	}
	if l := c.logins[c.Site][user]; l != nil {
		return c.site.Login(l.name, l.secret)
	}
	return c.site.As(user)
}

// keepSecret stores a new secret, and exchanges it for a registry token, which must end with it.
func (c *call) keepSecret(ctx context.Context, issued *adminv1.IssuedSecret, err error) ([]string, error) {
	if err != nil {
		return nil, err
	}
	_, name, _ := strings.Cut(issued.GetSubject(), ":")
	c.logins[c.Site][c.Secret] = &login{name, issued.GetSecret()}
	res, err := getJSON[struct{ Token string }](ctx, c.clientOf(c.Secret), "/auth/token")
	c.tokens[c.Secret] = res.Token
	if outcomeOf(err) == model.Unauthenticated { // the robot is disabled, or else a probe reports it
		return nil, nil
	}
	return nil, err
}
