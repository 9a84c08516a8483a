package admin

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// removalStep is how many rows one DeleteRepository command removes: small
	// enough that pushes of others are not held up behind it.
	removalStep = 1000
	// removalPatience is after how long without a step the leader ends a removal that was cut.
	removalPatience = 30 * time.Second
	usersBound      = 10
)

const onlyOperators = "storage.delete.enabled is false: deletions require an admin of **, or the admin socket of a node"

// mayRemove judges by Config.NoDelete alone.
func mayRemove(noDelete bool, rights policy.Rights) error {
	if noDelete && !rights.Allows(policy.Administer, policy.Everything) {
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, onlyOperators)
	}
	return nil
}

// removing is look before a removal.
func (r *repositories) removing(ctx context.Context, repository string, fn func(sight) error) error {
	return look(ctx, r.ledger, repository, func(v sight) error {
		if err := cmp.Or(mayRemove(r.noDelete, v.rights), r.readOnly); err != nil {
			return err
		}
		return fn(v)
	})
}

func (r *repositories) RemoveRepository(ctx context.Context, req *adminv1.RemoveRepositoryRequest) (*adminv1.RemoveRepositoryResponse, error) {
	if err := meta.ParseRepository(req.GetName()); err != nil {
		return nil, err
	}
	out := &adminv1.RemoveRepositoryResponse{}
	step := &metav1.DeleteRepository{Repository: req.GetName(), Limit: removalStep, Patience: int64(removalPatience)}
	err := r.removing(ctx, req.GetName(), func(v sight) error {
		out.Index, step.Judged = v.Index(), v.Index()
		row, err := v.Repository(req.GetName())
		// One that is hidden by a removal is only gone on with: the leader may end that first, and a push take the name.
		if req.GetSeen() > 0 || err != nil && !v.Restoring(req.GetName()) {
			step.Seen = &metav1.Repository{Created: row.GetCreated(), Tags: row.GetTags(), Manifests: row.GetManifests()}
		}
		if err := cmp.Or(v.Unwritten(req.GetName(), "", "", req.GetSeen()), err); err != nil {
			return err
		}
		out.Repository = repositoryOf(req.GetName(), row)
		out.Erasure, out.HeldUntil, err = r.fate(v, req.GetName(), req.GetForEver())
		return cmp.Or(v.guard(req.GetName()).DropRepository(), err)
	})
	if req.GetPreview() {
		return out, err
	}
	// Unknown may mean hidden by a removal that was cut: the command goes on with it.
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return nil, err
	}
	if out.Repository == nil {
		out.Repository = &adminv1.Repository{Name: req.GetName()}
	}
	taken, err := r.removeRows(ctx, step)
	if err != nil || !req.GetForEver() {
		return out, err
	}
	if taken {
		return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_REPOSITORY,
			"repository %s: was deleted, but not permanently, because it was pushed to or restored in the meantime: see `pontoon trash list`", req.GetName())
	}
	emptied, err := r.empty(ctx, &adminv1.EmptyTrashRequest{Repositories: req.GetName()}, false)
	out.Erasure = emptied.GetErasure()
	return out, err
}

// removeRows repeats the command until nothing of the repository is left. Each step removes rows or is the last, so it ends;
// ctx bounds it. The leader or another caller may take the last step, and then a push or a restore the name: that stays.
func (r *repositories) removeRows(ctx context.Context, step *metav1.DeleteRepository) (taken bool, err error) {
	for begun := false; ; begun = true {
		res, err := cause(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_DeleteRepository{DeleteRepository: step}})
		if refusal := new(meta.Error); begun && errors.As(err, &refusal) && refusal.Noun == metav1.Noun_NOUN_REPOSITORY &&
			(refusal.Kind == metav1.Kind_KIND_UNKNOWN || refusal.Kind == metav1.Kind_KIND_CONFLICT) {
			return refusal.Kind == metav1.Kind_KIND_CONFLICT, nil
		}
		if err != nil || !res.GetCount().GetMore() {
			return false, err
		}
		step = &metav1.DeleteRepository{Repository: step.GetRepository(), Limit: step.GetLimit(), Patience: step.GetPatience(), Seen: &metav1.Repository{}}
	}
}

func (r *repositories) RemoveTag(ctx context.Context, req *adminv1.RemoveTagRequest) (*adminv1.RemoveTagResponse, error) {
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return nil, err
	}
	if err := meta.ParseTag(req.GetTag()); err != nil {
		return nil, err
	}
	var condition *metav1.TagCondition
	if req.GetDigest() != "" {
		d, err := meta.ParseDigest(req.GetDigest())
		if err != nil {
			return nil, err
		}
		condition = &metav1.TagCondition{Digest: d.Bytes()}
	}
	out := &adminv1.RemoveTagResponse{}
	err := r.removing(ctx, req.GetRepository(), func(v sight) error {
		guarded := v.guard(req.GetRepository()).DropTag(req.GetTag())
		if meta.KindOf(guarded) == metav1.Kind_KIND_DENIED {
			return guarded
		}
		row, err := v.Tag(req.GetRepository(), req.GetTag())
		if err := cmp.Or(err, guarded, v.Unwritten(req.GetRepository(), req.GetTag(), "", req.GetSeen())); err != nil {
			return err
		}
		if out.Erasure, out.HeldUntil, err = r.fate(v, req.GetRepository(), req.GetForEver(), req.GetTag()); err != nil {
			return err
		}
		out.Tag, out.Index = tagOf(req.GetTag(), row), v.Index()
		out.PinnedBy = namesOf(v.rules().Protections(req.GetRepository(), req.GetTag()), func(p *metav1.Protection) bool { return len(p.GetMove()) > 0 })
		out.RemainingTags, err = otherTags(v.View, req.GetRepository(), req.GetTag(), meta.Digest(row.GetDigest()))
		return err
	})
	if err != nil || req.GetPreview() {
		return out, err
	}
	_, err = r.ledger.Propose(ctx, &metav1.Command{
		Envelope: envelope(ctx),
		Kind: &metav1.Command_DeleteTag{DeleteTag: &metav1.DeleteTag{
			Repository: req.GetRepository(), Tag: req.GetTag(), Condition: condition, ForEver: req.GetForEver(), Seen: req.GetSeen(),
		}},
	})
	if err != nil {
		return nil, err
	}
	return out, r.remains(ctx, req.GetRepository(), out.GetTag().GetDigest(), out.GetErasure())
}

// otherTags lists the tags of a manifest but one.
func otherTags(v *meta.View, repository, tag string, d meta.Digest) ([]string, error) {
	tags, err := v.TagsOf(repository, d, namesBound+1)
	if err != nil {
		return nil, err
	}
	var others []string
	for _, name := range tags {
		if name != tag && len(others) < namesBound {
			others = append(others, name)
		}
	}
	return others, nil
}

func (r *repositories) RemoveManifest(ctx context.Context, req *adminv1.RemoveManifestRequest) (*adminv1.RemoveManifestResponse, error) {
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return nil, err
	}
	d, err := meta.ParseDigest(req.GetDigest())
	if err != nil {
		return nil, err
	}
	out := &adminv1.RemoveManifestResponse{}
	err = r.removing(ctx, req.GetRepository(), func(v sight) error {
		out.Index, out.Whole = v.Index(), req.GetForEver() || req.GetWhole() && v.DeletesWhole()
		err := cmp.Or(describe(v.View, req.GetRepository(), d, out), v.guard(req.GetRepository()).DropManifest(d),
			v.Unwritten(req.GetRepository(), "", d, req.GetSeen()))
		if err == nil {
			out.Erasure, out.HeldUntil, err = r.fate(v, req.GetRepository(), req.GetForEver(), out.GetManifest().GetTags()...)
		}
		return err
	})
	if err != nil || req.GetPreview() {
		return out, err
	}
	_, err = r.ledger.Propose(ctx, &metav1.Command{
		Envelope: envelope(ctx),
		Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{
			Repository: req.GetRepository(), Digest: d.Bytes(), ForEver: req.GetForEver(), Whole: out.GetWhole(), Seen: req.GetSeen(),
		}},
	})
	if err != nil {
		return nil, err
	}
	return out, r.remains(ctx, req.GetRepository(), req.GetDigest(), out.GetErasure())
}

// describe fills in what goes with a manifest, what stands against its removal, and what stays behind.
func describe(v *meta.View, repository string, d meta.Digest, out *adminv1.RemoveManifestResponse) error {
	row, err := v.Manifest(repository, d)
	if err != nil {
		return err
	}
	if out.Manifest, err = manifestOf(v, repository, d, row); err != nil {
		return err
	}
	users, err := v.Users(repository, d, usersBound)
	if err != nil {
		return err
	}
	for _, u := range users {
		// A manifest references itself: that is no user.
		if u != d {
			out.Users = append(out.Users, u.String())
		}
	}
	referrers, _, err := v.Referrers(repository, d, "", meta.ReferrerCursor{}, namesBound)
	if err != nil {
		return err
	}
	for _, item := range referrers {
		out.Referrers = append(out.Referrers, item.Digest.String())
	}
	attached, err := v.Attached(repository, d, 1)
	out.Attached = len(attached) > 0
	return err
}
