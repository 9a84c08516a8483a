package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/api/anatomy"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// browseService implements BrowseService.
type browseService struct {
	historyService
	images *anatomy.Source
}

func (b browseService) ListProjects(ctx context.Context, req *adminv1.ListProjectsRequest) (*adminv1.ListProjectsResponse, error) {
	q, err := queryOf(req)
	if err := cmp.Or(err, checkProject(req.GetName())); err != nil {
		return nil, err
	}
	out := &adminv1.ListProjectsResponse{}
	return out, viewAsCaller(ctx, b.ledger, "", func(v callerView) error {
		browser, public := v.Browse(v.rights), v.publicScope()
		page, err := browser.Projects(req.GetName(), q)
		for _, it := range page.Items {
			p := &adminv1.Project{
				Name: it.Name, Created: stampTime(it.GetCreated()), Verbs: b.allowedVerbs(v, it.Name+"/**"),
				Repositories: it.GetRepositories(), Bytes: it.GetBytes(), Manifests: it.GetManifests(), Tags: it.GetTags(),
				LastPushed: timestampOf(it.GetLastPush()), Pulls: it.GetPulls(),
			}
			v.describeProject(p, public)
			if browser.ListsAll(it.Name) {
				standing, readErr := v.Quotas().Of(it.Name)
				p.Quota, err = projectQuotaOf(standing), cmp.Or(err, readErr)
			}
			out.Projects = append(out.Projects, p)
		}
		out.NextPageToken, out.PreviousPageToken = page.Next, page.Previous
		return err
	})
}

func (b browseService) DescribeImage(
	ctx context.Context, req *adminv1.DescribeImageRequest,
) (out *adminv1.DescribeImageResponse, err error) {
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return nil, err
	}
	err = viewAsCaller(ctx, b.ledger, req.GetRepository(), func(v callerView) (err error) {
		out, err = b.describe(ctx, v, req.GetRepository(), req.GetReference())
		return err
	})
	return out, err
}

func (b browseService) describe(ctx context.Context, v callerView, repository, reference string) (*adminv1.DescribeImageResponse, error) {
	v.SkipHotRows() // the row cache is reserved for pulls
	row, missing := v.Repository(repository)
	d, err := v.resolveExisting(repository, reference)
	if err := cmp.Or(missing, err); err != nil {
		return nil, err
	}
	images := b.images.Reader(v.View, repository)
	out, err := images.Describe(ctx, v.Browse(v.rights), d)
	if err != nil {
		return nil, err
	}
	out.Verbs, out.Proxied = b.allowedVerbs(v, repository), repositoryOf(repository, row).GetProxied()
	if tag, err := v.Tag(repository, reference); err == nil { // fails if the reference is a digest
		out.Tag = v.describeTag(repository, meta.TagItem{Name: reference, Tag: tag})
		out.Tag.Undeletable = v.tagDeleteDenial(repository, reference, out.GetVerbs())
	}
	if out.Outline.Verdict, err = imageVerdict(v.View, repository, out.GetTag().GetName(), d, time.Now().UnixNano()); err != nil {
		return nil, err
	}
	if out.Manifest, err = v.describeManifest(repository, d); err != nil {
		return nil, err
	}
	above, err := images.Indexes(d)
	for _, d := range above {
		index, readErr := v.describeManifest(repository, d)
		out.Indexes, err = append(out.Indexes, index), cmp.Or(err, readErr)
	}
	return out, err
}

// imageVerdict is like tagVerdict. If tag is empty, it evaluates only the rules that apply to a pull by digest.
func imageVerdict(v *meta.View, repository, tag string, d meta.Digest, now int64) (*adminv1.TagVerdict, error) {
	if tag != "" {
		return tagVerdict(v, repository, tag, d, now)
	}
	out, readErr := tagSummary(v, repository, tag, d, now)
	rulings, err := v.RulingsByDigest(repository, d, now)
	out.Rulings = rulingsOf(rulings)
	return out, cmp.Or(readErr, err)
}

func (v callerView) describeManifest(repository string, d meta.Digest) (*adminv1.Manifest, error) {
	row, err := v.Manifest(repository, d)
	if err != nil {
		return nil, err
	}
	return manifestOf(v.View, repository, d, row)
}

// describeTag is like tagOf, and adds the tag's protections.
func (v callerView) describeTag(repository string, it meta.TagItem) *adminv1.Tag {
	out := tagOf(it.Name, it.Tag)
	for _, p := range v.rules().Protections(repository, it.Name) {
		out.Protections = append(out.Protections, p.GetName())
	}
	return out
}

// tagDeleteDenial returns the reason why a caller with delete permission may not delete a tag. It returns "" if the tag
// can be deleted, or if verbs lacks that permission.
func (v callerView) tagDeleteDenial(repository, tag string, verbs []string) string {
	if !slices.Contains(verbs, string(policy.Delete)) {
		return ""
	}
	if err := v.guard(repository).DropTag(tag); err != nil {
		return err.Error()
	}
	return ""
}

// allowedVerbs returns the caller's permissions on a repository or pattern.
func (h historyService) allowedVerbs(v callerView, repositories string) (out []string) {
	for _, verb := range (checkTarget{}).verbs() {
		if v.rights.Allows(verb, repositories) && (verb != policy.Delete || checkDeleteEnabled(h.noDelete, v.rights) == nil) {
			out = append(out, string(verb))
		}
	}
	return out
}

// listRequest is a request for a list that can be searched and sorted.
type listRequest interface {
	GetPageSize() int32
	GetPageToken() string
	GetSearch() string
	GetOrder() adminv1.Order
}

func queryOf(req listRequest) (meta.Query, error) {
	order, known := map[adminv1.Order]meta.Order{
		adminv1.Order_ORDER_UNSPECIFIED:        meta.ByName,
		adminv1.Order_ORDER_NAME_DESCENDING:    meta.ByNameDescending,
		adminv1.Order_ORDER_NEWEST:             meta.NewestFirst,
		adminv1.Order_ORDER_OLDEST:             meta.OldestFirst,
		adminv1.Order_ORDER_LARGEST:            meta.LargestFirst,
		adminv1.Order_ORDER_VERSION:            meta.ByVersion,
		adminv1.Order_ORDER_VERSION_DESCENDING: meta.ByVersionDescending,
		adminv1.Order_ORDER_LAST_PUSHED:        meta.LastPushedFirst,
		adminv1.Order_ORDER_MOST_PULLED:        meta.MostPulledFirst,
		adminv1.Order_ORDER_MOST_USED:          meta.MostUsedFirst,
	}[req.GetOrder()]
	if !known {
		return meta.Query{}, invalidField(metav1.Noun_NOUN_CURSOR, "order", "got %d, which this release does not support", req.GetOrder())
	}
	n, err := pageSize(req.GetPageSize())
	q := meta.Query{Search: req.GetSearch(), Order: order, Token: req.GetPageToken(), Size: n}
	if described, ok := req.(interface{ GetDescription() string }); ok {
		q.Description = described.GetDescription()
	}
	if length := utf8.RuneCountInString(q.Description); length > meta.MaxDescriptionCharacters {
		return q, invalidField(metav1.Noun_NOUN_CURSOR, "description",
			"got %d characters to search for, at most %d are accepted", length, meta.MaxDescriptionCharacters)
	}
	return q, err
}

// checkProject validates a project name. An empty name is valid and means no project.
func checkProject(name string) error {
	if name != "" && (strings.Contains(name, "/") || meta.ParseRepository(name) != nil) {
		return invalidField(metav1.Noun_NOUN_PROJECT, "project",
			"got %.80q, expected the first component of a repository's name, such as team", name)
	}
	return nil
}
