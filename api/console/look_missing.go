package console

import (
	"net/http"
	"strings"

	"connectrpc.com/connect"
)

// missingPage says that something is not there, and where it may have gone.
type missingPage struct {
	// Key is that of a text about Name.
	Key, Name string
	// Repository is set for an image, and Tag if that was asked for by one.
	Repository repositoryName
	Tag        string
	// LogIn is a link for a visitor who may see more after it.
	LogIn string
}

func notFound(err error) bool { return connect.CodeOf(err) == connect.CodeNotFound }

func missing(v *visit, key, name string) error {
	return missingPage{Key: key, Name: name}.render(v)
}

func missingImage(v *visit, repository repositoryName, reference string) error {
	page := missingPage{Key: "look.missing.image", Name: repository.Name() + "@" + reference, Repository: repository}
	if !strings.Contains(reference, ":") {
		page.Name, page.Tag = repository.Name()+":"+reference, reference
	}
	return page.render(v)
}

func (p missingPage) render(v *visit) error {
	if v.who.CanLogIn && v.who.Name == "" {
		p.LogIn = v.loginLink()
	}
	return v.renderAs(http.StatusNotFound, "missing", p)
}
