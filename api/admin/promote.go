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

// stepsTried bounds the steps of a promotion that are tried before the first is proposed: each costs what all before it wrote.
const stepsTried = 5

func (c care) Promote(ctx context.Context, req *adminv1.PromoteRequest) (*adminv1.PromoteResponse, error) {
	p := meta.Promotion{From: req.GetFrom(), Repository: req.GetRepository(), Tag: req.GetTag(), Replace: req.GetReplaceAttached()}
	if err := cmp.Or(meta.ParseRepository(p.From), meta.ParseRepository(p.Repository), meta.ParseTag(p.Tag)); err != nil {
		return nil, err
	}
	var plan meta.Promoted
	err := look(ctx, c.ledger, p.Repository, func(v sight) (err error) {
		if p.Digest, err = v.source(p.From, req.GetReference()); err != nil {
			return err
		}
		if plan, err = p.Plan(v.View); err != nil {
			return err
		}
		if err := cmp.Or(c.readOnly, v.stillFrozen(p.Repository), v.guard(p.Repository).SetTagFrom(p.From, p.Tag, p.Digest)); err != nil {
			return err
		}
		if err := v.noHost(p.Repository); err != nil {
			return err
		}
		_, err = v.try(ctx, promotions(plan.Steps[:min(len(plan.Steps), stepsTried)])...)
		if meta.KindOf(err) == metav1.Kind_KIND_PENDING && !req.GetPreview() { // the last step waits for the examination
			return nil
		}
		return err
	})
	steps, rest := promotions(plan.Steps), c.rest(ctx)
	for i := 0; i < len(steps) && err == nil && !req.GetPreview(); i++ {
		if err = rest(); err == nil {
			_, err = cause(ctx, c.ledger, steps[i])
		}
	}
	out := &adminv1.PromoteResponse{Digest: p.Digest.String(), Before: plan.Before.String(), Manifests: plan.Manifests, AttachedTags: plan.AttachedTags}
	if err == nil && !req.GetPreview() {
		out.Warnings = failOpenWarnings(ctx, c.ledger, p)
	}
	return out, err
}

// stillFrozen is Frozen, but moves the View on to the present before it refuses: an idle cluster's clock is that of its last
// command. Apply judges again, so a wrong clock of this node lets nothing in.
func (v sight) stillFrozen(repository string) error {
	err := v.Frozen(repository)
	if err == nil {
		return nil
	}
	if v.Foresee(max(0, time.Now().UnixNano()-v.WallTime())); v.Frozen(repository) == nil {
		return nil
	}
	return err
}

// noHost refuses to begin a project with a name that clients take for a registry's host. Such names are valid, so one that is
// in use passes.
func (v sight) noHost(repository string) error {
	project := meta.ProjectOf(repository)
	if !strings.Contains(project, ".") && project != "localhost" {
		return nil
	}
	if used, err := v.Matches(project + "/**"); used || err != nil {
		return err
	}
	return invalid(metav1.Noun_NOUN_NAME, "target: got %s, expected a name without a host. If %s is to be a project, push its first image", repository, project)
}

// source answers the digest that a reference stands for, to who may pull it.
func (v sight) source(repository, reference string) (meta.Digest, error) {
	if err := v.may(policy.Pull, repository); err != nil {
		return "", err
	}
	if strings.Contains(reference, ":") {
		return meta.ParseDigest(reference)
	}
	row, err := v.Tag(repository, reference)
	return meta.Digest(row.GetDigest()), cmp.Or(meta.ParseTag(reference), err)
}

func promotions(steps []*metav1.PromoteContent) (out []*metav1.Command) {
	for _, step := range steps {
		out = append(out, &metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: step}})
	}
	return out
}
