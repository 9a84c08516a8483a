package console

import (
	"net/url"
	"strings"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// doubtedNames is how many names of a field are looked up.
const doubtedNames = 5

// meansProject says whether a word is meant as a project, though calls would take it for one repository without a slash. That is
// so if the visitor has rights only below it, or if it is a project and no repository.
func (c *Console) meansProject(v *visit, word string) bool {
	if word == "" || strings.ContainsAny(word, "/*") {
		return false
	}
	if below := c.verbsOn(v, word+"/**"); len(below) > len(c.verbsOn(v, word)) || len(below) == 0 {
		return len(below) > 0
	}
	if found, _ := ask(v, c.calls.Browse.ListProjects, &adminv1.ListProjectsRequest{Name: word}); len(found.GetProjects()) == 0 {
		return false // after an error, the call that the word is for tells of that
	}
	_, err := ask(v, c.calls.Repository.ListTags, &adminv1.ListTagsRequest{Repository: word, PageSize: 1})
	return notFound(err)
}

// spellProjects puts P/** in the place of each project P in a field, and then refuses: it is the visitor who widens a form.
func (c *Console) spellProjects(v *visit, form url.Values, field string) (err error) {
	words := listIn(tidy(form.Get(field)))
	for i, word := range words[:min(len(words), doubtedNames)] {
		if c.meansProject(v, word) {
			words[i], err = word+"/**", badRequest("act.bad.project", word)
			form.Set(field, strings.Join(words, ", "))
		}
	}
	return err
}
