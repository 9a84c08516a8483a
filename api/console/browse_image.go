package console

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/api/suggest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// imageHead is the header that the pages of an image share.
type imageHead struct {
	Repository repositoryName
	// Tag is empty if the image was requested by digest. Digest and Kind, a translation key, are empty on the history
	// page.
	Tag, Digest, Kind string
	Permissions       verbs
	Pinned, Encrypted bool
	Protections       []string
	// Undeletable is the server's reason why the tag cannot be deleted. It and Freezes hide the delete buttons.
	Undeletable   string
	Freezes       []*adminv1.Freeze
	FreezeProblem *problem
	// TagMissing is true if the tag is known not to exist now.
	TagMissing bool
	// MayTag and MayCopy are true if the visitor can push to this repository, and to any repository.
	MayTag, MayCopy bool
	// Tab is "image", "verdict", "packages" or "history".
	Tab string
}

func (c *Console) imageHead(v *visit, tab string, image *adminv1.DescribeImageResponse) imageHead {
	repository := v.query("repository")
	head := imageHead{
		Repository:  repositoryName(repository),
		Tag:         image.GetTag().GetName(),
		Digest:      image.GetManifest().GetDigest(),
		Kind:        kindKey(image.GetOutline()),
		Permissions: image.GetVerbs(),
		Pinned:      image.GetOutline().GetPinned(),
		Protections: image.GetTag().GetProtections(),
		Tab:         tab,
		Undeletable: image.GetTag().GetUndeletable(),
		Encrypted:   image.GetOutline().GetEncrypted(),
	}
	if head.Permissions.Has("list") {
		head.Freezes, head.FreezeProblem = c.coveringFreezes(v, repository)
	}
	head.MayTag = head.Permissions.Has("push") && len(head.Freezes) == 0 && !image.GetProxied()
	head.MayCopy = head.Permissions.Has("push") || c.verbsOn(v, "").Has("push")
	return head
}

// Reference returns the tag, or else the digest.
func (h imageHead) Reference() string { return cmp.Or(h.Tag, h.Digest) }

// Short returns the tag, or else the shortened digest.
func (h imageHead) Short() string { return cmp.Or(h.Tag, shortDigest(h.Digest)) }

// Separator returns the character between the repository and the reference.
func (h imageHead) Separator() string {
	if h.Tag == "" {
		return "@"
	}
	return ":"
}

type imagePage struct {
	Head imageHead
	*adminv1.DescribeImageResponse
	Pulls []pullCommand
	// LoginCommand is the login command that a pull may require. It is empty if the registry has no authentication.
	LoginCommand string
	Security     *verdictBadges
	// Platforms is empty unless the image is an index.
	Platforms []platformRow
	// Content describes the image or, for an index, the selected platform. It is nil if unavailable.
	Content        *imageContent
	ContentProblem *problem
	ReferrerTree   []referrerNode
	Annotations    []labelRow
}

type platformRow struct {
	*adminv1.Platform
	// SelectURL is the URL that shows this platform's layers on the index's page.
	SelectURL string
	Selected  bool
}

func (c *Console) image(v *visit) error {
	image, err := c.describe(v)
	if image == nil {
		return err
	}
	head := c.imageHead(v, "image", image)
	page := imagePage{
		Head: head, DescribeImageResponse: image, Annotations: labelsOf(image.GetAnnotations()),
		Security: badgesOf(image.GetOutline().GetVerdict()).withOutline(image.GetOutline()),
		Pulls:    c.pullable(v, head.Repository, head.Tag, head.Digest, image.GetOutline()).commands(),
	}
	if host, _ := c.registry(v); v.user.CanLogIn {
		page.LoginCommand = "docker login " + suggest.ShellWord(host)
	}
	page.ReferrerTree = page.tree(image.GetReferrers())
	if image.GetConfiguration() != nil || len(image.GetLayers()) > 0 {
		page.Content = contentOf("", image)
	} else {
		c.choosePlatform(v, &page)
	}
	return v.render("browse_image", page)
}

// describe fetches the image that the query names. If it does not exist, describe renders the not-found page and returns
// nil.
func (c *Console) describe(v *visit) (*adminv1.DescribeImageResponse, error) {
	repository, reference := v.query("repository"), v.query("reference")
	image, err := invoke(v, c.api.Browse.DescribeImage, &adminv1.DescribeImageRequest{Repository: repository, Reference: reference})
	if c.isAlias(v, repository, err) {
		return nil, v.redirect(link(aliasPath, "repository", repository))
	}
	if notFound(err) {
		return nil, renderMissingImage(v, repositoryName(repository), reference)
	} else if err != nil {
		return nil, err
	}
	return image, nil
}

// choosePlatform loads the platform that the query names, or else the first that is present in the registry.
func (c *Console) choosePlatform(v *visit, page *imagePage) {
	all := page.GetOutline().GetPlatforms()
	chosen := slices.IndexFunc(all, func(p *adminv1.Platform) bool { return !p.GetAbsent() && p.GetDigest() == v.query("platform") })
	if chosen < 0 {
		chosen = slices.IndexFunc(all, func(p *adminv1.Platform) bool { return !p.GetAbsent() })
	}
	for i, p := range all {
		page.Platforms = append(page.Platforms, platformRow{p, v.with("platform", p.GetDigest()) + "#platforms", i == chosen})
	}
	if chosen < 0 {
		return
	}
	req := &adminv1.DescribeImageRequest{Repository: page.Head.Repository.Name(), Reference: all[chosen].GetDigest()}
	platform, err := invoke(v, c.api.Browse.DescribeImage, req)
	page.ContentProblem = v.problem(err)
	if err == nil {
		page.Content = contentOf(all[chosen].GetName(), platform)
	}
}

type referrerNode struct {
	*adminv1.Referrer
	URL      string
	Children []referrerNode
}

func (p imagePage) tree(referrers []*adminv1.Referrer) (nodes []referrerNode) {
	for _, r := range referrers {
		nodes = append(nodes, referrerNode{r, p.Head.Repository.ImageURL(r.GetDigest()), p.tree(r.GetReferrers())})
	}
	return nodes
}
