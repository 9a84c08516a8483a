package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxTagsPerBatch limits the tags of one RemoveTags call.
const maxTagsPerBatch = 100

// tagBatchService implements TagBatchService.
type tagBatchService struct {
	single *repositoryService
	audit  Audit
}

func (s tagBatchService) RemoveTags(ctx context.Context, req *adminv1.RemoveTagsRequest) (*adminv1.RemoveTagsResponse, error) {
	out := &adminv1.RemoveTagsResponse{}
	if err := cmp.Or(meta.ParseRepository(req.GetRepository()), checkTagBatch(req.GetTags())); err != nil {
		return nil, err
	}
	err := s.single.viewBeforeDelete(ctx, req.GetRepository(), func(v callerView) error {
		out.Index = v.Index()
		_, err := v.Repository(req.GetRepository())
		return err
	})
	if err != nil {
		return nil, err
	}
	removed := map[string]bool{}
	for i, tag := range req.GetTags() {
		if slices.Contains(req.GetTags()[:i], tag) {
			continue
		}
		result, err := s.removeTag(ctx, &adminv1.RemoveTagRequest{
			Repository: req.GetRepository(),
			Tag:        tag,
			Preview:    req.GetPreview(),
			Seen:       req.GetSeen(),
		})
		if err != nil {
			return nil, err
		}
		out.Results, removed[tag] = append(out.Results, result), result.GetRemoved() != nil
	}
	for _, result := range out.GetResults() {
		if r := result.GetRemoved(); r != nil {
			r.RemainingTags = slices.DeleteFunc(r.GetRemainingTags(), func(tag string) bool { return removed[tag] })
		}
	}
	return out, nil
}

func checkTagBatch(tags []string) (err error) {
	if len(tags) == 0 || len(tags) > maxTagsPerBatch {
		return invalidField(metav1.Noun_NOUN_TAG, "tags", "got %d, expected 1 to %d", len(tags), maxTagsPerBatch)
	}
	for _, tag := range tags {
		err = cmp.Or(err, meta.ParseTag(tag))
	}
	return err
}

// removeTag deletes one tag. It returns an error only if the call must end. The audit log records a tag that is kept as a
// denied RemoveTag call, except in a preview.
func (s tagBatchService) removeTag(ctx context.Context, req *adminv1.RemoveTagRequest) (*adminv1.TagRemoval, error) {
	res, err := s.single.RemoveTag(ctx, req)
	switch {
	case err == nil:
		return &adminv1.TagRemoval{Tag: req.GetTag(), Removed: res}, nil
	case !isTagError(err):
		return nil, err
	case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
		return &adminv1.TagRemoval{Tag: req.GetTag(), Missing: true}, nil
	case isAnonymous(ctx):
		err = hideUsersInError(err)
	}
	if !req.GetPreview() {
		interceptor{audit: s.audit}.recordCall(ctx, adminv1connect.RepositoryServiceRemoveTagProcedure, req, toConnectError(err))
	}
	return &adminv1.TagRemoval{Tag: req.GetTag(), Error: err.Error()}, nil
}
