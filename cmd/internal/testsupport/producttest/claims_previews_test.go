package producttest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const (
	changesAreAnnounced model.Invariant = "a pull changes only as the preview announced"
	applyIsNotBlocked   model.Invariant = "no project can block a valid apply"
)

// announces reports whether a preview lists a pull with its new result. A pending result allows either.
func announces(preview *adminv1.PullComparison, t pullTarget, denied bool) bool {
	result := "allowed"
	if denied {
		result = "denied"
	}
	return slices.ContainsFunc(preview.GetChanges(), func(change *adminv1.PullChange) bool {
		isTarget := change.GetTag() == t.tag
		if t.tag == "" {
			isTarget = change.GetDigest() == digestOf(t.image)
		}
		return change.GetRepository() == t.repo && isTarget && (change.GetAfter() == result || change.GetAfter() == "pending")
	})
}

// readerPulls returns the reader's pulls outside caches, once no signature awaits verification.
func (c claimCall) readerPulls(ctx context.Context) (results pullResults) {
	for range 15 {
		results = c.pullAll(ctx, model.Reader, model.ClaimRepos[c.Site]...)
		if !slices.Contains(slices.Collect(maps.Values(results)), string(model.Unavailable)) {
			return results
		}
		awaitJobs()
	}
	c.checkRead(fmt.Errorf("pulls stay unavailable: %v", results))
	return results
}

// checkAnnounced compares the reader's pulls with those before a change.
func (c claimCall) checkAnnounced(ctx context.Context, before pullResults, preview *adminv1.PullComparison) {
	awaitJobs()
	after := c.readerPulls(ctx)
	if maps.Equal(before, after) {
		return
	}
	aliases, content := c.aliases(ctx), c.pullAll(ctx, model.Operator, c.storedRepos(ctx)...)
	both := maps.Clone(before)
	maps.Copy(both, after)
	var unannounced []string
	for _, t := range both.targets() {
		if before[t] == after[t] {
			continue
		}
		stored := t.in(cmp.Or(aliases[t.repo], t.repo))
		denied := before.succeeded(t) && after[t] == string(model.Refused)
		allowed := after.succeeded(t) && before[t] == string(model.Refused)
		isAnnounced := (denied || allowed) && announces(preview, stored, denied)
		if !isAnnounced {
			unannounced = append(unannounced, before.describeChange(t, after))
		}
		if t.image != "" && !content.isTagged(stored.repo, t.image) {
			c.cover("changed pull of an untagged image")
			if c.isPinned(ctx, stored.repo, t.image) {
				c.cover("changed pull of a pinned image")
			}
		}
	}
	c.check(changesAreAnnounced, len(unannounced) == 0, "%q, but the preview was: %v", unannounced, preview)
}

func (c claimCall) changePolicy(ctx context.Context) error {
	defer c.pausePushRule(ctx)()
	before := c.readerPulls(ctx)
	preview, err := c.previewPolicy(ctx)
	if err != nil {
		return err
	}
	if err := c.send(ctx); err != nil {
		return err
	}
	c.checkAnnounced(ctx, before, preview.GetPulls())
	return nil
}

func (c claimCall) previewPolicy(ctx context.Context) (*adminv1.SetVerdictPolicyResponse, error) {
	if c.Project == "" {
		current, err := c.verdicts().GetVerdictPolicy(ctx, &adminv1.GetVerdictPolicyRequest{})
		if err != nil {
			return nil, err
		}
		return c.verdicts().SetVerdictPolicy(ctx, &adminv1.SetVerdictPolicyRequest{
			Policy: editPolicy(c.Op, current.GetPolicy()), Revision: current.GetPolicy().GetRevision(), Preview: true,
		})
	}
	policies := site.API(c.client, adminv1connect.NewProjectPolicyServiceClient)
	current, err := policies.GetProjectPolicy(ctx, &adminv1.GetProjectPolicyRequest{Project: c.Project})
	if err != nil {
		return nil, err
	}
	res, err := policies.SetProjectPolicy(ctx, &adminv1.SetProjectPolicyRequest{
		Project: c.Project, Policy: editPolicy(c.Op, current.GetPolicy()), Revision: current.GetPolicy().GetRevision(), Preview: true,
	})
	return res.GetResult(), err
}

// gitObjects returns a quota, the objects that Mode lists, and a signature policy if Name is a key. N varies the values.
func gitObjects(op model.Op) []*adminv1.Object {
	objects := objectsOf(model.Op{Kind: "set-quota", Project: "other", Mode: "tags", N: op.N + 1})
	if op.Name != "" {
		objects = append(objects, objectsOf(model.Op{Kind: "set-signature-rule", Repo: "**", Name: op.Name, Mode: "refuse"})...)
	}
	for part := range strings.FieldsSeq(op.Mode) {
		switch part {
		case "scanned":
			objects = append(objects, objectsOf(model.Op{Kind: "set-vulnerability-rule", Repo: "**", Name: "medium", Mode: "refuse"})...)
		case "exemption":
			objects = append(objects, objectsOf(model.Op{Kind: "exempt", Repo: "team/**", N: 86400})...)
		case "description":
			spec := &adminv1.DescriptionSpec{Description: fmt.Sprint("version ", op.N)}
			objects = append(objects, &adminv1.Object{Name: op.Repo, Spec: &adminv1.Object_Description{Description: spec}})
		}
	}
	return objects
}

// applyFiles applies gitObjects, and prunes the objects of earlier calls.
func (c claimCall) applyFiles(ctx context.Context) error {
	defer c.pausePushRule(ctx)()
	before := c.readerPulls(ctx)
	objects := site.API(c.client, adminv1connect.NewObjectServiceClient)
	req := &adminv1.ApplyObjectsRequest{Objects: gitObjects(c.Op), Prune: true, TakeOver: true, SkipConflicts: true, DryRun: true}
	preview, err := objects.ApplyObjects(ctx, req)
	if err == nil {
		req.DryRun, req.Plan = false, preview.GetPlan()
		_, err = objects.ApplyObjects(ctx, req)
	}
	c.check(applyIsNotBlocked, err == nil, "%v", err)
	if err != nil {
		return err
	}
	for _, change := range preview.GetChanges() {
		if change.GetAction() == adminv1.ObjectAction_OBJECT_ACTION_DELETE {
			c.cover("pruned object")
		} else if change.GetObject().GetName() == c.Repo {
			c.cover("applied description")
		}
	}
	if preview.GetSkipped() != nil {
		c.cover("skipped object")
	}
	c.checkAnnounced(ctx, before, preview.GetPulls())
	return nil
}
