package producttest

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	verifiedIsComplete  model.Invariant = "if verify passes, the target has everything that the rule covers"
	copyingLosesNothing model.Invariant = "copying removes no tag, image or signature from the target"
)

// replicationRoute describes the rule of one direction.
type replicationRoute struct {
	name, login            string
	sourceSite, targetSite int
	source, target         string // prefixes of repositories
}

// replicationRoutes has the route for the Name of an operation.
var replicationRoutes = map[string]replicationRoute{
	"push": {"team/push", model.Operator, 0, 1, "team/", model.CopyPrefix + "team/"},
	"pull": {"prod/pull", model.Lead, 1, 0, "vendor/", "prod/"},
}

// setReplication creates or updates a rule without deletions for the tags Tag. With the mode events, a push rule follows pushes.
func (c claimCall) setReplication(ctx context.Context) error {
	route := replicationRoutes[c.Name]
	rule := &metav1.MirrorRule{Remote: c.Name, Tags: strings.Fields(c.Tag), Pull: c.Name == "pull"}
	if rule.Pull {
		rule.Repositories, rule.RemoteRepositories = route.target+"**", route.source+"**"
	} else {
		rule.Repositories, rule.RemoteRepositories, rule.Events = route.source+"**", route.target+"**", c.Mode == "events"
	}
	var err error
	if c.rules[c.Name] == nil {
		err = c.createReplication(ctx, route, rule)
	} else {
		updates := site.API(c.client, adminv1connect.NewMirrorUpdateServiceClient)
		_, err = updates.UpdateMirror(ctx, &adminv1.UpdateMirrorRequest{Name: route.name, Rule: rule})
	}
	if err != nil {
		return err
	}
	c.rules[c.Name] = rule
	return c.steerPullRule(ctx, metav1.Steering_STEERING_PAUSE)
}

func (c claimCall) createReplication(ctx context.Context, route replicationRoute, rule *metav1.MirrorRule) error {
	peer, err := c.world.Peer(ctx)
	if err != nil {
		return err
	}
	settings := &adminv1.RemoteSettings{Url: &peer.URL, Ca: &peer.CA, User: &route.login, Password: new(site.Password)}
	remotes := site.API(c.client, adminv1connect.NewRemoteServiceClient)
	if _, err := remotes.AddRemote(ctx, &adminv1.AddRemoteRequest{Name: c.Name, Settings: settings}); err != nil {
		return err
	}
	_, err = c.mirrors().CreateMirror(ctx, &adminv1.CreateMirrorRequest{Name: route.name, Rule: rule})
	return err
}

// steerPullRule pauses or resumes the pull rule. It is paused between runs, because its retries would change pulls during other checks.
func (c claimCall) steerPullRule(ctx context.Context, steering metav1.Steering) error {
	if c.Name != "pull" {
		return nil
	}
	_, err := c.mirrors().SteerMirror(ctx, &adminv1.SteerMirrorRequest{Name: replicationRoutes[c.Name].name, Steering: steering})
	return err
}

// pausePushRule pauses the push rule during an operation at its target. A new policy there can admit a tag that the rule is
// retrying, and no preview can announce that push.
func (c claimCall) pausePushRule(ctx context.Context) (resume func()) {
	route := replicationRoutes["push"]
	if c.Site != route.targetSite || !c.rules["push"].GetEvents() {
		return func() {}
	}
	steer := func(steering metav1.Steering) {
		source := c.as(model.Operator, route.sourceSite, "")
		_, err := source.mirrors().SteerMirror(ctx, &adminv1.SteerMirrorRequest{Name: route.name, Steering: steering})
		c.checkRead(err)
		awaitJobs()
	}
	steer(metav1.Steering_STEERING_PAUSE)
	return func() { steer(metav1.Steering_STEERING_RESUME) }
}

func (c claimCall) replicate(ctx context.Context) error {
	if c.rules[c.Name] == nil {
		return errors.New("the rule does not exist")
	}
	route := replicationRoutes[c.Name]
	return c.checkNothingLost(ctx, route.targetSite, func(ctx context.Context) error {
		if err := c.steerPullRule(ctx, metav1.Steering_STEERING_RESUME); err != nil {
			return err
		}
		_, err := c.command(ctx, "replication run "+route.name)
		return errors.Join(err, c.steerPullRule(ctx, metav1.Steering_STEERING_PAUSE))
	})
}

func (c claimCall) promote(ctx context.Context) error { return c.checkNothingLost(ctx, c.Site, c.send) }

// checkNothingLost compares the content of a site before and after a copy, even if the copy fails. Tags may move.
func (c claimCall) checkNothingLost(ctx context.Context, targetSite int, copyContent func(context.Context) error) error {
	target := c.as(model.Operator, targetSite, "")
	before := target.siteContent(ctx)
	err := copyContent(ctx)
	awaitJobs()
	if after := target.siteContent(ctx); !slices.Equal(before, after) {
		lost := missingFrom(after, before)
		c.check(copyingLosesNothing, len(lost) == 0, "the target lost %q", lost)
	}
	return err
}

// siteContent lists the tags, images and signatures that can be pulled.
func (c claimCall) siteContent(ctx context.Context) (content []string) {
	pulls := c.pullAll(ctx, model.Operator, c.storedRepos(ctx)...)
	for _, t := range pulls.targets() {
		if !pulls.succeeded(t) {
			continue
		}
		content = append(content, t.String())
		if t.image == "" {
			continue
		}
		for _, name := range c.as(model.Operator, c.Site, t.repo).signatures(ctx, t.image) {
			content = append(content, t.String()+" signature "+name)
		}
	}
	return content
}

func missingFrom(got, want []string) []string {
	return slices.DeleteFunc(slices.Clone(want), func(item string) bool { return slices.Contains(got, item) })
}

// verifyReplication reads both sites as their operators, who also see what the rule's login cannot.
func (c claimCall) verifyReplication(ctx context.Context) error {
	route := replicationRoutes[c.Name]
	out, err := c.command(ctx, "replication verify "+route.name)
	if err != nil {
		return err
	}
	for _, repo := range c.as(model.Operator, route.sourceSite, "").storedRepos(ctx) {
		name, ok := strings.CutPrefix(repo, route.source)
		if !ok {
			continue
		}
		source, target := c.as(model.Operator, route.sourceSite, repo), c.as(model.Operator, route.targetSite, route.target+name)
		covered := source.coveredTargets(ctx, c.rules[c.Name])
		if len(covered) == 0 {
			continue
		}
		missing := missingFrom(target.pullCompletely(ctx, covered), source.pullCompletely(ctx, covered))
		c.check(verifiedIsComplete, len(missing) == 0, "%s lacks %q after %q", target.Repo, missing, out)
		c.cover(c.Name + " rule")
	}
	return nil
}

// coveredTargets returns the tags of Repo that a rule matches. A rule without a filter also covers pinned images.
func (c claimCall) coveredTargets(ctx context.Context, rule *metav1.MirrorRule) []pullTarget {
	filter := cmp.Or(rule.GetTags()...)
	return slices.DeleteFunc(c.pullAll(ctx, model.Operator, c.Repo).targets(), func(t pullTarget) bool {
		if t.tag == "" {
			return filter != "" || !c.isPinned(ctx, t.repo, t.image)
		}
		matches, _ := path.Match(cmp.Or(filter, "*"), t.tag) // the generated patterns are valid
		return !matches
	})
}

// pullCompletely pulls tags and images from Repo with their platforms and layers. It lists the successful pulls and their signatures.
func (c claimCall) pullCompletely(ctx context.Context, targets []pullTarget) (content []string) {
	for _, t := range targets {
		image, err := c.pullImage(ctx, cmp.Or(t.tag, digestOf(t.image)))
		if err != nil {
			continue
		}
		content = append(content, model.Reference(t.tag, image))
		for _, part := range append([]string{image}, model.Images[image].Children...) {
			for _, name := range c.signatures(ctx, part) {
				content = append(content, part+" signature "+name)
			}
		}
		if len(c.cosignLayers(ctx, image)) > 0 {
			c.cover("replicated cosign tag")
		}
	}
	return content
}
