package upgrade

import (
	"fmt"
	"net/http"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// projects stores a project with members, a robot, immutable tags and a described repository. Like the other methods in this
// file, it needs command version 10. See state_kinds_test.go for their form.
func (c *filledCluster) projects(n *harness.Node) func(*harness.Node) {
	t := c.t
	c.run(n, "project create shop")
	c.run(n, "project member add shop user:ben --role admin")
	c.run(n, "project immutable add shop shipped --tags v*")
	robot := c.secret(n, "shop/ci", "robot create ci --project shop --role developer")
	c.client(n, robot).PushTiny(t, "shop/app", "v1")
	c.run(n, "repo update shop/app --description checkout-service --readme "+c.file("How to deploy"))
	browser := harness.NewConsoleClient(t)
	browser.WaitForPage(n.URL()+"/ui/login", harness.LoginForm(harness.User("ben")), "Log out")
	return func(n *harness.Node) {
		image := c.client(n, robot).PushTiny(t, "shop/app", c.newTag())
		ben := c.client(n, harness.User("ben"))
		c.denied(ben.PutManifest(t.Context(), "shop/app", "v1", harness.MediaManifest, image.Manifest), "shipped")
		ben.PushTiny(t, "ben/app", c.newTag()) // the personal project
		browser.WaitForPage(n.URL()+"/ui/repositories/shop/app", nil, "checkout-service")
		browser.WaitForPage(n.URL()+"/ui/readme?repository=shop/app", nil, "How to deploy")
		c.run(n, "project create "+c.newTag())
		c.run(n, "robot create ci --role viewer --project "+c.newTag())
		c.run(n, "project delete --yes "+c.newTag())
	}
}

// delegatedRules stores an access rule that a project's admin has added.
func (c *filledCluster) delegatedRules(n *harness.Node) func(*harness.Node) {
	t := c.t
	const request = `{"sections": ["rules"], "policy": {"rules": [
		{"name": "shop-readers", "who": ["user:eve"], "role": "viewer", "repositories": ["shop/**"]}]}}`
	ben := harness.NewClientFrom(harness.ListedIP, n.URL()).WithAuth(harness.User("ben").BasicAuth())
	defer ben.HTTP.CloseIdleConnections()
	_, err := ben.Expect(t.Context(), http.StatusOK, http.MethodPost, "/pontoon.admin.v1.AccessService/ApplyPolicy",
		http.Header{"Content-Type": {"application/json"}}, []byte(request))
	harness.Must(t, err)
	return func(n *harness.Node) {
		c.run(n, "access apply --yes "+c.file(accessFile)) // which omits the rule
		c.shows(n, "access show", "shop-readers")
	}
}

// managedObjects stores objects that `pontoon apply` manages. Each round prunes the quota of the previous round.
func (c *filledCluster) managedObjects(n *harness.Node) func(*harness.Node) {
	apply := func(n *harness.Node, flag string, round int) {
		const objects = "projects: [{name: managed}]\nmembers: {managed: {'user:ben': viewer}}\nquotas: [{project: managed-%d, tags: 5}]\n"
		c.run(n, "apply --source platform --prune "+flag+" -f "+c.file(fmt.Sprintf(objects, round)))
	}
	apply(n, "--yes", c.round)
	return func(n *harness.Node) {
		c.shows(n, "export --source platform", fmt.Sprint("managed-", c.round-1))
		apply(n, "--check", c.round-1)
		apply(n, "--yes", c.round)
	}
}

func (c *filledCluster) projectRetention(n *harness.Node) func(*harness.Node) {
	const rules = "schedule: '@yearly'\nrules: [{name: nightly, repositories: shop/builds, tags: round-*, delete: now}]\n"
	c.run(n, "retention update --yes --project shop "+c.file(rules))
	kept := c.ann(n).PushTiny(c.t, "shop/builds", "kept")
	check := func(n *harness.Node) {
		build := c.ann(n).PushTiny(c.t, kept.Repo, c.newTag())
		c.run(n, "retention run --yes --project shop")
		harness.Must(c.t, c.ann(n).Check(c.t.Context(), http.StatusNotFound, http.MethodGet, build.TagPath()))
		c.pull(n, kept.Repo, kept.Tag, harness.DigestOf(kept.Manifest))
	}
	check(n)
	return check
}

// projectPolicies stores a project's signature policy, and the verification results of promotions into that project.
func (c *filledCluster) projectPolicies(n *harness.Node) func(*harness.Node) {
	key := harness.NewSigner(c.t)
	const policy = "signers: [{name: own, key: %q}]\nrequire: [{name: approved, repositories: shop/**, tags: prod-*, signed_by: own}]\n"
	c.run(n, "policy apply --yes --project shop "+c.file(fmt.Sprintf(policy, key.PublicKeyFile)))
	signed := harness.DigestOf(c.ann(n).PushTiny(c.t, "staging/app", "signed").Manifest)
	key.Sign(c.t, c.ann(n), "staging/app", signed)
	c.ann(n).PushTiny(c.t, "staging/app", "unsigned")
	check := func(n *harness.Node) {
		_, err := c.try(n, "promote staging/app:unsigned shop/app:prod-"+c.newTag())
		c.denied(err, "approved")
		c.run(n, "promote staging/app:signed shop/app:prod-"+c.newTag())
		c.pull(n, "shop/app", "prod-"+c.newTag(), signed)
	}
	check(n)
	return check
}
