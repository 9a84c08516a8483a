package console

import (
	"net/url"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// listRows is the page size of lists.
const listRows = 50

// routeBrowse adds the pages that show the registry's contents, and their forms.
func (c *Console) routeBrowse() {
	c.get("/ui/{$}", c.projects)
	c.get("/ui/projects/{project}", c.project)
	c.get("/ui/repositories/{name...}", c.tags)
	c.get("/ui/manifests", c.manifests)
	c.get("/ui/readme", c.readme)
	c.page("/ui/readme/edit", c.readmeForm)
	c.get("/ui/tags/delete", c.showTagsDeletion)
	c.post("/ui/tags/delete", withRetryForm(c.doTagsDeletion))
	c.post("/ui/tags/restore", withRetryForm(c.undoTagsDeletion))
	c.page("/ui/tags/add", c.addTag)
	c.page("/ui/copy", c.copyImage)
	c.page(renamePath, c.rename)
	c.page(aliasPath, c.alias)
	c.page(storagePath, c.storage)
	c.page(denialsPath, c.denials)
	c.get("/ui/image", c.image)
	c.get("/ui/verdict", c.verdict)
	c.get("/ui/history", c.history)
}

// verbs lists the visitor's permissions, as reported by the API. They only select the links on a page; the API authorizes
// each action again.
type verbs []string

// Has reports whether the list contains the named policy.Verb.
func (s verbs) Has(verb string) bool { return slices.Contains(s, verb) }

// repositoryName builds a repository's URLs. The name must have passed meta.ParseRepository or come from the API.
type repositoryName string

// Name returns the name as a string.
func (r repositoryName) Name() string { return string(r) }

// Project returns the first path component, or "library" for a name without a slash.
func (r repositoryName) Project() string { return meta.ProjectOf(string(r)) }

// InProject returns the name without its project.
func (r repositoryName) InProject() string { return strings.TrimPrefix(string(r), r.Project()+"/") }

// ProjectURL returns the URL of the project page.
func (r repositoryName) ProjectURL() string { return "/ui/projects/" + r.Project() }

// URL returns the URL of the tag list.
func (r repositoryName) URL() string { return "/ui/repositories/" + string(r) }

// ImageURL returns the URL of the image page for a tag or digest.
func (r repositoryName) ImageURL(reference string) string {
	return link("/ui/image", "repository", string(r), "reference", reference)
}

// SecurityURL returns the URL of the signatures and vulnerabilities of a tag or digest.
func (r repositoryName) SecurityURL(reference string) string {
	return link("/ui/verdict", "repository", string(r), "reference", reference)
}

// HistoryURL returns the URL of a tag's history.
func (r repositoryName) HistoryURL(tag string) string {
	return link("/ui/history", "repository", string(r), "tag", tag)
}

// sorting is the order of a list, selected by the parameter "order".
type sorting struct {
	v     *visit
	order adminv1.Order
}

// orderNames holds the values of the parameter "order". The version orders are not offered separately: the tag list uses
// them when it sorts by name.
var orderNames = map[adminv1.Order]string{
	adminv1.Order_ORDER_UNSPECIFIED: "name", adminv1.Order_ORDER_NAME_DESCENDING: "-name", adminv1.Order_ORDER_NEWEST: "newest",
	adminv1.Order_ORDER_OLDEST: "oldest", adminv1.Order_ORDER_MOST_USED: "largest", adminv1.Order_ORDER_LAST_PUSHED: "pushed",
	adminv1.Order_ORDER_MOST_PULLED: "pulls",
}

// sortingOf returns the requested order, or def if it is missing or unknown.
func sortingOf(v *visit, def adminv1.Order) sorting {
	for order, name := range orderNames {
		if name == v.query("order") {
			return sorting{v, order}
		}
	}
	return sorting{v, def}
}

// ByName returns the header of the name column, with the given translation key. The other By methods are analogous.
func (s sorting) ByName(key string) column {
	return s.column(key, adminv1.Order_ORDER_UNSPECIFIED, adminv1.Order_ORDER_NAME_DESCENDING)
}

func (s sorting) ByTime(key string) column {
	return s.column(key, adminv1.Order_ORDER_NEWEST, adminv1.Order_ORDER_OLDEST)
}

func (s sorting) ByLastPush(key string) column {
	return s.column(key, adminv1.Order_ORDER_LAST_PUSHED, adminv1.Order_ORDER_LAST_PUSHED)
}

func (s sorting) ByPulls(key string) column {
	c := s.column(key, adminv1.Order_ORDER_MOST_PULLED, adminv1.Order_ORDER_MOST_PULLED)
	c.Number, c.Wide = true, true
	return c
}

func (s sorting) BySize(key string) column {
	c := s.column(key, adminv1.Order_ORDER_MOST_USED, adminv1.Order_ORDER_MOST_USED)
	c.Number = true
	return c
}

// column returns a header that selects the order first, or second if first is active. It drops the page token, which is
// valid for only one order.
func (s sorting) column(key string, first, second adminv1.Order) column {
	c, next := column{Key: key}, first
	if s.order == first {
		next = second
	}
	c.Href = s.v.with("order", orderNames[next], "page", "", "select", "")
	switch {
	case s.order != first && s.order != second:
	case s.order == adminv1.Order_ORDER_UNSPECIFIED, s.order == adminv1.Order_ORDER_OLDEST:
		c.Sorted = "ascending"
	default:
		c.Sorted = "descending"
	}
	return c
}

// pagerOf builds page links from the API's page tokens, using the parameter "page".
func pagerOf(v *visit, previous, next string) (p pager) {
	if v.query("page") != "" {
		p.First = v.with("page", "", "select", "")
	}
	if previous != "" {
		p.Previous = v.with("page", previous, "select", "")
	}
	if next != "" {
		p.Next = v.with("page", next, "select", "")
	}
	return p
}

// coveringFreezes returns the freezes that cover an entire repository or pattern.
func (c *Console) coveringFreezes(v *visit, repositories string) ([]*adminv1.Freeze, *problem) {
	res, err := invoke(v, c.api.Care.ListFreezes, &adminv1.ListFreezesRequest{})
	return slices.DeleteFunc(res.GetFreezes(), func(f *adminv1.Freeze) bool {
		return !policy.Covers([]string{f.GetRepositories()}, repositories)
	}), v.problem(err)
}

// externalLink returns a URL from an image or a scanner if it is safe to link to, and otherwise "". It rejects user
// information, which can make one site look like another.
func externalLink(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil || meta.Line(text, len(text)) != text {
		return ""
	}
	return text
}
