package admin

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxPreviewSteps limits the steps of a promotion that are evaluated before the first is proposed. The cost of each step
// grows with the writes of all earlier steps.
const maxPreviewSteps = 5

func (c careService) Promote(ctx context.Context, req *adminv1.PromoteRequest) (*adminv1.PromoteResponse, error) {
	p := meta.Promotion{From: req.GetFrom(), Repository: req.GetRepository(), Tag: req.GetTag(), Replace: req.GetReplaceAttached()}
	if err := cmp.Or(meta.ParseRepository(p.From), meta.ParseRepository(p.Repository), meta.ParseTag(p.Tag)); err != nil {
		return nil, err
	}
	reference, warnings, err := c.fetchSource(ctx, p, req.GetReference())
	if err != nil {
		return nil, err
	}
	p.Merge = c.merger.pusher != nil
	var plan meta.Promoted
	var mayPush bool
	var denial error
	checkSource := func(v *meta.View) error { return p.CheckSource(v, mayPush, time.Now().UnixNano()) }
	err = viewAsCaller(ctx, c.ledger, p.Repository, func(v callerView) (err error) {
		if p.Digest, err = v.resolve(p.From, reference); err != nil {
			return v.explainAlias(p.From, err)
		}
		if plan, err = p.Plan(v.View); err != nil {
			return v.explainAlias(p.From, err)
		}
		err = cmp.Or(c.readOnly, v.checkNotFrozen(p.Repository), v.guard(p.Repository).SetTagFrom(p.From, p.Tag, p.Digest))
		if err != nil {
			return err
		}
		if err := cmp.Or(v.checkNotHostname(p.Repository), checkOverwrite(req, plan.Before, p.Digest)); err != nil {
			return err
		}
		mayPush = v.rights.Allows(policy.Push, p.From)
		denial = checkSource(v.View)
		return tryPromotion(ctx, v.View, plan, 0)
	})
	if meta.KindOf(denial) == metav1.Kind_KIND_PENDING {
		denial = c.previews.Until(ctx, c.ledger, denial, checkSource)
	}
	if denial != nil {
		return nil, denial
	}
	switch pending := meta.KindOf(err) == metav1.Kind_KIND_PENDING; {
	case pending && !req.GetPreview() && len(plan.Diverged) == 0: // the last step waits for signature verification
		err = nil
	case pending && !req.GetPreview(), meta.NeedsRequest(err):
		err = c.previews.Until(ctx, c.ledger, err, func(v *meta.View) error { return tryPromotion(ctx, v, plan, 0) })
	}
	steps, throttle := promoteCommands(ctx, plan.Steps), c.throttle(ctx)
	for i := 0; i < len(steps) && err == nil && !req.GetPreview(); i++ {
		err = throttle()
		if err == nil && i == len(steps)-1 && len(plan.Diverged) > 0 {
			err = c.mergeIfAdmitted(ctx, p, plan)
		}
		if err == nil {
			_, err = propose(ctx, c.ledger, steps[i])
		}
	}
	out := &adminv1.PromoteResponse{
		Digest:       p.Digest.String(),
		Before:       plan.Before.String(),
		Manifests:    plan.Manifests,
		AttachedTags: plan.AttachedTags,
	}
	out.Warnings = warnings
	if err == nil && !req.GetPreview() {
		out.Warnings = append(warnings, promotionWarnings(ctx, c.ledger, p)...)
	}
	return out, err
}

// tryPromotion evaluates up to maxPreviewSteps steps, starting with the step first.
func tryPromotion(ctx context.Context, v *meta.View, plan meta.Promoted, first int) error {
	steps := plan.Steps[first:min(len(plan.Steps), first+maxPreviewSteps)]
	frozen := callerView{View: v}.checkNotFrozen(steps[0].GetRepository())
	return cmp.Or(frozen, v.TryMerged(plan.Diverged, promoteCommands(ctx, steps)...))
}

// mergeIfAdmitted merges the diverged signature lists if the last step would then pass. Tag protection may make a merge permanent.
func (c careService) mergeIfAdmitted(ctx context.Context, p meta.Promotion, plan meta.Promoted) error {
	check := func(v *meta.View) error { return tryPromotion(ctx, v, plan, len(plan.Steps)-1) }
	err := c.ledger.View(ctx, meta.Read{}, check)
	if meta.KindOf(err) == metav1.Kind_KIND_PENDING {
		err = c.previews.Until(ctx, c.ledger, err, check)
	}
	for i := 0; i < len(plan.Diverged) && err == nil; i++ {
		err = c.merger.merge(ctx, p.Repository, plan.Diverged[i].GetTag(), p.From, meta.Digest(plan.Diverged[i].GetDigest()))
	}
	return err
}

// checkOverwrite rejects a promotion that would overwrite an image that the caller has not confirmed. If the tag is pushed after
// this check, the last step of the promotion fails.
func checkOverwrite(req *adminv1.PromoteRequest, before, after meta.Digest) error {
	if req.Overwrite == nil || before == "" || before == after || before.String() == req.GetOverwrite() {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_TAG,
		"tag %s:%s points to another image, %s: choose another tag, or confirm that it is overwritten",
		req.GetRepository(), req.GetTag(), before)
}

// ImageFetcher fetches images into pull-through caches. Package api/proxy implements it.
type ImageFetcher interface {
	// FetchImage fetches the missing platforms, layers and attachments of the image with a tag or digest, and returns its
	// digest. The warnings say what may still be missing.
	FetchImage(ctx context.Context, from *meta.Proxied, reference string) (d meta.Digest, warnings []string, err error)
}

// fetchSource completes the source image of a promotion if it is in a pull-through cache. It returns the reference to
// promote, which is then the image's digest.
func (c careService) fetchSource(ctx context.Context, p meta.Promotion, reference string) (_ string, warnings []string, err error) {
	var from *meta.Proxied
	err = viewAsCaller(ctx, c.ledger, p.Repository, func(v callerView) (err error) {
		if err := v.authorize(policy.Pull, p.From); err != nil {
			return err
		}
		from, err = v.Proxies().Of(p.From)
		if from == nil {
			return err
		}
		return cmp.Or(c.readOnly, v.checkNotFrozen(p.Repository), v.checkNotHostname(p.Repository))
	})
	if err != nil || from == nil || c.images == nil {
		return reference, nil, err
	}
	d, warnings, err := c.images.FetchImage(ctx, from, reference)
	return d.String(), warnings, err
}

// checkNotFrozen is like Frozen, but advances the View's clock to the present before it rejects, because the clock of an
// idle cluster stays at its last command. Apply checks again, so a wrong clock on this node cannot bypass a freeze.
func (v callerView) checkNotFrozen(repository string) error {
	err := v.Frozen(repository)
	if err == nil {
		return nil
	}
	v.Foresee(max(0, time.Now().UnixNano()-v.WallTime()))
	if v.Frozen(repository) == nil {
		return nil
	}
	return err
}

// checkNotHostname rejects a new project whose name clients would take for a registry host. Such names are valid, so an
// existing project is accepted.
func (v callerView) checkNotHostname(repository string) error {
	project := meta.ProjectOf(repository)
	if !strings.Contains(project, ".") && project != "localhost" {
		return nil
	}
	if used, err := v.Matches(project + "/**"); used || err != nil {
		return err
	}
	return invalidField(metav1.Noun_NOUN_NAME, "target",
		"got %s, expected a name without a host. If %s is to be a project, push its first image", repository, project)
}

// resolve returns the digest of a tag or digest reference. The caller needs pull permission.
func (v callerView) resolve(repository, reference string) (meta.Digest, error) {
	if err := v.authorize(policy.Pull, repository); err != nil {
		return "", err
	}
	if strings.Contains(reference, ":") {
		return meta.ParseDigest(reference)
	}
	row, err := v.Tag(repository, reference)
	return meta.Digest(row.GetDigest()), cmp.Or(meta.ParseTag(reference), err)
}

func promoteCommands(ctx context.Context, steps []*metav1.PromoteContent) (out []*metav1.Command) {
	for _, step := range steps {
		out = append(out, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_PromoteContent{PromoteContent: step}})
	}
	return out
}
