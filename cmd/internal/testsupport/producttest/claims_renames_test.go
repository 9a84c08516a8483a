package producttest

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const (
	renameKeepsQuota      model.Invariant = "a rename does not overfill a trash quota"
	renameKeepsReplicated model.Invariant = "only the operator ends the operator's replication of a repository"
	rulesStayInProject    model.Invariant = "a project's new rule does not affect other projects"
	aliasEndsWithProject  model.Invariant = "no alias points into a deleted project"
)

func (c claimCall) rename(ctx context.Context) error {
	from, to := path.Dir(c.From), path.Dir(c.Repo)
	before, trashBefore := c.readerPulls(ctx), c.trashBytes(ctx, to)
	res, err := c.renames().RenameRepository(ctx, &adminv1.RenameRepositoryRequest{Repository: c.From, NewName: c.Repo, DryRun: true})
	if err == nil {
		err = c.send(ctx)
	}
	leavesPushRule := c.rules["push"] != nil && from == "team" && to != from
	if leavesPushRule && c.User != model.Operator {
		c.check(renameKeepsReplicated, err != nil, "the rename was accepted")
	}
	if limit, ok := c.trashLimits[to]; ok && to != from {
		trash := c.trashBytes(ctx, to)
		c.check(renameKeepsQuota, trash <= max(limit, trashBefore), "the trash grew from %d to %d bytes, above %d", trashBefore, trash, limit)
	}
	if err != nil {
		return err
	}
	delete(c.newRules, from)
	for _, t := range before.targets() {
		if t.repo == c.From { // The new name must respond as the old name did.
			before[t.in(c.Repo)] = before[t]
		}
	}
	preview := res.GetPreview().GetPulls()
	for _, change := range preview.GetChanges() {
		if change.GetRepository() == c.From {
			change.Repository = c.Repo
		}
	}
	c.checkAnnounced(ctx, before, preview)
	return nil
}

// limitTrash limits the trash of Project to N layers, and half a layer for small blobs.
func (c claimCall) limitTrash(ctx context.Context) error {
	limit := int64(c.N)*model.LayerSize + model.LayerSize/2
	_, err := c.command(ctx, fmt.Sprintf("quota update %s --trash %dKiB", c.Project, limit>>10))
	if err == nil {
		c.trashLimits[c.Project] = limit
	}
	return err
}

func (c claimCall) trashBytes(ctx context.Context, project string) int64 {
	res, err := site.API(c.site.Operator(), adminv1connect.NewQuotaServiceClient).ListQuotas(ctx, &adminv1.ListQuotasRequest{})
	c.checkRead(err)
	for _, quota := range res.GetProjects() {
		if quota.GetProject() == project {
			return quota.GetHeld()
		}
	}
	return 0
}

func (c claimCall) protect(ctx context.Context) error {
	err := c.send(ctx)
	if err == nil && c.Project != "" {
		c.newRules[c.Project] = append(c.newRules[c.Project], c.Name)
	}
	return err
}

// checkForeignRules checks that the result of a push does not name a new rule of another project.
func (c claimCall) checkForeignRules(result error) {
	for project, names := range c.newRules {
		if c.Site == 0 && project != path.Dir(c.Repo) {
			isNamed := slices.ContainsFunc(names, func(name string) bool { return strings.Contains(fmt.Sprint(result), name) })
			c.check(rulesStayInProject, !isNamed, "%v", result)
		}
	}
}

func (c claimCall) deleteProject(ctx context.Context) error {
	if err := c.send(ctx); err != nil {
		return err
	}
	delete(c.trashLimits, c.Project)
	aliases := c.aliases(ctx)
	maps.DeleteFunc(aliases, func(_, target string) bool { return path.Dir(target) != c.Project })
	c.check(aliasEndsWithProject, len(aliases) == 0, "these aliases remain: %v", aliases)
	return nil
}
