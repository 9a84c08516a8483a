package console

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/api/suggest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// imageHead is what the pages of an image have on top.
type imageHead struct {
	Repository repositoryName
	// Tag is empty where it was asked for by digest. Digest and Kind, the key of a text, are empty on the page of history.
	Tag, Digest, Kind string
	May               verbs
	Pinned            bool
	Protections       []string
	// Undeletable is the server's sentence on why this tag stays. It and Freezes take the buttons that delete away.
	Undeletable   string
	Freezes       []*adminv1.Freeze
	FreezeProblem *problem
	// Gone says that the tag is known to name nothing now.
	Gone bool
	// Tab is image, verdict or history.
	Tab string
}

func (c *Console) imageHead(v *visit, tab string, image *adminv1.DescribeImageResponse) imageHead {
	repository := v.query("repository")
	head := imageHead{
		Repository: repositoryName(repository), Tag: image.GetTag().GetName(), Digest: image.GetManifest().GetDigest(), Kind: kindKey(image.GetOutline()),
		May: image.GetVerbs(), Pinned: image.GetOutline().GetPinned(), Protections: image.GetTag().GetProtections(), Tab: tab,
		Undeletable: image.GetTag().GetUndeletable(),
	}
	if head.May.Has("list") {
		head.Freezes, head.FreezeProblem = c.frozen(v, repository)
	}
	return head
}

// Reference is the tag, or else the digest.
func (h imageHead) Reference() string { return cmp.Or(h.Tag, h.Digest) }

// Short is the tag, or else the beginning of the digest.
func (h imageHead) Short() string { return cmp.Or(h.Tag, shortDigest(h.Digest)) }

// Separator stands between the repository and the reference.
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
	// LogIn is the command that a pull may need first; empty in a registry without logins.
	LogIn   string
	Verdict *verdictBadges
	// Platforms is empty unless it is an index.
	Platforms []platformRow
	// Content is the image's own, or of an index that of the chosen platform; nil if that is not to be had.
	Content        *imageContent
	ContentProblem *problem
	Attached       []referrerNode
	Annotations    []labelRow
}

type platformRow struct {
	*adminv1.Platform
	// Choose shows its layers on the page of the index.
	Choose string
	Chosen bool
}

func (c *Console) image(v *visit) error {
	image, err := c.describe(v)
	if image == nil {
		return err
	}
	head := c.imageHead(v, "image", image)
	page := imagePage{
		Head: head, DescribeImageResponse: image, Verdict: badgesOf(image.GetOutline().GetVerdict()), Annotations: labelsOf(image.GetAnnotations()),
		Pulls: c.pullable(v, head.Repository, head.Tag, head.Digest, image.GetOutline()).commands(),
	}
	if host, _ := c.registry(v); v.who.CanLogIn {
		page.LogIn = "docker login " + suggest.ShellWord(host)
	}
	page.Attached = page.tree(image.GetReferrers())
	if image.GetConfiguration() != nil || len(image.GetLayers()) > 0 {
		page.Content = contentOf("", image)
	} else {
		c.choosePlatform(v, &page)
	}
	return v.render("image", page)
}

// describe asks for the image that the query names. Where there is none it writes the page that says so, and answers nil.
func (c *Console) describe(v *visit) (*adminv1.DescribeImageResponse, error) {
	repository, reference := v.query("repository"), v.query("reference")
	image, err := ask(v, c.calls.Browse.DescribeImage, &adminv1.DescribeImageRequest{Repository: repository, Reference: reference})
	if notFound(err) {
		return nil, missingImage(v, repositoryName(repository), reference)
	} else if err != nil {
		return nil, err
	}
	return image, nil
}

// choosePlatform adds the content of the platform that the query names, or else of the first that is here.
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
	platform, err := ask(v, c.calls.Browse.DescribeImage, &adminv1.DescribeImageRequest{Repository: page.Head.Repository.Name(), Reference: all[chosen].GetDigest()})
	if page.ContentProblem = v.problem(err); err == nil {
		page.Content = contentOf(all[chosen].GetName(), platform)
	}
}

type referrerNode struct {
	*adminv1.Referrer
	URL   string
	Below []referrerNode
}

func (p imagePage) tree(referrers []*adminv1.Referrer) (nodes []referrerNode) {
	for _, r := range referrers {
		nodes = append(nodes, referrerNode{r, p.Head.Repository.ImageURL(r.GetDigest()), p.tree(r.GetReferrers())})
	}
	return nodes
}
