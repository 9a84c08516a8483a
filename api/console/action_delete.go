package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// measureTimeout limits the preview's calculation of freed space, which compares a repository with its whole project.
	measureTimeout = 3 * time.Second
	// listedTags is the maximum number of an image's tags that the API returns in a preview.
	listedTags = 100
)

// content identifies a tag, an image or a repository, depending on which fields are set.
type content struct {
	Repository, Tag, Digest string
	// List is the query string of the tag list that the visitor came from. It preserves the search and page across
	// deletions.
	List string
}

func parseContent(get func(string) string) content {
	return content{get("repository"), get("tag"), get("digest"), get("list")}
}

// Kind returns "tag", "image" or "repository".
func (c content) Kind() string {
	switch {
	case c.Tag != "":
		return "tag"
	case c.Digest != "":
		return "image"
	}
	return "repository"
}

// Name returns the name for headings and notices, with a shortened digest.
func (c content) Name() string {
	const short = len("sha256:") + 12
	switch {
	case c.Tag != "":
		return c.Repository + ":" + c.Tag
	case c.Digest != "":
		return c.Repository + "@" + c.Digest[:min(len(c.Digest), short)]
	}
	return c.Repository
}

// Home returns the URL of the repository's tag list.
func (c content) Home() string {
	query, _ := url.ParseQuery(c.List) // invalid parameters are dropped
	return linkWith(homeOf(c.Repository), query, nil)
}

// RepositoryScope returns the repository as a scope, for back links.
func (c content) RepositoryScope() scope { return scope(c.Repository) }

// PageURL returns the URL of the page at path for this content, with additional parameter pairs.
func (c content) PageURL(path string, more ...string) string {
	return link(path, append([]string{"repository", c.Repository, "tag", c.Tag, "digest", c.Digest, "list", c.List}, more...)...)
}

// SubjectOfTag returns the image to which a fallback tag attaches the manifest with the digest, or "".
func (content) SubjectOfTag(tag, digest string) string { return meta.AttachedTo(digest, tag) }

// deletion is the preview or the result of a deletion.
type deletion struct {
	content
	Permanent bool
	// Exactly one of TagResult, ImageResult and RepositoryResult is set.
	TagResult        *adminv1.RemoveTagResponse
	ImageResult      *adminv1.RemoveManifestResponse
	RepositoryResult *adminv1.RemoveRepositoryResponse
	RestorableUntil  *timestamppb.Timestamp
	Erasure          *adminv1.Erasure
	// Index is the log index of the preview; later writes are not deleted. Fingerprint is a hash of the previewed
	// outcome.
	Index       uint64
	Fingerprint string
}

// NeedsTypedName reports whether the visitor must confirm by typing the repository name: for a permanent deletion or a whole
// repository.
func (d *deletion) NeedsTypedName() bool { return d.Permanent || d.RepositoryResult != nil }

// Subject returns the digest of the image that loses a signature or another attachment, or "".
func (d *deletion) Subject() string {
	manifest := d.ImageResult.GetManifest()
	return cmp.Or(meta.AttachedTo(d.Digest, d.Tag), manifest.GetSubject(), meta.AttachedTo(manifest.GetDigest(), manifest.GetTags()...))
}

// HasPlatforms reports whether the image is an index.
func (d *deletion) HasPlatforms() bool {
	mediaType := d.ImageResult.GetManifest().GetMediaType()
	return strings.Contains(mediaType, ".index.") || strings.Contains(mediaType, ".list.")
}

// MayHaveMoreTags reports whether the image may have more tags than the API listed.
func (d *deletion) MayHaveMoreTags() bool {
	return len(d.ImageResult.GetManifest().GetTags())+len(d.TagResult.GetRemainingTags()) >= listedTags
}

// DuArgument returns the argument with which `pontoon du` measures the content.
func (d *deletion) DuArgument() string { return strings.TrimSuffix(d.Repository+"@"+d.Digest, "@") }

// callDelete makes the API call for d's kind and stores the response in d. If seen is 0, the call is a preview.
func (c *Console) callDelete(v *visit, d *deletion, seen uint64) (err error) {
	var result interface {
		GetHeldUntil() *timestamppb.Timestamp
		GetErasure() *adminv1.Erasure
		GetIndex() uint64
	}
	switch preview := seen == 0; d.Kind() {
	case "tag":
		d.TagResult, err = invoke(v, c.api.Repository.RemoveTag, &adminv1.RemoveTagRequest{
			Repository: d.Repository,
			Tag:        d.Tag,
			Digest:     d.Digest,
			ForEver:    d.Permanent,
			Preview:    preview,
			Seen:       seen,
		})
		result = d.TagResult
		if err == nil {
			d.Digest = d.TagResult.GetTag().GetDigest()
		}
	case "image":
		d.ImageResult, err = invoke(v, c.api.Repository.RemoveManifest, &adminv1.RemoveManifestRequest{
			Repository: d.Repository,
			Digest:     d.Digest,
			ForEver:    d.Permanent,
			Whole:      true,
			Preview:    preview,
			Seen:       seen,
		})
		result = d.ImageResult
	default:
		d.RepositoryResult, err = invoke(v, c.api.Repository.RemoveRepository,
			&adminv1.RemoveRepositoryRequest{Name: d.Repository, ForEver: d.Permanent, Preview: preview, Seen: seen})
		result = d.RepositoryResult
	}
	d.RestorableUntil, d.Erasure, d.Index = result.GetHeldUntil(), result.GetErasure(), result.GetIndex()
	d.Fingerprint = fingerprint(d.Repository, d.Tag, d.Digest, d.Permanent, d.RestorableUntil == nil,
		d.ImageResult.GetWhole(), d.TagResult.GetRemainingTags())
	return err
}

type deletionPage struct {
	deletion
	// Warning is the translation key of the reason why a submitted form is shown again.
	Warning string
	// NotFound and Rejection explain a missing preview.
	NotFound  bool
	Rejection *problem
	// Space is nil if nothing can be freed or if Unmeasured is true.
	Space       *adminv1.MeasureSpaceResponse
	Unmeasured  bool
	Permissions verbs
}

func (c *Console) showDeletion(v *visit) error {
	p := &deletionPage{deletion: deletion{content: parseContent(v.query), Permanent: v.query("forever") != ""}}
	if from, err := url.Parse(v.r.Referer()); err == nil && from.EscapedPath() == homeOf(p.Repository) {
		p.List = from.Query().Encode()
	}
	return c.renderDeletion(v, p, http.StatusOK, c.callDelete(v, &p.deletion, 0))
}

// renderDeletion renders a preview, or the error that prevented it.
func (c *Console) renderDeletion(v *visit, p *deletionPage, status int, cause error) error {
	switch {
	case cause == nil:
		p.Permissions = c.verbsOn(v, p.Repository)
		if len(p.TagResult.GetRemainingTags())+len(p.ImageResult.GetUsers()) == 0 {
			p.Space = c.spaceFreed(v, p.content)
			p.Unmeasured = p.Space == nil
		}
	case notFound(cause):
		p.NotFound, status = true, http.StatusNotFound
	case hasCode(cause, connect.CodeFailedPrecondition, connect.CodeAborted):
		p.Rejection = v.problem(cause)
		p.Rejection.Advice, p.Permissions = v.language.html("act.delete.stands"), c.verbsOn(v, p.Repository)
		status = p.Rejection.Status
	default:
		return cause
	}
	return v.renderAs(status, "action_delete", p)
}

// spaceFreed measures an image or repository. It returns nil on an error or timeout, and the preview is shown without the
// size.
func (c *Console) spaceFreed(v *visit, target content) (last *adminv1.MeasureSpaceResponse) {
	req := &adminv1.MeasureSpaceRequest{Repositories: target.Repository, Digest: target.Digest}
	if target.Digest == "" {
		req.By = "repository"
	}
	ctx, cancel := context.WithTimeout(v.ctx(), measureTimeout)
	defer cancel()
	limited := *v
	limited.r = v.r.WithContext(ctx)
	err := invokeStream(&limited, c.api.Care.MeasureSpace, req, func(m *adminv1.MeasureSpaceResponse) bool {
		last = m
		return true
	})
	if err != nil {
		return nil
	}
	return last
}

func (c *Console) doDeletion(v *visit) error {
	p := &deletionPage{deletion: deletion{content: parseContent(v.form), Permanent: v.form("forever") != ""}}
	seen, err := parseSeenIndex(v.form("index"))
	if err != nil {
		return err
	}
	err = c.callDelete(v, &p.deletion, 0)
	switch {
	case notFound(err) && p.Kind() == "repository" && v.form("name") == p.Repository:
		err = c.callDelete(v, &p.deletion, seen) // resume an interrupted deletion, which has already hidden the repository
	case err != nil:
	case p.Fingerprint != v.form("seen"):
		p.Warning = "act.delete.changed"
		return c.renderDeletion(v, p, http.StatusConflict, nil)
	case p.NeedsTypedName() && v.form("name") != p.Repository:
		p.Warning = "act.delete.mistyped"
		return c.renderDeletion(v, p, http.StatusUnprocessableEntity, nil)
	default:
		err = c.callDelete(v, &p.deletion, seen)
	}
	flash := notice{Tone: good, Key: "act.delete.done", Args: []string{p.Name()}}
	switch {
	case notFound(err) && p.Permanent: // deleted by another user, or by a call interrupted before it emptied the trash
		return v.redirectWith(link("/ui/trash", "repositories", p.Repository), notice{
			Tone: warn,
			Key:  "act.delete.unsure",
			Args: flash.Args,
		})
	case notFound(err):
		flash.Tone, flash.Key = info, "act.delete.already"
	case hasCode(err, connect.CodeAborted):
		if err = c.callDelete(v, &p.deletion, 0); err == nil {
			p.Warning = "act.delete.changed"
		}
		return c.renderDeletion(v, p, http.StatusConflict, err)
	case err != nil:
		return c.renderDeletion(v, p, 0, err)
	case p.Erasure.GetRemains() != "":
		flash.Tone, flash.Key, flash.Args = warn, "act.delete.remains", append(flash.Args, p.Erasure.GetRemains())
	}
	switch {
	case !p.Permanent:
		return v.redirectWith(p.PageURL("/ui/restore", "undo", "1"), flash)
	case p.Kind() == "repository":
		return v.redirectWith("/ui/", flash)
	}
	return v.redirectWith(p.Home(), flash)
}
