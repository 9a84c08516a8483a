package console

import (
	"net/url"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// listRows is how many rows a page of a list has.
const listRows = 50

// routeLook adds the pages that show what the registry holds.
func (c *Console) routeLook() {
	c.get("/ui/{$}", c.projects)
	c.get("/ui/projects/{project}", c.project)
	c.get("/ui/repositories/{name...}", c.tags)
	c.get("/ui/manifests", c.manifests)
	c.get("/ui/image", c.image)
	c.get("/ui/verdict", c.verdict)
	c.get("/ui/history", c.history)
}

// verbs are what a call says that the visitor may do. They choose the links of a page; what a link leads to is judged anew.
type verbs []string

// Has takes the name of a policy.Verb.
func (s verbs) Has(verb string) bool { return slices.Contains(s, verb) }

// repositoryName makes the links of a repository. The name must have passed meta.ParseRepository, or come from a call.
type repositoryName string

// Name is for functions that take a string.
func (r repositoryName) Name() string { return string(r) }

// Project is its first component, or library.
func (r repositoryName) Project() string { return meta.ProjectOf(string(r)) }

// InProject is the name without its project.
func (r repositoryName) InProject() string { return strings.TrimPrefix(string(r), r.Project()+"/") }

// ProjectURL leads to the page of its project.
func (r repositoryName) ProjectURL() string { return "/ui/projects/" + r.Project() }

// URL leads to its tags.
func (r repositoryName) URL() string { return "/ui/repositories/" + string(r) }

// ImageURL leads to what a tag or a digest names there.
func (r repositoryName) ImageURL(reference string) string {
	return link("/ui/image", "repository", string(r), "reference", reference)
}

// VerdictURL leads to the signatures and findings of that.
func (r repositoryName) VerdictURL(reference string) string {
	return link("/ui/verdict", "repository", string(r), "reference", reference)
}

// HistoryURL leads to the values of a tag.
func (r repositoryName) HistoryURL(tag string) string {
	return link("/ui/history", "repository", string(r), "tag", tag)
}

// sorting is the order of a list, which the parameter "order" chooses.
type sorting struct {
	v     *visit
	order adminv1.Order
}

// sortingOf answers the order that was asked for, or usual where none of that name is known.
func sortingOf(v *visit, usual adminv1.Order) sorting {
	for order := range adminv1.Order_ORDER_LARGEST + 1 { // by version is how tags go by name
		if orderName(order) == v.query("order") {
			return sorting{v, order}
		}
	}
	return sorting{v, usual}
}

func orderName(order adminv1.Order) string {
	switch order {
	case adminv1.Order_ORDER_NAME_DESCENDING:
		return "-name"
	case adminv1.Order_ORDER_NEWEST:
		return "newest"
	case adminv1.Order_ORDER_OLDEST:
		return "oldest"
	case adminv1.Order_ORDER_LARGEST:
		return "largest"
	}
	return "name"
}

// ByName is the head of the column of names, whose text has the key. ByTime, ByCreation and BySize are its like.
func (s sorting) ByName(key string) column {
	return s.column(key, adminv1.Order_ORDER_UNSPECIFIED, adminv1.Order_ORDER_NAME_DESCENDING)
}

func (s sorting) ByTime(key string) column {
	return s.column(key, adminv1.Order_ORDER_NEWEST, adminv1.Order_ORDER_OLDEST)
}

func (s sorting) ByCreation(key string) column {
	c := s.ByTime(key)
	c.Wide = true
	return c
}

func (s sorting) BySize(key string) column {
	c := s.column(key, adminv1.Order_ORDER_LARGEST, adminv1.Order_ORDER_LARGEST)
	c.Number = true
	return c
}

// column leads to the order first, and from there to second. A token of a page belongs to one order, so it is dropped.
func (s sorting) column(key string, first, second adminv1.Order) column {
	c, next := column{Key: key}, first
	if s.order == first {
		next = second
	}
	c.Href = s.v.with("order", orderName(next), "page", "")
	switch {
	case s.order != first && s.order != second:
	case s.order == adminv1.Order_ORDER_UNSPECIFIED, s.order == adminv1.Order_ORDER_OLDEST:
		c.Sorted = "ascending"
	default:
		c.Sorted = "descending"
	}
	return c
}

// pagerOf makes links of a call's tokens, which travel in the parameter "page".
func pagerOf(v *visit, previous, next string) (p pager) {
	if v.query("page") != "" {
		p.First = v.with("page", "")
	}
	if previous != "" {
		p.Previous = v.with("page", previous)
	}
	if next != "" {
		p.Next = v.with("page", next)
	}
	return p
}

// frozen answers the freezes that hold for all of a name or a pattern.
func (c *Console) frozen(v *visit, repositories string) ([]*adminv1.Freeze, *problem) {
	res, err := ask(v, c.calls.Care.ListFreezes, &adminv1.ListFreezesRequest{})
	return slices.DeleteFunc(res.GetFreezes(), func(f *adminv1.Freeze) bool {
		return !policy.Covers([]string{f.GetRepositories()}, repositories)
	}), v.problem(err)
}

// foreignLink answers text from an image or a scanner if a page may link to it, and else nothing. A name before the host is
// refused, since it makes one site read like another.
func foreignLink(text string) string {
	if u, err := url.Parse(text); err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil || meta.Line(text, len(text)) != text {
		return ""
	}
	return text
}
