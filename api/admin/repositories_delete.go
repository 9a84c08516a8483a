package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// rowsPerDeleteStep is the number of rows that one DeleteRepository command removes. It is small enough not to delay
	// other clients' pushes.
	rowsPerDeleteStep = 1000
	// deleteTakeoverDelay is the time without progress after which the leader finishes an interrupted deletion.
	deleteTakeoverDelay = 30 * time.Second
	maxParentManifests  = 10
)

const deleteDisabledMessage = "storage.delete.enabled is false: deletions require an admin of **, or the admin socket of a node"

// checkDeleteEnabled enforces Config.NoDelete. It checks no other permission.
func checkDeleteEnabled(noDelete bool, rights policy.Rights) error {
	if noDelete && !rights.Allows(policy.Administer, policy.Everything) {
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, deleteDisabledMessage)
	}
	return nil
}

// viewBeforeDelete is like viewAsCaller, but also fails if this node does not allow the caller to delete.
func (r *repositoryService) viewBeforeDelete(ctx context.Context, repository string, fn func(callerView) error) error {
	return viewAsCaller(ctx, r.ledger, repository, func(v callerView) error {
		if err := cmp.Or(checkDeleteEnabled(r.noDelete, v.rights), r.readOnly); err != nil {
			return err
		}
		return fn(v)
	})
}

func (r *repositoryService) RemoveRepository(
	ctx context.Context, req *adminv1.RemoveRepositoryRequest,
) (*adminv1.RemoveRepositoryResponse, error) {
	if err := meta.ParseRepository(req.GetName()); err != nil {
		return nil, err
	}
	out := &adminv1.RemoveRepositoryResponse{}
	step := &metav1.DeleteRepository{Repository: req.GetName(), Limit: rowsPerDeleteStep, Patience: int64(deleteTakeoverDelay)}
	err := r.viewBeforeDelete(ctx, req.GetName(), func(v callerView) error {
		out.Index, step.Judged = v.Index(), v.Index()
		row, err := v.Repository(req.GetName())
		// If a deletion has already hidden the repository, only continue it. The leader may finish it first, and a push
		// may then reuse the name.
		if req.GetSeen() > 0 || (err != nil && !v.Restoring(req.GetName())) {
			step.Seen = &metav1.Repository{Created: row.GetCreated(), Tags: row.GetTags(), Manifests: row.GetManifests()}
		}
		if err := cmp.Or(v.Unwritten(req.GetName(), "", "", req.GetSeen()), err); err != nil {
			return err
		}
		out.Repository = repositoryOf(req.GetName(), row)
		out.Erasure, out.HeldUntil, err = r.deletionTimes(v, req.GetName(), req.GetForEver())
		return cmp.Or(v.guard(req.GetName()).DropRepository(), err)
	})
	if req.GetPreview() {
		return out, err
	}
	// An unknown repository may be hidden by an interrupted deletion, which the command continues.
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
			"repository %s: was deleted, but not permanently, because it was pushed to or restored in the meantime: "+
				"see `pontoon trash list`", req.GetName())
	}
	emptied, err := r.emptyTrash(ctx, &adminv1.EmptyTrashRequest{Repositories: req.GetName()}, true)
	out.Erasure = emptied.GetErasure()
	return out, err
}

// removeRows repeats the command until the repository is gone or ctx is done. Each step removes rows or is the last one.
// The leader or another caller may run the last step, after which a push or a restore may reuse the name. The new
// repository is then kept, and taken is true.
func (r *repositoryService) removeRows(ctx context.Context, step *metav1.DeleteRepository) (taken bool, err error) {
	for begun := false; ; begun = true {
		res, err := propose(ctx, r.ledger, &metav1.Command{Kind: &metav1.Command_DeleteRepository{DeleteRepository: step}})
		if rejection := new(meta.Error); begun && errors.As(err, &rejection) && rejection.Noun == metav1.Noun_NOUN_REPOSITORY &&
			(rejection.Kind == metav1.Kind_KIND_UNKNOWN || rejection.Kind == metav1.Kind_KIND_CONFLICT) {
			return rejection.Kind == metav1.Kind_KIND_CONFLICT, nil
		}
		if err != nil || !res.GetCount().GetMore() {
			return false, err
		}
		step = &metav1.DeleteRepository{
			Repository: step.GetRepository(),
			Limit:      step.GetLimit(),
			Patience:   step.GetPatience(),
			Seen:       &metav1.Repository{},
		}
	}
}

func (r *repositoryService) RemoveTag(ctx context.Context, req *adminv1.RemoveTagRequest) (*adminv1.RemoveTagResponse, error) {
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
	err := r.viewBeforeDelete(ctx, req.GetRepository(), func(v callerView) error {
		guarded := v.guard(req.GetRepository()).DropTag(req.GetTag())
		if meta.KindOf(guarded) == metav1.Kind_KIND_DENIED {
			return guarded
		}
		row, err := v.Tag(req.GetRepository(), req.GetTag())
		if err := cmp.Or(err, guarded, v.Unwritten(req.GetRepository(), req.GetTag(), "", req.GetSeen())); err != nil {
			return err
		}
		if out.Erasure, out.HeldUntil, err = r.deletionTimes(v, req.GetRepository(), req.GetForEver(), req.GetTag()); err != nil {
			return err
		}
		out.Tag, out.Index = tagOf(req.GetTag(), row), v.Index()
		out.PinnedBy = namesOf(v.rules().Protections(req.GetRepository(), req.GetTag()), func(p *metav1.Protection) bool {
			return len(p.GetMove()) > 0
		})
		d := meta.Digest(row.GetDigest())
		out.RemainingTags, err = otherTags(v.View, req.GetRepository(), req.GetTag(), d)
		out.RemainingTags = slices.DeleteFunc(out.RemainingTags, func(tag string) bool {
			return req.GetForEver() && !v.Access().TagKeeps(req.GetRepository(), tag, d)
		})
		return err
	})
	if err != nil {
		return out, err
	}
	c := &metav1.Command{Kind: &metav1.Command_DeleteTag{DeleteTag: &metav1.DeleteTag{
		Repository: req.GetRepository(), Tag: req.GetTag(), Condition: condition, ForEver: req.GetForEver(), Seen: req.GetSeen(),
	}}}
	return out, r.deleteImage(ctx, c, out.GetTag().GetDigest(), req.GetPreview(), out.GetErasure())
}

// otherTags returns the tags of a manifest except tag.
func otherTags(v *meta.View, repository, tag string, d meta.Digest) ([]string, error) {
	tags, err := v.TagsOf(repository, d, maxNamesPerManifest+1)
	if err != nil {
		return nil, err
	}
	var others []string
	for _, name := range tags {
		if name != tag && len(others) < maxNamesPerManifest {
			others = append(others, name)
		}
	}
	return others, nil
}

func (r *repositoryService) RemoveManifest(
	ctx context.Context, req *adminv1.RemoveManifestRequest,
) (*adminv1.RemoveManifestResponse, error) {
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return nil, err
	}
	d, err := meta.ParseDigest(req.GetDigest())
	if err != nil {
		return nil, err
	}
	out := &adminv1.RemoveManifestResponse{}
	err = r.viewBeforeDelete(ctx, req.GetRepository(), func(v callerView) error {
		out.Index = v.Index()
		out.Whole = req.GetForEver() || (req.GetWhole() && v.DeletesWhole())
		err := cmp.Or(describeManifestDeletion(v.View, req.GetRepository(), d, out), v.guard(req.GetRepository()).DropManifest(d),
			v.Unwritten(req.GetRepository(), "", d, req.GetSeen()))
		if err == nil && out.GetWhole() {
			err = v.guard(req.GetRepository()).DropPlatforms(d)
		}
		if err == nil {
			out.Erasure, out.HeldUntil, err = r.deletionTimes(v, req.GetRepository(), req.GetForEver(), out.GetManifest().GetTags()...)
		}
		return err
	})
	if err != nil {
		return out, err
	}
	c := &metav1.Command{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{
		Repository: req.GetRepository(), Digest: d.Bytes(), ForEver: req.GetForEver(), Whole: out.GetWhole(), Seen: req.GetSeen(),
	}}}
	return out, r.deleteImage(ctx, c, req.GetDigest(), req.GetPreview(), out.GetErasure())
}

// describeManifestDeletion fills in what is deleted with a manifest, what prevents its deletion, and what remains.
func describeManifestDeletion(v *meta.View, repository string, d meta.Digest, out *adminv1.RemoveManifestResponse) error {
	row, err := v.Manifest(repository, d)
	if err != nil {
		return err
	}
	if out.Manifest, err = manifestOf(v, repository, d, row); err != nil {
		return err
	}
	users, err := v.Users(repository, d, maxParentManifests)
	if err != nil {
		return err
	}
	for _, u := range users {
		// Skip the manifest's reference to itself.
		if u != d {
			out.Users = append(out.Users, u.String())
		}
	}
	referrers, err := v.ReferrerSummaries(repository, d, "", maxNamesPerManifest)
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
