package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// browse serves BrowseService.
type browse struct {
	history
	images *anatomy.Source
}

func (b browse) ListProjects(ctx context.Context, req *adminv1.ListProjectsRequest) (*adminv1.ListProjectsResponse, error) {
	q, err := queryOf(req)
	if err := cmp.Or(err, checkProject(req.GetName())); err != nil {
		return nil, err
	}
	out := &adminv1.ListProjectsResponse{}
	return out, look(ctx, b.ledger, "", func(v sight) error {
		browser := v.Browse(v.rights)
		page, err := browser.Projects(req.GetName(), q)
		for _, it := range page.Items {
			p := &adminv1.Project{
				Name: it.Name, Created: wall(it.GetCreated()), Verbs: b.verbs(v, it.Name+"/**"),
				Repositories: it.GetRepositories(), Bytes: it.GetBytes(), Manifests: it.GetManifests(), Tags: it.GetTags(),
			}
			if browser.ListsAll(it.Name) {
				standing, unread := v.Quotas().Of(it.Name)
				p.Quota, err = projectQuotaOf(standing), cmp.Or(err, unread)
			}
			out.Projects = append(out.Projects, p)
		}
		out.NextPageToken, out.PreviousPageToken = page.Next, page.Previous
		return err
	})
}

func (b browse) DescribeImage(ctx context.Context, req *adminv1.DescribeImageRequest) (out *adminv1.DescribeImageResponse, err error) {
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return nil, err
	}
	err = look(ctx, b.ledger, req.GetRepository(), func(v sight) (err error) {
		out, err = b.describe(ctx, v, req.GetRepository(), req.GetReference())
		return err
	})
	return out, err
}

func (b browse) describe(ctx context.Context, v sight, repository, reference string) (*adminv1.DescribeImageResponse, error) {
	v.SkipHotRows() // they are for pulls
	row, missing := v.Repository(repository)
	d, err := v.image(repository, reference)
	if err := cmp.Or(missing, err); err != nil {
		return nil, err
	}
	images := b.images.Reader(v.View, repository)
	out, err := images.Describe(ctx, v.Browse(v.rights), d)
	if err != nil {
		return nil, err
	}
	out.Verbs, out.Proxied = b.verbs(v, repository), repositoryOf(repository, row).GetProxied()
	if tag, err := v.Tag(repository, reference); err == nil { // a digest is none
		out.Tag = v.tag(repository, meta.TagItem{Name: reference, Tag: tag})
		out.Tag.Undeletable = v.undeletable(repository, reference, out.GetVerbs())
	}
	if out.Outline.Verdict, err = tagVerdict(v.View, repository, out.GetTag().GetName(), d, time.Now().UnixNano()); err != nil {
		return nil, err
	}
	if out.Manifest, err = v.manifest(repository, d); err != nil {
		return nil, err
	}
	above, err := images.Indexes(d)
	for _, d := range above {
		index, unread := v.manifest(repository, d)
		out.Indexes, err = append(out.Indexes, index), cmp.Or(err, unread)
	}
	return out, err
}

func (v sight) manifest(repository string, d meta.Digest) (*adminv1.Manifest, error) {
	row, err := v.Manifest(repository, d)
	if err != nil {
		return nil, err
	}
	return manifestOf(v.View, repository, d, row)
}

// tag is tagOf with its protections.
func (v sight) tag(repository string, it meta.TagItem) *adminv1.Tag {
	out := tagOf(it.Name, it.Tag)
	for _, p := range v.rules().Protections(repository, it.Name) {
		out.Protections = append(out.Protections, p.GetName())
	}
	return out
}

// undeletable is why a caller with delete among their verbs may not delete a tag; else it is empty.
func (v sight) undeletable(repository, tag string, verbs []string) string {
	if !slices.Contains(verbs, string(policy.Delete)) {
		return ""
	}
	if err := v.guard(repository).DropTag(tag); err != nil {
		return err.Error()
	}
	return ""
}

// verbs are those that the caller has on a name or a pattern.
func (h history) verbs(v sight, repositories string) (out []string) {
	for _, verb := range (target{}).verbs() {
		if v.rights.Allows(verb, repositories) && (verb != policy.Delete || mayRemove(h.noDelete, v.rights) == nil) {
			out = append(out, string(verb))
		}
	}
	return out
}

// listRequest is that of a list which can be searched and ordered.
type listRequest interface {
	GetPageSize() int32
	GetPageToken() string
	GetSearch() string
	GetOrder() adminv1.Order
}

func queryOf(req listRequest) (meta.Query, error) {
	order, known := map[adminv1.Order]meta.Order{
		adminv1.Order_ORDER_UNSPECIFIED: meta.ByName, adminv1.Order_ORDER_NAME_DESCENDING: meta.ByNameDescending,
		adminv1.Order_ORDER_NEWEST: meta.NewestFirst, adminv1.Order_ORDER_OLDEST: meta.OldestFirst, adminv1.Order_ORDER_LARGEST: meta.LargestFirst,
		adminv1.Order_ORDER_VERSION: meta.ByVersion, adminv1.Order_ORDER_VERSION_DESCENDING: meta.ByVersionDescending,
	}[req.GetOrder()]
	if !known {
		return meta.Query{}, invalid(metav1.Noun_NOUN_CURSOR, "order: got %d, which this release does not support", req.GetOrder())
	}
	n, err := pageSize(req.GetPageSize())
	return meta.Query{Search: req.GetSearch(), Order: order, Token: req.GetPageToken(), Size: n}, err
}

// checkProject takes an empty name for none.
func checkProject(name string) error {
	if name != "" && (strings.Contains(name, "/") || meta.ParseRepository(name) != nil) {
		return invalid(metav1.Noun_NOUN_PROJECT, "project: got %.80q, expected the first component of a repository's name, such as team", name)
	}
	return nil
}
