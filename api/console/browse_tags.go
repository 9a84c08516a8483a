package console

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// platformsInRow is the maximum number of platforms listed in a row.
const platformsInRow = 3

// repositoryHead is the header that the pages of a repository share.
type repositoryHead struct {
	Repository    repositoryName
	Stats         *adminv1.Repository
	Permissions   verbs
	Freezes       []*adminv1.Freeze
	FreezeProblem *problem
	// Tab is "tags", "manifests" or "readme".
	Tab string
	// Pull is the command for latest, or else for the newest tag. It is empty if there is no tag, or if the visitor may not pull.
	Pull       string
	MayMeasure bool
}

func (c *Console) repositoryHead(v *visit, tab string, res *adminv1.ListTagsResponse) repositoryHead {
	name := res.GetRepository().GetName()
	head := repositoryHead{Repository: repositoryName(name), Stats: res.GetRepository(), Permissions: res.GetVerbs(), Tab: tab}
	head.Freezes, head.FreezeProblem = c.coveringFreezes(v, name)
	if head.Permissions.Has("pull") {
		head.Pull, head.MayMeasure = c.suggestedPullCommand(v, head.Repository), !v.user.anonymous()
	}
	return head
}

func (c *Console) suggestedPullCommand(v *visit, repository repositoryName) string {
	const latest = "latest"
	image, err := invoke(v, c.api.Browse.DescribeImage, &adminv1.DescribeImageRequest{Repository: repository.Name(), Reference: latest})
	if err == nil {
		return c.pullable(v, repository, latest, image.GetTag().GetDigest(), image.GetOutline()).command(chosenTool(v)).Line
	}
	res, _ := invoke(v, c.api.Repository.ListTags, &adminv1.ListTagsRequest{ // after an error, each tag still has its command
		Repository: repository.Name(), Order: adminv1.Order_ORDER_NEWEST, PageSize: 1, Outlines: true, WithoutAttached: true,
	})
	if len(res.GetTags()) == 0 {
		return ""
	}
	tag := res.GetTags()[0]
	return c.pullable(v, repository, tag.GetName(), tag.GetDigest(), tag.GetOutline()).command(chosenTool(v)).Line
}

type tagsPage struct {
	Head   repositoryHead
	Search searchBox
	Query  string
	// Digests are the digests that start with the search text.
	Digests []string
	Sort    sorting
	Rows    []tagRow
	Pager   pager
	// Tools selects the client for the copied commands. Attached shows or hides signature tags.
	Tools    []choice
	Attached choice
	// SelectAll checks or clears all checkboxes. List is the query of this list, to which a deletion returns.
	SelectAll choice
	List      string
	// Incomplete is true if the search did not cover all names. OrderIncomplete is true if the time order still lacks old tags,
	// and OrderUnavailable if it is not available yet.
	Incomplete, OrderIncomplete, OrderUnavailable bool
	// Lexicographic is true if there are too many tags to sort by version, so they are sorted lexicographically.
	Lexicographic bool
	Advice        imageAdvice
}

// choice is a link that changes how a list is shown.
type choice struct {
	Name, URL string
	Selected  bool
}

type tagRow struct {
	*adminv1.Tag
	Pull pullCommand
	// Security, like Outline, is nil if the visitor may not pull.
	Security *verdictBadges
}

func (c *Console) tags(v *visit) error {
	name := strings.TrimSuffix(v.r.PathValue("name"), "/")
	if s := parseSearch(name, ""); s.Reference != "" && meta.ParseRepository(s.Name) == nil {
		return v.redirect(repositoryName(s.Name).ImageURL(s.Reference))
	}
	page := tagsPage{
		Search: v.search("look.search.tags", "order", "tool", "attached"), Query: parseReference(v.query("q")),
		Sort: sortingOf(v, adminv1.Order_ORDER_NEWEST), Attached: choice{URL: v.with("attached", "1", "page", "")},
	}
	if page.Sort.order > adminv1.Order_ORDER_OLDEST { // the remaining orders are for projects and repositories
		page.Sort.order = adminv1.Order_ORDER_NEWEST
	}
	if v.query("attached") != "" {
		page.Attached = choice{URL: v.with("attached", "", "page", ""), Selected: true}
	}
	page.SelectAll = choice{URL: v.with("select", "all")}
	if v.query("select") != "" {
		page.SelectAll = choice{URL: v.with("select", ""), Selected: true}
	}
	_, page.List, _ = strings.Cut(v.with("select", ""), "?")
	res, err := c.listTags(v, name, &page)
	switch {
	case err != nil && slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound}, statusOf(err)) &&
		c.isProject(v, name):
		// The URL was shortened to a project name.
		return v.redirect(home + "projects/" + name)
	case c.isAlias(v, name, err):
		return v.redirect(link(aliasPath, "repository", name))
	case notFound(err):
		return renderMissing(v, "look.missing.repository", name)
	case err != nil:
		return err
	}
	if page.Digests, err = c.digests(v, name, page.Query); err != nil {
		return err
	}
	page.Head = c.repositoryHead(v, "tags", res)
	if len(res.GetTags()) == 0 {
		page.Advice = c.imageAdvice(v, name, name, len(page.Head.Freezes) > 0)
	}
	if res.GetRepository().GetProxied() { // such a repository denies pushes even after its cache was deleted
		page.Advice.Push = ""
	}
	c.fillTags(v, &page, res)
	return v.render("browse_tags", page)
}

// listTags lists tags, falling back to a simpler order if the API rejects the requested one.
func (c *Console) listTags(v *visit, repository string, page *tagsPage) (*adminv1.ListTagsResponse, error) {
	versions := map[adminv1.Order]adminv1.Order{
		adminv1.Order_ORDER_UNSPECIFIED:     adminv1.Order_ORDER_VERSION,
		adminv1.Order_ORDER_NAME_DESCENDING: adminv1.Order_ORDER_VERSION_DESCENDING,
	}
	for {
		res, err := invoke(v, c.api.Repository.ListTags, &adminv1.ListTagsRequest{
			Repository:      repository,
			Search:          page.Query,
			Order:           cmp.Or(versions[page.Sort.order], page.Sort.order),
			PageSize:        listRows,
			PageToken:       v.query("page"),
			Outlines:        true,
			WithoutAttached: !page.Attached.Selected && !strings.HasPrefix(page.Query, "sha256-"),
		})
		switch code := connect.CodeOf(err); {
		case code == connect.CodeFailedPrecondition && !page.OrderUnavailable: // the time order needs a finalized upgrade
			page.OrderUnavailable, page.Sort.order = true, adminv1.Order_ORDER_UNSPECIFIED
		case code == connect.CodeOutOfRange && !page.Lexicographic:
			page.Lexicographic, versions = true, nil
		default:
			return res, err
		}
	}
}

// isProject reports whether name is a project in which the visitor can see repositories.
func (c *Console) isProject(v *visit, name string) bool {
	if strings.Contains(name, "/") || meta.ParseRepository(name) != nil {
		return false
	}
	res, _ := invoke(v, c.api.Browse.ListProjects, &adminv1.ListProjectsRequest{Name: name}) // the caller reports its own error
	return slices.ContainsFunc(res.GetProjects(), func(p *adminv1.Project) bool { return p.GetRepositories() > 0 })
}

// chosenTool returns the client from the query, the cookie, or the default. It saves a choice from the query in the
// cookie.
func chosenTool(v *visit) string {
	const cookie, year = "pontoon-tool", 365 * 24 * 60 * 60
	tools := imageTools()
	if tool := v.query("tool"); slices.Contains(tools, tool) {
		v.setCookie(cookie, tool, year)
		return tool
	}
	if c, err := v.r.Cookie(cookie); err == nil && slices.Contains(tools, c.Value) {
		return c.Value
	}
	return tools[0]
}

func (c *Console) fillTags(v *visit, page *tagsPage, res *adminv1.ListTagsResponse) {
	tools, tool := imageTools(), chosenTool(v)
	for _, name := range tools {
		page.Tools = append(page.Tools, choice{Name: name, URL: v.with("tool", name), Selected: name == tool})
	}
	for _, tag := range res.GetTags() {
		pull := c.pullable(v, page.Head.Repository, tag.GetName(), tag.GetDigest(), tag.GetOutline())
		security := badgesOf(tag.GetOutline().GetVerdict()).withOutline(tag.GetOutline())
		page.Rows = append(page.Rows, tagRow{Tag: tag, Pull: pull.command(tool), Security: security})
	}
	page.Pager = pagerOf(v, res.GetPreviousPageToken(), res.GetNextPageToken())
	page.Incomplete, page.OrderIncomplete = res.GetUnfinished(), res.GetFilling()
}

func (c *Console) pullable(v *visit, repository repositoryName, tag, digest string, outline *adminv1.Outline) pullable {
	host, plain := c.registry(v)
	return pullable{
		host:       host,
		plain:      plain,
		repository: repository.Name(),
		tag:        tag,
		digest:     digest,
		kind:       outline.GetKind(),
		files:      outline.GetFiles(),
	}
}

// Hidden returns the number of hidden signature tags. It is known only if the page lists all other tags, and is 0
// otherwise.
func (p tagsPage) Hidden() int64 {
	if p.Query != "" || p.OrderIncomplete || p.Pager != (pager{}) {
		return 0
	}
	return p.Head.Stats.GetTags() - int64(len(p.Rows))
}

// OffersDeletion reports whether the rows have checkboxes for deleting several tags.
func (p tagsPage) OffersDeletion() bool {
	return p.Head.Permissions.Has("delete") && len(p.Head.Freezes) == 0
}

// IsScannable reports whether the row is a container image, for which a missing scan is worth showing.
func (r tagRow) IsScannable() bool {
	kind := r.GetOutline().GetKind()
	return kind == adminv1.ImageKind_IMAGE_KIND_IMAGE || kind == adminv1.ImageKind_IMAGE_KIND_INDEX
}

// OffersTools reports whether any row is an image, for which the client can be chosen.
func (p tagsPage) OffersTools() bool {
	return slices.ContainsFunc(p.Rows, func(r tagRow) bool { return r.GetOutline() != nil && slices.Contains(imageTools(), r.Pull.Tool) })
}

// Platforms returns the first few platform names.
func (r tagRow) Platforms() []string {
	all := r.platforms()
	return all[:min(len(all), platformsInRow)]
}

// platforms returns the distinct platform names. Windows images repeat a name for each OS version.
func (r tagRow) platforms() (names []string) {
	for _, p := range r.GetOutline().GetPlatforms() {
		if name := cmp.Or(p.GetName(), "?"); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// MorePlatforms returns the number of names that Platforms omits.
func (r tagRow) MorePlatforms() int { return max(0, len(r.platforms())-platformsInRow) }

// Kind returns the translation key of the image kind.
func (r tagRow) Kind() string { return kindKey(r.GetOutline()) }

func kindKey(outline *adminv1.Outline) string {
	switch outline.GetKind() {
	case adminv1.ImageKind_IMAGE_KIND_IMAGE:
		return "look.kind.image"
	case adminv1.ImageKind_IMAGE_KIND_INDEX:
		return "look.kind.index"
	case adminv1.ImageKind_IMAGE_KIND_CHART:
		return "look.kind.chart"
	case adminv1.ImageKind_IMAGE_KIND_MODEL:
		return "look.kind.model"
	}
	return "look.kind.other"
}
