package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/words"
)

// page is a page that consists of elements and needs no template of its own.
type page struct {
	// Title is plain text. The first page of a tab has the name of the tab by default.
	Title string
	// Help is an optional sentence under the title, and Actions are the buttons next to the title.
	Help    element
	Actions []action
	Body    []element
	// Object is set if the whole page is about one object.
	Object objectRef
}

// pageBuilder reads the state that a page shows. It changes nothing, because it runs for GET and POST requests alike. If
// it returns neither a page nor an error, it has written the response, such as a redirect.
type pageBuilder func(v *visit, at place) (*page, error)

// page registers a page that belongs to no tab.
func (c *Console) page(pattern string, build pageBuilder) {
	c.pageAt(pattern, func(*visit) (place, error) { return place{}, nil }, build)
}

// pageAt registers a page and its forms. The function locate returns the page's place in the navigation.
func (c *Console) pageAt(pattern string, locate func(*visit) (place, error), build pageBuilder) {
	serve := func(v *visit) error {
		at, err := locate(v)
		if missing, ok := errors.AsType[missingProjectError](err); ok {
			return renderMissing(v, "look.missing.project", string(missing))
		}
		if err != nil {
			return err
		}
		p, err := build(v, at)
		if p == nil || err != nil {
			return err
		}
		if managed := p.markManaged(v); v.r.Method == http.MethodPost {
			return p.submit(v, at, managed)
		}
		return p.render(v, at, nil)
	}
	c.get(pattern, serve)
	c.post(pattern, func(v *visit) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.r.Context()), pageTimeout) // finish even if the tab is closed
		defer cancel()
		v.r = v.r.WithContext(ctx)
		return serve(v)
	})
}

// submit runs the submitted form. Unless the form has responded, it shows the page again with the visitor's input.
// managed is true if markManaged has removed a form.
func (p *page) submit(v *visit, at place, managed bool) error {
	all := formsIn(p.Body)
	i := slices.IndexFunc(all, func(f *inputForm) bool { return f.ID == v.form(formIDField) })
	if i < 0 { // the page no longer offers the form to this visitor
		key := "act.changed"
		if managed {
			key = "frame.managed.unchanged"
		}
		failure := v.problem(newConsoleError(http.StatusConflict, key))
		p.Body = slices.Insert(p.Body, 0, element(failure))
		return p.render(v, at, failure)
	}
	f := all[i]
	responded, err := f.run(v)
	if responded {
		return nil
	}
	f.Problem = v.problem(err)
	if err != nil && (f.Problem.Status == http.StatusUnauthorized || f.Problem.Status == http.StatusInternalServerError) {
		return err
	}
	if err != nil {
		f.Problem.FieldLabels = f.labelsOf(v, words.ErrorFields(err))
	}
	f.keepInput(v)
	return p.render(v, at, f.Problem)
}

func (p *page) render(v *visit, at place, failure *problem) error {
	if at.IsTab() {
		p.Title = cmp.Or(p.Title, v.text(at.Tab.Key))
	}
	return v.renderAs(statusOfForm(failure), "page", struct {
		*page
		At     place
		Narrow bool
	}{p, at, !at.IsTab() && p.endsWithForm()})
}

func (p *page) endsWithForm() bool {
	if len(p.Body) == 0 {
		return false
	}
	_, ok := p.Body[len(p.Body)-1].(*inputForm)
	return ok
}

// done redirects to a page, which reports that a form succeeded.
func (v *visit) done(to, key string, args ...string) error {
	return v.redirectWith(to, notice{Tone: good, Key: key, Args: args})
}

// doneWith is like done, and also shows the server's warnings. Empty warnings are ignored.
func (v *visit) doneWith(to string, warnings []string, key string, args ...string) error {
	n := notice{Tone: good, Key: key, Args: args, Warning: strings.TrimSpace(strings.Join(warnings, "\n"))}
	if n.Warning != "" {
		n.Tone = warn
	}
	return v.redirectWith(to, n)
}

// gone redirects to a list, which reports that the named entry does not exist. It returns what a pageBuilder returns.
func (v *visit) gone(to, name string) (*page, error) {
	return nil, v.redirectWith(to, notice{Tone: info, Key: "frame.gone", Args: []string{name}})
}
