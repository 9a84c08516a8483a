package admin

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxNamesPerManifest limits the tags or referrers of one manifest in a response.
const maxNamesPerManifest = 100

// repositoryService implements RepositoryService. This file has the list methods.
type repositoryService struct {
	historyService
	images *anatomy.Source
	// readOnly is Config.ReadOnly, for previews.
	readOnly error
}

func (r *repositoryService) ListRepositories(
	ctx context.Context, req *adminv1.ListRepositoriesRequest,
) (*adminv1.ListRepositoriesResponse, error) {
	q, err := queryOf(req)
	if err := cmp.Or(err, checkProject(req.GetProject())); err != nil {
		return nil, err
	}
	out := &adminv1.ListRepositoriesResponse{}
	return out, viewAsCaller(ctx, r.ledger, "", func(v callerView) error {
		v.SkipHotRows() // the row cache is reserved for pulls
		page, err := v.Browse(v.rights).Repositories(req.GetProject(), q)
		for _, it := range page.Items {
			described, readErr := v.describeRepository(it)
			out.Repositories, err = append(out.Repositories, described), cmp.Or(err, readErr)
		}
		out.NextPageToken, out.PreviousPageToken, out.Unfinished = page.Next, page.Previous, page.Unfinished
		return err
	})
}

func (r *repositoryService) ListTags(ctx context.Context, req *adminv1.ListTagsRequest) (*adminv1.ListTagsResponse, error) {
	name := req.GetRepository()
	q, err := queryOf(req)
	if err := cmp.Or(err, meta.ParseRepository(name)); err != nil {
		return nil, err
	}
	out, now := &adminv1.ListTagsResponse{}, time.Now().UnixNano()
	return out, viewAsCaller(ctx, r.ledger, name, func(v callerView) error {
		v.SkipHotRows() // the row cache is reserved for pulls
		row, err := v.Repository(name)
		if err != nil {
			return err
		}
		var readErr error
		out.Verbs = r.allowedVerbs(v, name)
		out.Repository, readErr = v.describeRepository(meta.RepositoryItem{Name: name, Repository: row})
		images, outlines := r.images.Reader(v.View, name), req.GetOutlines() && v.rights.Allows(policy.Pull, name)
		q.WithoutAttached = req.GetWithoutAttached()
		if outlines {
			q.Full = images.Spent
		}
		page, err := meta.TagPage(v.View, name, q, func(it meta.TagItem) *adminv1.Tag {
			tag, d := v.describeTag(name, it), meta.Digest(it.GetDigest())
			if readErr = cmp.Or(readErr, ctx.Err()); outlines && readErr == nil { // the console cancels a search on each keystroke
				tag.Undeletable = v.tagDeleteDenial(name, it.Name, out.GetVerbs())
				if tag.Outline, readErr = images.Outline(ctx, d); readErr == nil {
					tag.Outline.Verdict, readErr = tagVerdict(v.View, name, it.Name, d, now)
				}
			}
			return tag
		})
		out.Tags, out.NextPageToken, out.PreviousPageToken, out.Unfinished = page.Items, page.Next, page.Previous, page.Unfinished
		out.Filling = (q.Order == meta.NewestFirst || q.Order == meta.OldestFirst) && v.Unordered(name)
		return cmp.Or(err, readErr, images.Place(ctx))
	})
}

func (r *repositoryService) ListManifests(ctx context.Context, req *adminv1.ListManifestsRequest) (*adminv1.ListManifestsResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err != nil {
		return nil, err
	}
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return nil, err
	}
	var after meta.Digest
	if req.GetPageToken() != "" {
		if after, err = meta.ParseDigest(req.GetPageToken()); err != nil {
			return nil, invalidField(metav1.Noun_NOUN_CURSOR, "page_token", "%s", err)
		}
	}
	out := &adminv1.ListManifestsResponse{}
	err = viewAsCaller(ctx, r.ledger, req.GetRepository(), func(v callerView) error {
		if _, err := v.Repository(req.GetRepository()); err != nil {
			return err
		}
		rows, more, err := v.ManifestSummaries(req.GetRepository(), after, n)
		if err != nil {
			return err
		}
		for _, row := range rows {
			m, err := manifestOf(v.View, req.GetRepository(), row.Digest, row.Manifest)
			if err != nil {
				return err
			}
			out.Manifests = append(out.Manifests, m)
		}
		if more {
			out.NextPageToken = rows[len(rows)-1].Digest.String()
		}
		return nil
	})
	return out, err
}

func repositoryOf(name string, row *metav1.Repository) *adminv1.Repository {
	return &adminv1.Repository{
		Name:       name,
		Created:    stampTime(row.GetCreated()),
		Bytes:      row.GetBytes(),
		Manifests:  row.GetManifests(),
		Tags:       row.GetTags(),
		Proxied:    row.GetKind() == metav1.RepositoryKind_REPOSITORY_KIND_PROXY,
		LastPushed: timestampOf(row.GetLastPush()),
		Pulls:      row.GetPulls(),
	}
}

// describeRepository is like repositoryOf, and adds the description.
func (v callerView) describeRepository(it meta.RepositoryItem) (*adminv1.Repository, error) {
	description, err := v.Description(it)
	out := repositoryOf(it.Name, it.Repository)
	out.Description = description.GetText()
	return out, err
}

func tagOf(name string, row *metav1.Tag) *adminv1.Tag {
	return &adminv1.Tag{
		Name:     name,
		Digest:   meta.Digest(row.GetDigest()).String(),
		Pushed:   timestampOf(meta.ListedTime(row)),
		PushedBy: row.GetPushed().GetActor(),
		Revision: row.GetRevision(),
		Subject:  meta.SubjectOfTag(name).String(),
	}
}

func manifestOf(v *meta.View, repository string, d meta.Digest, row *metav1.Manifest) (*adminv1.Manifest, error) {
	tags, readErr := v.TagsOf(repository, d, maxNamesPerManifest)
	above, err := v.Indexes(repository, d, 1)
	if err := cmp.Or(readErr, err); err != nil {
		return nil, err
	}
	return &adminv1.Manifest{
		Digest:       d.String(),
		MediaType:    row.GetMediaType(),
		ArtifactType: row.GetArtifactType(),
		Size:         row.GetSize(),
		Pushed:       stampTime(row.GetPushed()),
		PushedBy:     row.GetPushed().GetActor(),
		Subject:      meta.Digest(row.GetSubject()).String(),
		Tags:         tags,
		PartOf:       cmp.Or(above...).String(),
	}, nil
}

// stampTime returns the wall time of a stamp, or nil if it has none. Wall times are for display only.
func stampTime(s *metav1.Stamp) *timestamppb.Timestamp {
	if s.GetWallTime() == 0 {
		return nil
	}
	return timestamppb.New(time.Unix(0, s.GetWallTime()))
}
