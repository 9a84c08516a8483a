package producttest

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	namesakeGetsNothing model.Invariant = "access does not pass to another holder of a name"
	leaverSendsNothing  model.Invariant = "the webhook of a user who no longer logs in stays stopped"
)

// sendAs executes another operation of the model.
func (c claimCall) sendAs(ctx context.Context, user string, op model.Op) error {
	other := c.as(user, c.Site, op.Repo)
	other.Op = op
	return other.send(ctx)
}

// stopFor advances the wall clock without the CPU time of an idle server. The step's timeout must not apply to ctx.
func (c claimCall) stopFor(ctx context.Context, period time.Duration) {
	c.checkRead(c.site.Stop())
	time.Sleep(period)
	c.checkRead(c.site.Start(ctx))
	awaitJobs()
}

// makeAdmin makes a user an admin of the project of Repo.
func (c claimCall) makeAdmin(ctx context.Context, user string) error {
	return c.sendAs(ctx, model.Operator, model.Op{Kind: "set-member", Project: path.Dir(c.Repo), Subject: "user:" + user, Role: "admin"})
}

// reuseName removes the user Name from the htpasswd file, and later adds a namesake. With the mode stopped, the site is down during
// the removal. The mode locked disables the hash instead. With the mode renamed, the name was that of an OIDC user.
func (c claimCall) reuseName(ctx context.Context) error {
	const recordTime, removalGrace = 10 * time.Second, 10 * time.Minute
	setUsers := func(names ...string) {
		c.checkRead(c.world.SetExtraUsers(names...))
		c.checkRead(c.site.Start(ctx))
		time.Sleep(recordTime)
	}
	upload := func(login string) error { return c.as(login, c.Site, c.Repo).upload(ctx, []byte(login)) }
	if err := c.makeAdmin(ctx, c.Name); err != nil {
		return err
	}
	if c.Mode == "renamed" {
		if err := c.renameUser(ctx); err != nil {
			return err
		}
		setUsers(c.Name)
		c.checkDenied(c.Name, upload(c.Name))
		return nil
	}
	setUsers(c.Name)
	token := c.Name + "-token"
	err := c.sendAs(ctx, c.Name, model.Op{Kind: "create-token", Secret: token, Role: "developer", Repo: c.Repo})
	if err := errors.Join(err, upload(c.Name), upload(token)); err != nil {
		return err
	}
	if c.Mode == "stopped" {
		c.checkRead(c.site.Stop())
	}
	if c.Mode == "locked" {
		setUsers("!" + c.Name)
	} else {
		setUsers()
	}
	c.stopFor(ctx, removalGrace)
	setUsers(c.Name)
	for _, login := range []string{c.Name, token} {
		c.checkDenied(login, upload(login))
	}
	return nil
}

// renameUser creates and renames the user Name. An outdated file then grants the old name its role again.
func (c claimCall) renameUser(ctx context.Context) error {
	return errors.Join(
		c.sendAs(ctx, model.Anonymous, model.Op{Kind: "sso-login", Name: c.Name, From: c.Name, Secret: "former-" + c.Name}),
		c.sendAs(ctx, model.Operator, model.Op{Kind: "move-user", From: c.Name, Name: "new-" + c.Name}),
		c.makeAdmin(ctx, c.Name),
	)
}

func (c claimCall) checkDenied(login string, err error) {
	outcome := outcomeOf(err)
	c.check(namesakeGetsNothing, outcome == model.Unauthenticated || outcome == model.Refused, "%s: got %s, error %v", login, outcome, err)
}

// changeIssuer lets the robot Name trust a workload. The issuer then gets another URL, at which a workload has the same claims.
func (c claimCall) changeIssuer(ctx context.Context) error {
	first, second := "https://ci.test/"+c.Name, "https://other-ci.test/"+c.Name
	login := func(issuer string) error {
		token, err := c.world.IDTokenFrom(issuer, "", c.Name)
		c.checkRead(err)
		_, err = c.as(model.Anonymous, c.Site, "").postForm(ctx, "/auth/login", "", url.Values{"id_token": {token}})
		return err
	}
	c.world.SetWorkloadIssuer(first)
	c.stopFor(ctx, 0)
	trust := &metav1.Trust{Issuer: site.WorkloadIssuer, Claims: []*metav1.Claim{{Name: "sub", Values: []string{c.Name}}}}
	robot := &adminv1.Object{Name: c.Name, Spec: &adminv1.Object_Robot{Robot: &adminv1.RobotSpec{Trust: []*metav1.Trust{trust}}}}
	objects := site.API(c.client, adminv1connect.NewObjectServiceClient)
	if _, err := objects.ApplyObjects(ctx, &adminv1.ApplyObjectsRequest{Objects: []*adminv1.Object{robot}}); err != nil {
		return err
	}
	if err := login(first); err != nil {
		return err
	}
	c.world.SetWorkloadIssuer(second)
	c.stopFor(ctx, 0)
	c.checkDenied(second, login(second))
	return nil
}

// abandonWebhook creates a webhook as an OIDC user who never logs in again. An admin later confirms or moves that user.
func (c claimCall) abandonWebhook(ctx context.Context) error {
	const absence, idlePoll = 100 * 24 * time.Hour, 5 * time.Second
	ctx = context.WithoutCancel(ctx)
	user := c.Name + "@example.com"
	delivers := func(tag string) bool {
		err := c.pushArtifact(ctx, c.Name+"-"+tag, artifactOf("unrelated"))
		fmt.Fprintf(c.log, "push %s: error %v\n", tag, err)
		time.Sleep(idlePoll)
		awaitJobs()
		return len(c.world.Receiver.Take(func(e site.Event) bool { return e.Hook == c.Name })) > 0
	}
	err := errors.Join(
		c.sendAs(ctx, model.Anonymous, model.Op{Kind: "sso-login", Name: user, From: c.Name, Secret: user}),
		c.makeAdmin(ctx, user),
		c.sendAs(ctx, user, model.Op{Kind: "create-webhook", Name: c.Name, Repo: c.Repo}),
	)
	if err != nil || !delivers("active") {
		return errors.Join(errors.New("the new webhook does not work"), err)
	}
	c.stopFor(ctx, absence)
	c.check(leaverSendsNothing, !delivers("absent"), "an event arrived after %v", absence)
	change := model.Op{Kind: "confirm-user", Name: user}
	if c.Mode == "move" {
		change = model.Op{Kind: "move-user", From: user, Name: c.Name + "@example.net"}
	}
	if err := c.sendAs(ctx, model.Operator, change); err != nil {
		return err
	}
	c.check(leaverSendsNothing, !delivers("changed"), "an event arrived after %s", change)
	return nil
}
