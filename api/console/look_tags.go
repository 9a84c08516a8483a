package console

import (
	"cmp"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// platformsInRow is how many platforms a row names.
const platformsInRow = 3

// repositoryHead is what the pages of a repository have above their list.
type repositoryHead struct {
	Repository    repositoryName
	Figures       *adminv1.Repository
	May           verbs
	Freezes       []*adminv1.Freeze
	FreezeProblem *problem
	// Tab is tags or manifests.
	Tab string
}

func (c *Console) repositoryHead(v *visit, tab string, res *adminv1.ListTagsResponse) repositoryHead {
	name := res.GetRepository().GetName()
	head := repositoryHead{Repository: repositoryName(name), Figures: res.GetRepository(), May: res.GetVerbs(), Tab: tab}
	head.Freezes, head.FreezeProblem = c.frozen(v, name)
	return head
}

type tagsPage struct {
	Head   repositoryHead
	Search searchBox
	Sought string
	// Digest is set if one was sought.
	Digest string
	Sort   sorting
	Rows   []tagRow
	Pager  pager
	// Tools choose the program whose command a row copies, and Attached shows or hides the tags of signatures.
	Tools    []choice
	Attached choice
	// Unfinished says that not all names were looked at, Filling that the order lacks old tags, Unordered that there is none yet.
	Unfinished, Filling, Unordered bool
	Push                           string
}

// choice is a link that changes how a list is shown.
type choice struct {
	Name, URL string
	Chosen    bool
}

type tagRow struct {
	*adminv1.Tag
	Pull pullCommand
	// Verdict is nil for a visitor who may not pull, as Outline is.
	Verdict *verdictBadges
}

func (c *Console) tags(v *visit) error {
	name := strings.TrimSuffix(v.r.PathValue("name"), "/")
	page := tagsPage{
		Search: v.search("look.search.tags", "order", "tool", "attached"), Sought: v.query("q"),
		Sort: sortingOf(v, adminv1.Order_ORDER_NEWEST), Attached: choice{URL: v.with("attached", "1", "page", "")},
	}
	if page.Sort.order == adminv1.Order_ORDER_LARGEST { // tags have no such order
		page.Sort.order = adminv1.Order_ORDER_NEWEST
	}
	if v.query("attached") != "" {
		page.Attached = choice{URL: v.with("attached", "", "page", ""), Chosen: true}
	}
	req := &adminv1.ListTagsRequest{
		Repository: name, Search: page.Sought, Order: page.Sort.order, PageSize: listRows, PageToken: v.query("page"),
		Outlines: true, WithoutAttached: !page.Attached.Chosen && !strings.HasPrefix(page.Sought, "sha256-"),
	}
	if _, err := meta.ParseDigest(page.Sought); err == nil { // no tag has a colon, so only the head is needed
		page.Digest, req = page.Sought, &adminv1.ListTagsRequest{Repository: name, PageSize: 1}
	}
	res, err := ask(v, c.calls.Repository.ListTags, req)
	if connect.CodeOf(err) == connect.CodeFailedPrecondition { // the order by time begins when an upgrade is finalized
		page.Unordered, page.Sort.order, req.Order = true, adminv1.Order_ORDER_UNSPECIFIED, adminv1.Order_ORDER_UNSPECIFIED
		res, err = ask(v, c.calls.Repository.ListTags, req)
	}
	if notFound(err) {
		return missing(v, "look.missing.repository", name)
	} else if err != nil {
		return err
	}
	page.Head, page.Push = c.repositoryHead(v, "tags", res), c.pushCommand(v, name)
	if page.Digest == "" {
		c.fillTags(v, &page, res)
	}
	return v.render("tags", page)
}

func (c *Console) fillTags(v *visit, page *tagsPage, res *adminv1.ListTagsResponse) {
	tools := imageTools()
	tool := tools[max(0, slices.Index(tools, v.query("tool")))]
	for _, name := range tools {
		page.Tools = append(page.Tools, choice{Name: name, URL: v.with("tool", name), Chosen: name == tool})
	}
	for _, tag := range res.GetTags() {
		pull := c.pullable(v, page.Head.Repository, tag.GetName(), tag.GetDigest(), tag.GetOutline())
		page.Rows = append(page.Rows, tagRow{Tag: tag, Pull: pull.command(tool), Verdict: badgesOf(tag.GetOutline().GetVerdict())})
	}
	page.Pager = pagerOf(v, res.GetPreviousPageToken(), res.GetNextPageToken())
	page.Unfinished, page.Filling = res.GetUnfinished(), res.GetFilling()
}

func (c *Console) pullable(v *visit, repository repositoryName, tag, digest string, outline *adminv1.Outline) pullable {
	host, plain := c.registry(v)
	return pullable{host: host, plain: plain, repository: repository.Name(), tag: tag, digest: digest, kind: outline.GetKind()}
}

// Hidden counts the tags of signatures that were left out, where the page has all others and so can tell.
func (p tagsPage) Hidden() int64 {
	if p.Sought != "" || p.Filling || p.Pager != (pager{}) {
		return 0
	}
	return p.Head.Figures.GetTags() - int64(len(p.Rows))
}

// OffersTools says whether a row has an image, for which there is a choice.
func (p tagsPage) OffersTools() bool {
	return slices.ContainsFunc(p.Rows, func(r tagRow) bool { return r.GetOutline() != nil && slices.Contains(imageTools(), r.Pull.Tool) })
}

// Platforms answers the first few names.
func (r tagRow) Platforms() (names []string) {
	all := r.GetOutline().GetPlatforms()
	for _, p := range all[:min(len(all), platformsInRow)] {
		names = append(names, cmp.Or(p.GetName(), "?"))
	}
	return names
}

// MorePlatforms counts the others.
func (r tagRow) MorePlatforms() int { return max(0, len(r.GetOutline().GetPlatforms())-platformsInRow) }

// Kind is the key of its text.
func (r tagRow) Kind() string { return kindKey(r.GetOutline()) }

func kindKey(outline *adminv1.Outline) string {
	switch outline.GetKind() {
	case adminv1.ImageKind_IMAGE_KIND_IMAGE:
		return "look.kind.image"
	case adminv1.ImageKind_IMAGE_KIND_INDEX:
		return "look.kind.index"
	case adminv1.ImageKind_IMAGE_KIND_CHART:
		return "look.kind.chart"
	}
	return "look.kind.other"
}
