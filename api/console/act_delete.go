package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	// measureTime is how long a preview waits to learn what it frees: a repository is weighed against its whole project.
	measureTime = 3 * time.Second
	// listedTags is the most tags of an image that a preview answers.
	listedTags = 100
)

// content names a tag, or else an image, or else a repository.
type content struct {
	Repository, Tag, Digest string
	// List is the query of the list of tags that the visitor came from: who deletes one after the other keeps search and page.
	List string
}

func contentIn(get func(string) string) content {
	return content{get("repository"), get("tag"), get("digest"), get("list")}
}

// Kind is tag, image or repository.
func (c content) Kind() string {
	switch {
	case c.Tag != "":
		return "tag"
	case c.Digest != "":
		return "image"
	}
	return "repository"
}

// Name is for headings and notices, so its digest is short.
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

// Home is the page of its repository.
func (c content) Home() string {
	query, _ := url.ParseQuery(c.List) // what is no query is left out
	return linkWith(homeOf(c.Repository), query, nil)
}

// Place is its repository, for the way back.
func (c content) Place() scope { return scope(c.Repository) }

// At is the URL of a page about it.
func (c content) At(path string, more ...string) string {
	return link(path, append([]string{"repository", c.Repository, "tag", c.Tag, "digest", c.Digest, "list", c.List}, more...)...)
}

// deletion is what a removal does or would do.
type deletion struct {
	content
	ForEver bool
	// One of these three is there.
	OfTag        *adminv1.RemoveTagResponse
	OfImage      *adminv1.RemoveManifestResponse
	OfRepository *adminv1.RemoveRepositoryResponse
	HeldUntil    *timestamppb.Timestamp
	Erasure      *adminv1.Erasure
	// Index is that of the preview: what was written since does not go. Seen is the fingerprint of what the preview says stays.
	Index uint64
	Seen  string
}

// Typed says that the visitor must type the repository's name: much goes, or nothing can bring it back.
func (d *deletion) Typed() bool { return d.ForEver || d.OfRepository != nil }

// HasPlatforms says whether the image is an index of other manifests.
func (d *deletion) HasPlatforms() bool {
	mediaType := d.OfImage.GetManifest().GetMediaType()
	return strings.Contains(mediaType, ".index.") || strings.Contains(mediaType, ".list.")
}

// ManyTags says that the image may have more tags than the call lists.
func (d *deletion) ManyTags() bool {
	return len(d.OfImage.GetManifest().GetTags())+len(d.OfTag.GetRemainingTags()) >= listedTags
}

// Measured is what `pontoon du` takes to measure it.
func (d *deletion) Measured() string { return strings.TrimSuffix(d.Repository+"@"+d.Digest, "@") }

// removal makes the one call that fits d, and fills in its answer. Without the index of a preview it is one.
func (c *Console) removal(v *visit, d *deletion, seen uint64) (err error) {
	var fate interface {
		GetHeldUntil() *timestamppb.Timestamp
		GetErasure() *adminv1.Erasure
		GetIndex() uint64
	}
	switch preview := seen == 0; d.Kind() {
	case "tag":
		d.OfTag, err = ask(v, c.calls.Repository.RemoveTag,
			&adminv1.RemoveTagRequest{Repository: d.Repository, Tag: d.Tag, Digest: d.Digest, ForEver: d.ForEver, Preview: preview, Seen: seen})
		if fate = d.OfTag; err == nil {
			d.Digest = d.OfTag.GetTag().GetDigest()
		}
	case "image":
		d.OfImage, err = ask(v, c.calls.Repository.RemoveManifest,
			&adminv1.RemoveManifestRequest{Repository: d.Repository, Digest: d.Digest, ForEver: d.ForEver, Whole: true, Preview: preview, Seen: seen})
		fate = d.OfImage
	default:
		d.OfRepository, err = ask(v, c.calls.Repository.RemoveRepository,
			&adminv1.RemoveRepositoryRequest{Name: d.Repository, ForEver: d.ForEver, Preview: preview, Seen: seen})
		fate = d.OfRepository
	}
	d.HeldUntil, d.Erasure, d.Index = fate.GetHeldUntil(), fate.GetErasure(), fate.GetIndex()
	d.Seen = fingerprint(d.Repository, d.Tag, d.Digest, d.ForEver, d.HeldUntil == nil, d.OfImage.GetWhole(), d.OfTag.GetRemainingTags())
	return err
}

type deletionPage struct {
	deletion
	// Warning is the key of why a form that was sent is shown again.
	Warning string
	// Gone and Refusal say why there is no preview.
	Gone    bool
	Refusal *problem
	// Space is nil where nothing can be freed, or Unmeasured.
	Space      *adminv1.MeasureSpaceResponse
	Unmeasured bool
	Verbs      verbs
}

func (c *Console) showDeletion(v *visit) error {
	p := &deletionPage{deletion: deletion{content: contentIn(v.query), ForEver: v.query("forever") != ""}}
	if from, err := url.Parse(v.r.Referer()); err == nil && from.EscapedPath() == homeOf(p.Repository) {
		p.List = from.Query().Encode()
	}
	return c.renderDeletion(v, p, http.StatusOK, c.removal(v, &p.deletion, 0))
}

// renderDeletion shows a preview, or the refusal that came in its place.
func (c *Console) renderDeletion(v *visit, p *deletionPage, status int, why error) error {
	switch {
	case why == nil:
		p.Verbs = c.verbsOn(v, p.Repository)
		if len(p.OfTag.GetRemainingTags())+len(p.OfImage.GetUsers()) == 0 {
			p.Space = c.spaceFreed(v, p.content)
			p.Unmeasured = p.Space == nil
		}
	case notFound(why):
		p.Gone, status = true, http.StatusNotFound
	case answered(why, connect.CodeFailedPrecondition, connect.CodeAborted):
		p.Refusal = v.problem(why)
		p.Refusal.Advice, p.Verbs = v.language.html("act.delete.stands"), c.verbsOn(v, p.Repository)
		status = p.Refusal.Status
	default:
		return why
	}
	return v.renderAs(status, "act-delete", p)
}

// spaceFreed measures an image or a repository. It answers nil if that fails or takes too long: the preview stands without it.
func (c *Console) spaceFreed(v *visit, what content) (last *adminv1.MeasureSpaceResponse) {
	req := &adminv1.MeasureSpaceRequest{Repositories: what.Repository, Digest: what.Digest}
	if what.Digest == "" {
		req.By = "repository"
	}
	ctx, cancel := context.WithTimeout(v.ctx(), measureTime)
	defer cancel()
	brief := *v
	brief.r = v.r.WithContext(ctx)
	err := each(&brief, c.calls.Care.MeasureSpace, req, func(m *adminv1.MeasureSpaceResponse) bool {
		last = m
		return true
	})
	if err != nil {
		return nil
	}
	return last
}

func (c *Console) doDeletion(v *visit) error {
	p := &deletionPage{deletion: deletion{content: contentIn(v.form), ForEver: v.form("forever") != ""}}
	seen, err := seenIn(v.form("index"))
	if err != nil {
		return err
	}
	err = c.removal(v, &p.deletion, 0)
	switch {
	case notFound(err) && p.Kind() == "repository" && v.form("name") == p.Repository:
		err = c.removal(v, &p.deletion, seen) // a removal that was cut has hidden it, and goes on
	case err != nil:
	case p.Seen != v.form("seen"):
		p.Warning = "act.delete.changed"
		return c.renderDeletion(v, p, http.StatusConflict, nil)
	case p.Typed() && v.form("name") != p.Repository:
		p.Warning = "act.delete.mistyped"
		return c.renderDeletion(v, p, http.StatusUnprocessableEntity, nil)
	default:
		err = c.removal(v, &p.deletion, seen)
	}
	told := notice{Tone: good, Key: "act.delete.done", Args: []string{p.Name()}}
	switch {
	case notFound(err) && p.ForEver: // by somebody else, or by a call that was cut before it emptied the trash
		return v.done(link("/ui/trash", "repositories", p.Repository), notice{Tone: warn, Key: "act.delete.unsure", Args: told.Args})
	case notFound(err):
		told.Tone, told.Key = info, "act.delete.already"
	case answered(err, connect.CodeAborted):
		if err = c.removal(v, &p.deletion, 0); err == nil {
			p.Warning = "act.delete.changed"
		}
		return c.renderDeletion(v, p, http.StatusConflict, err)
	case err != nil:
		return c.renderDeletion(v, p, 0, err)
	case p.Erasure.GetRemains() != "":
		told.Tone, told.Key, told.Args = warn, "act.delete.remains", append(told.Args, p.Erasure.GetRemains())
	}
	switch {
	case !p.ForEver:
		return v.done(p.At("/ui/restore", "undo", "1"), told)
	case p.Kind() == "repository":
		return v.done("/ui/", told)
	}
	return v.done(p.Home(), told)
}
