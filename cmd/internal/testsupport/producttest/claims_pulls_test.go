package producttest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// pullTarget is a tag or an image in a repository.
type pullTarget struct{ repo, tag, image string }

func (t pullTarget) String() string {
	if t.tag != "" {
		return t.repo + ":" + t.tag
	}
	return t.repo + "@" + t.image
}

func (t pullTarget) in(repo string) pullTarget { return pullTarget{repo, t.tag, t.image} }

// pullResults has the name of the image that each pull returned, or the outcome of a failure. It omits targets that were not found.
type pullResults map[pullTarget]string

func (p pullResults) targets() []pullTarget {
	return slices.SortedFunc(maps.Keys(p), func(a, b pullTarget) int { return cmp.Compare(a.String(), b.String()) })
}

func (p pullResults) succeeded(t pullTarget) bool { return slices.Contains(model.ClaimImages, p[t]) }

// lostIn describes the successful pulls that have another result later.
func (p pullResults) lostIn(later pullResults) (lost []string) {
	for _, t := range p.targets() {
		if p.succeeded(t) && later[t] != p[t] {
			lost = append(lost, p.describeChange(t, later))
		}
	}
	return lost
}

func (p pullResults) describeChange(t pullTarget, later pullResults) string {
	return fmt.Sprintf("%s was %s and is %s", t, cmp.Or(p[t], "not found"), cmp.Or(later[t], "not found"))
}

// isTagged reports whether a tag points to the image, or to an index that contains it.
func (p pullResults) isTagged(repo, image string) bool {
	return slices.ContainsFunc(model.Tags, func(tag string) bool { return includesImage(p[pullTarget{repo: repo, tag: tag}], image) })
}

func includesImage(parent, image string) bool {
	return parent == image || slices.Contains(model.Images[parent].Children, image)
}

// pullAll requests all tags and images of the repositories with GET, because policies never deny HEAD.
func (c claimCall) pullAll(ctx context.Context, user string, repos ...string) pullResults {
	results := pullResults{}
	for _, repo := range repos {
		var targets []pullTarget
		for _, tag := range model.Tags {
			targets = append(targets, pullTarget{repo: repo, tag: tag})
		}
		for _, image := range model.ClaimImages {
			targets = append(targets, pullTarget{repo: repo, image: image})
		}
		client := c.as(user, c.Site, repo)
		for _, t := range targets {
			res, err := client.readManifest(ctx, http.MethodGet, cmp.Or(t.tag, digestOf(t.image)))
			switch outcome := outcomeOf(err); outcome {
			case model.OK:
				results[t] = nameOf(blobDigest(res.Body))
			case model.Refused, model.Unavailable:
				results[t] = string(outcome)
			default:
				c.checkRead(err)
			}
		}
	}
	return results
}

// baselinePulls returns the operator's pulls before a change. A cache may serve a new image until its first scan denies it,
// so the result omits the pulls that are denied after that scan.
func (c claimCall) baselinePulls(ctx context.Context, repos ...string) pullResults {
	results := c.pullAll(ctx, model.Operator, repos...)
	isCached := func(t pullTarget) bool { return t.repo == model.CachedRepo && results.succeeded(t) }
	if !c.hasScanner || !slices.ContainsFunc(results.targets(), isCached) {
		return results
	}
	awaitJobs()
	for _, t := range c.pullAll(ctx, model.Operator, model.CachedRepo).denied() {
		delete(results, t)
	}
	return results
}

// list runs a read of allExecutors as the operator.
func (c claimCall) list(ctx context.Context, kind string) []string {
	values, err := c.executors[kind](ctx, c.asOperator())
	c.checkRead(err)
	return values
}

func (c claimCall) isPinned(ctx context.Context, repo, image string) bool {
	return slices.ContainsFunc(c.list(ctx, "list-pins"), func(pin string) bool { return strings.HasPrefix(pin, repo+"@"+image+" ") })
}

// aliases returns the target of each alias.
func (c claimCall) aliases(ctx context.Context) map[string]string {
	res, err := c.asOperator().renames().ListAliases(ctx, &adminv1.ListAliasesRequest{})
	c.checkRead(err)
	targets := map[string]string{}
	for _, alias := range res.GetAliases() {
		targets[alias.GetName()] = alias.GetTarget()
	}
	return targets
}

// storedRepos returns the site's repositories, without aliases and caches.
func (c claimCall) storedRepos(ctx context.Context) []string {
	catalog, err := getJSON[struct{ Repositories []string }](ctx, c.clientOf(model.Operator), "/v2/_catalog")
	c.checkRead(err)
	return slices.DeleteFunc(catalog.Repositories, func(repo string) bool { return repo == model.CachedRepo })
}
