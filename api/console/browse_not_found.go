package console

import (
	"net/http"
	"strings"

	"connectrpc.com/connect"
)

// missingPage is the not-found page, with hints on where to look.
type missingPage struct {
	// Key is the translation key of a message about Name.
	Key, Name string
	// Repository is set for an image, and Tag if the image was requested by tag.
	Repository repositoryName
	Tag        string
	// LoginURL is the login URL for an anonymous visitor, who may see more after logging in.
	LoginURL string
}

func notFound(err error) bool { return connect.CodeOf(err) == connect.CodeNotFound }

func renderMissing(v *visit, key, name string) error {
	return missingPage{Key: key, Name: name}.render(v)
}

func renderMissingImage(v *visit, repository repositoryName, reference string) error {
	page := missingPage{Key: "look.missing.image", Name: repository.Name() + "@" + reference, Repository: repository}
	if !strings.Contains(reference, ":") {
		page.Name, page.Tag = repository.Name()+":"+reference, reference
	}
	return page.render(v)
}

func (p missingPage) render(v *visit) error {
	if v.user.CanLogIn && v.user.Name == "" {
		p.LoginURL = v.loginLink()
	}
	return v.renderAs(http.StatusNotFound, "browse_not_found", p)
}
