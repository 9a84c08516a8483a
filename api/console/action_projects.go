package console

import (
	"net/url"
	"strings"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxProjectLookups is the number of names in a field that expandProjects checks.
const maxProjectLookups = 5

// meansProject reports whether word probably means a project, although the API would treat it as a repository. That is
// the case if the visitor has more permissions under it than on it, or if it is a project and not a repository.
func (c *Console) meansProject(v *visit, word string) bool {
	if word == "" || strings.ContainsAny(word, "/*") {
		return false
	}
	if below := c.verbsOn(v, word+"/**"); len(below) > len(c.verbsOn(v, word)) || len(below) == 0 {
		return len(below) > 0
	}
	if found, _ := invoke(v, c.api.Browse.ListProjects, &adminv1.ListProjectsRequest{Name: word}); len(found.GetProjects()) == 0 {
		return false // on an error, the main call reports the problem
	}
	_, err := invoke(v, c.api.Repository.ListTags, &adminv1.ListTagsRequest{Repository: word, PageSize: 1})
	return notFound(err)
}

// expandProjects replaces each project P in a field with P/**. If it changed anything, it returns an error so that the
// visitor must confirm the wider scope.
func (c *Console) expandProjects(v *visit, form url.Values, field string) (err error) {
	words := splitList(cleanInput(form.Get(field)))
	for i, word := range words[:min(len(words), maxProjectLookups)] {
		if c.meansProject(v, word) {
			words[i], err = word+"/**", badRequest("act.bad.project", word)
			form.Set(field, strings.Join(words, ", "))
		}
	}
	return err
}
