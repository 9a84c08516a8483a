package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// protectTries bounds how often a change of the protections is made anew, when somebody else changed the rules in between.
	protectTries = 5
	// madeNameBound keeps the name that is made for a protection within what the rules accept, in characters.
	madeNameBound = 200
)

// touches says whether one of the patterns is around or within the scope.
func (s scope) touches(patterns []string) bool {
	return policy.Covers(patterns, s.Pattern()) || slices.ContainsFunc(patterns, func(p string) bool { return policy.Covers([]string{s.Pattern()}, p) })
}

func (c *Console) showProtections(v *visit) error {
	in, tag := scope(v.query("repository")), v.query("tag")
	return c.renderProtections(v, url.Values{
		"repository": {in.Text()}, "repositories": {in.Text()}, "tags": {tag}, "move": {"on"}, "delete": {"on"},
	}, nil)
}

func (c *Console) renderProtections(v *visit, form url.Values, why error) error {
	now, err := ask(v, c.calls.Access.GetPolicy, &adminv1.GetPolicyRequest{})
	if err != nil {
		return err
	}
	in := scope(form.Get("repository"))
	p := struct {
		Scope   scope
		Rows    []*metav1.Protection
		Fields  formFields
		Problem *problem
		Verbs   verbs
	}{
		in, slices.DeleteFunc(now.GetPolicy().GetProtections(), func(p *metav1.Protection) bool { return !in.touches(p.GetRepositories()) }),
		filled(form,
			formField{Name: "repositories", Key: "repositories", Required: true}, formField{Name: "tags", Key: "tags", Required: true},
			formField{Name: "except_tags", Key: "except"},
			formField{Name: "move", Key: "move", Kind: "check"}, formField{Name: "delete", Key: "delete", Kind: "check"},
			formField{Name: "name", Key: "protection"}),
		v.problem(why), c.verbsOn(v, in.Text()),
	}
	return v.renderAs(statusOfForm(p.Problem), "act-protect", p)
}

// editProtection puts what edit answers in the place of the protection of a name; either may be nil. All others stay as they are
// at the revision that the change names, so nobody's change is lost. It answers nil if there is nothing to do.
func (c *Console) editProtection(v *visit, name string, dryRun bool, edit func(*metav1.Protection) (*metav1.Protection, error)) (*adminv1.PolicyChange, error) {
	for try := 1; ; try++ {
		now, err := ask(v, c.calls.Access.GetPolicy, &adminv1.GetPolicyRequest{})
		if err != nil {
			return nil, err
		}
		apply := func(all []*metav1.Protection, dryRun bool) (*adminv1.PolicyChange, error) {
			res, err := ask(v, c.calls.Access.ApplyPolicy, &adminv1.ApplyPolicyRequest{
				Policy: &metav1.Policy{Protections: all}, Sections: []string{policy.SectionProtect}, Revision: new(now.GetPolicy().GetRevision()), DryRun: dryRun,
			})
			return res.GetChange(), err
		}
		var was *metav1.Protection
		all := slices.Clone(now.GetPolicy().GetProtections())
		if i := slices.IndexFunc(all, func(p *metav1.Protection) bool { return p.GetName() == name }); i >= 0 {
			was = all[i]
			all = slices.Delete(all, i, i+1)
		}
		next, err := edit(was)
		if err != nil || proto.Equal(was, next) {
			return nil, err
		}
		if next != nil {
			all = append(all, next)
		}
		var change *adminv1.PolicyChange
		unchanged, err := apply(now.GetPolicy().GetProtections(), true)
		if err == nil {
			change, err = apply(all, dryRun)
		}
		if err == nil { // what the rules are warned of anyway says nothing about this change
			change.Warnings = slices.DeleteFunc(change.Warnings, func(w string) bool { return slices.Contains(unchanged.GetWarnings(), w) })
		}
		if !answered(err, connect.CodeAborted) || try == protectTries {
			return change, err
		}
	}
}

func protectionIn(v *visit) *metav1.Protection {
	p := &metav1.Protection{Repositories: listIn(v.form("repositories")), Tags: listIn(v.form("tags")), ExceptTags: listIn(v.form("except_tags"))}
	p.Name = cmp.Or(v.form("name"), shorten(strings.Join(p.GetRepositories(), ",")+":"+strings.Join(p.GetTags(), ","), madeNameBound))
	if v.form("move") != "" {
		p.Move = []string{policy.Nobody}
	}
	if v.form("delete") != "" {
		p.Delete = []string{policy.Nobody}
	}
	return p
}

func (c *Console) protect(v *visit) error {
	if err := c.spellProjects(v, v.r.PostForm, "repositories"); err != nil {
		return c.renderProtections(v, v.r.PostForm, err)
	}
	next, taken := protectionIn(v), badRequest("act.protect.taken")
	var isTaken bool
	change, err := c.editProtection(v, next.GetName(), false, func(was *metav1.Protection) (*metav1.Protection, error) {
		if isTaken = was != nil && !proto.Equal(was, next); isTaken {
			return nil, taken
		}
		return next, nil
	})
	told := notice{Tone: good, Key: "act.protect.done", Args: []string{next.GetName()}}
	switch warnings := change.GetWarnings(); {
	case isTaken || refused(err):
		return c.renderProtections(v, v.r.PostForm, err)
	case err != nil:
		return err
	case change == nil:
		told.Tone, told.Key = info, "act.protect.already"
	case len(warnings) > 0:
		told.Tone, told.Key, told.Args = warn, "act.protect.warned", append(told.Args, warnings[0])
	}
	return v.done(link("/ui/protect", "repository", v.form("repository")), told)
}

type liftingPage struct {
	Scope      scope
	Protection *metav1.Protection
	Change     *adminv1.PolicyChange
}

// Seen is the fingerprint of the protection.
func (p *liftingPage) Seen() string {
	was := p.Protection
	return fingerprint(was.GetRepositories(), was.GetTags(), was.GetExceptTags(), was.GetMove(), was.GetDelete())
}

// Back is the list that the visitor came from.
func (p *liftingPage) Back() string { return link("/ui/protect", "repository", p.Scope.Text()) }

// lifting previews the end of a protection, or with the fingerprint seen ends it if it is still that. The name is in the URL,
// also of the form: it may have characters that a page writes by their number, or that tidy takes for space.
func (c *Console) lifting(v *visit, seen string) (err error) {
	p, name := &liftingPage{Scope: scope(v.query("repository"))}, v.r.URL.Query().Get("name")
	p.Change, err = c.editProtection(v, name, seen == "", func(was *metav1.Protection) (*metav1.Protection, error) {
		if p.Protection = was; seen != "" && seen != p.Seen() {
			return was, nil
		}
		return nil, nil
	})
	switch {
	case err != nil:
		return err
	case p.Protection == nil:
		return v.done(p.Back(), notice{Tone: info, Key: "act.lift.already", Args: []string{name}})
	case p.Change == nil:
		return v.done(link("/ui/protect/lift", "repository", p.Scope.Text(), "name", name), notice{Tone: warn, Key: "act.changed"})
	case len(p.Change.GetChanges()) == 0: // what the visitor does not administer stays, named or not
		return v.renderAs(http.StatusForbidden, "act-lift", p)
	case seen == "":
		return v.render("act-lift", p)
	}
	return v.done(p.Back(), notice{Tone: good, Key: "act.lift.done", Args: []string{name}})
}

func (c *Console) showLifting(v *visit) error { return c.lifting(v, "") }

func (c *Console) lift(v *visit) error { return c.lifting(v, v.form("seen")) }
