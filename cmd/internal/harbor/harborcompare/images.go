package harborcompare

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// presence says which registries have a repository.
type presence struct{ harbor, pontoon bool }

// content is one side of a repository. tags maps names to digests.
type content struct {
	tags      map[string]string
	manifests map[string]bool
}

func newContent() content { return content{map[string]string{}, map[string]bool{}} }

func (c content) String() string {
	return verb.Count(len(c.tags), "tag") + ", " + verb.Count(len(c.manifests), "manifest")
}

func (c *comparison) compareImages(ctx context.Context) error {
	names, caches, err := c.Pontoon.Repositories(ctx)
	if err != nil {
		return err
	}
	for _, p := range c.projects {
		if p.Charts > 0 {
			c.add(Difference{Kind: chartsMissing, Name: p.Name, Harbor: verb.Count(p.Charts, "chart") + " in ChartMuseum"})
		}
	}
	c.compareCaches(caches)
	repositories := map[string]presence{}
	for _, name := range names {
		if !c.excludes(name) && !slices.Contains(c.report.Caches, projectOf(name)) {
			repositories[name] = presence{pontoon: true}
		}
	}
	err = forEach(ctx, c, "listing the repositories of projects", c.projects, func(ctx context.Context, p harbor.Project) error {
		listed, err := c.Harbor.Repositories(ctx, p)
		if err != nil {
			return fmt.Errorf("list the repositories of %s in Harbor: %w", p.Name, err)
		}
		if len(listed) > 0 && slices.Contains(c.report.Caches, p.Name) {
			c.add(Difference{Kind: unverified, Name: p.Name, Harbor: "cached images", Pontoon: "the cache lacks images that its " +
				"upstream has removed: save each with `pontoon import registry HARBOR IMAGE --prefix saved`"})
			return nil
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, r := range listed {
			repositories[r.Name] = presence{harbor: true, pontoon: repositories[r.Name].pontoon}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return forEach(ctx, c, "comparing repositories", slices.Sorted(maps.Keys(repositories)), func(ctx context.Context, name string) error {
		return c.compareRepository(ctx, name, repositories[name])
	})
}

// compareCaches sets Report.Caches, and reports the projects that are a cache on only one side.
func (c *comparison) compareCaches(caches []string) {
	for _, p := range c.projects {
		inHarbor, inPontoon := p.RegistryID != 0, policy.Covers(caches, policy.ProjectPattern(p.Name))
		switch {
		case inHarbor && inPontoon:
			c.report.Caches = append(c.report.Caches, p.Name)
		case inHarbor:
			c.add(Difference{Kind: cacheDifferent, Name: p.Name, Harbor: "pull-through cache"})
		case inPontoon:
			c.add(Difference{Kind: cacheDifferent, Name: p.Name, Pontoon: "pull-through cache"})
		}
	}
}

func (c *comparison) compareRepository(ctx context.Context, name string, in presence) error {
	source, target := newContent(), newContent()
	if in.harbor {
		artifacts, err := c.Harbor.AllArtifacts(ctx, name)
		if err != nil {
			return fmt.Errorf("list the artifacts of %s in Harbor: %w", name, err)
		}
		for _, a := range artifacts {
			source.manifests[a.Digest] = true
			for _, tag := range a.Tags {
				source.tags[tag.Name] = a.Digest
			}
		}
		c.mu.Lock()
		c.report.Repositories++
		c.report.Tags += len(source.tags)
		c.report.Manifests += len(source.manifests)
		c.mu.Unlock()
	}
	if in.pontoon {
		tags, manifests, err := c.Pontoon.Content(ctx, name)
		if err != nil {
			return err
		}
		for _, tag := range tags {
			target.tags[tag.GetName()] = tag.GetDigest()
		}
		for _, m := range manifests {
			target.manifests[m.GetDigest()] = true
		}
	}
	switch {
	case !in.pontoon && len(source.manifests) > 0:
		c.add(Difference{Kind: repositoryMissing, Name: name, Harbor: source.String()})
	case !in.harbor && len(target.manifests) > 0:
		c.add(Difference{Kind: repositoryExtra, Name: name, Pontoon: target.String()})
	default:
		c.compareContent(name, source, target)
	}
	if len(source.manifests) == 0 || len(target.manifests) == 0 {
		return nil
	}
	return c.findMissingScans(ctx, name)
}

// findMissingScans reports the images whose pulls would fail after the switch, because Harbor's scan reports are not imported.
func (c *comparison) findMissingScans(ctx context.Context, repository string) error {
	tags, err := c.Pontoon.PolicyStatus(ctx, repository)
	for _, tag := range tags {
		name := repository + ":" + tag.GetTag()
		if tag.GetTag() == "" {
			name = repository + "@" + tag.GetDigest()
		}
		for _, r := range tag.GetRulings() {
			if r.GetRefusesPulls() && r.GetDeniesUnscanned() && r.GetUnscanned() {
				effect := "policy " + r.GetRule() + " denies pulls"
				c.add(Difference{Kind: scanMissing, Name: name, Pontoon: effect})
			}
		}
	}
	return err
}

func (c *comparison) compareContent(repository string, source, target content) {
	for tag, digest := range source.tags {
		switch other := target.tags[tag]; other {
		case digest:
		case "":
			c.add(Difference{Kind: tagMissing, Name: repository + ":" + tag, Harbor: digest})
		default:
			c.add(Difference{Kind: tagDifferent, Name: repository + ":" + tag, Harbor: digest, Pontoon: other})
		}
	}
	for tag, digest := range target.tags {
		if source.tags[tag] == "" {
			c.add(Difference{Kind: tagExtra, Name: repository + ":" + tag, Pontoon: digest})
		}
	}
	for digest := range source.manifests {
		if !target.manifests[digest] {
			c.add(Difference{Kind: manifestMissing, Name: repository + "@" + digest, Harbor: "present"})
		}
	}
	for digest := range target.manifests {
		if !source.manifests[digest] {
			c.add(Difference{Kind: manifestExtra, Name: repository + "@" + digest, Pontoon: "present"})
		}
	}
}
