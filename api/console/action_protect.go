package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// protectTries limits the attempts to change a protection when the access rules are modified concurrently.
	protectTries = 5
	// maxGeneratedName keeps a generated protection name within the API's limit, in characters.
	maxGeneratedName = 200
)

// touches reports whether any of the patterns contains the scope or is contained in it.
func (s scope) touches(patterns []string) bool {
	return policy.Covers(patterns, s.Pattern()) ||
		slices.ContainsFunc(patterns, func(p string) bool { return policy.Covers([]string{s.Pattern()}, p) })
}

func (c *Console) showProtections(v *visit) error {
	pageScope, tag := scope(v.query("repository")), v.query("tag")
	return c.renderProtections(v, url.Values{
		"repository":   {pageScope.Text()},
		"repositories": {pageScope.Text()},
		"tags":         {tag},
		"move":         {"on"},
		"delete":       {"on"},
		"project":      {v.query("project")},
	}, nil)
}

func (c *Console) renderProtections(v *visit, form url.Values, cause error) error {
	current, err := invoke(v, c.api.Access.GetPolicy, &adminv1.GetPolicyRequest{})
	if err != nil {
		return err
	}
	pageScope := scope(form.Get("repository"))
	var rows []protectionRow
	if project := policy.OnlyProject([]string{pageScope.Pattern()}); project != "" {
		if rows, _, err = c.projectProtections(v, project); err != nil && !isRejection(err) {
			return err
		}
	}
	for _, p := range current.GetPolicy().GetProtections() {
		rows = append(rows, protectionRow{Protection: p})
	}
	p := struct {
		Scope       scope
		Rows        []protectionRow
		Fields      formFields
		Problem     *problem
		Permissions verbs
		Project     string
	}{
		pageScope, v.withSources(slices.DeleteFunc(rows, func(p protectionRow) bool { return !pageScope.touches(p.GetRepositories()) })),
		filled(form,
			formField{Name: "repositories", Key: "repositories", Required: true}, formField{Name: "tags", Key: "tags", Required: true},
			formField{Name: "except_tags", Key: "except"},
			formField{Name: "move", Key: "move", Kind: "check"}, formField{Name: "delete", Key: "delete", Kind: "check"},
			formField{Name: "name", Key: "protection"}),
		v.problem(cause), c.verbsOn(v, pageScope.Text()), form.Get("project"),
	}
	return v.renderAs(statusOfForm(p.Problem), "action_protect", p)
}

// protectionEdit returns the replacement of a protection. Nil means no protection, in both the argument and the result.
type protectionEdit func(*metav1.Protection) (*metav1.Protection, error)

// editProtection replaces the named protection of a project, or of the access policy if project is empty. The update of the
// policy is conditional on the revision that was read, so concurrent changes are not lost. It returns nil if nothing would change.
func (c *Console) editProtection(v *visit, project, name string, dryRun bool, edit protectionEdit) (*adminv1.PolicyChange, error) {
	if project != "" {
		return c.editProjectProtection(v, project, name, dryRun, edit)
	}
	for try := 1; ; try++ {
		current, err := invoke(v, c.api.Access.GetPolicy, &adminv1.GetPolicyRequest{})
		if err != nil {
			return nil, err
		}
		apply := func(all []*metav1.Protection, dryRun bool) (*adminv1.PolicyChange, error) {
			res, err := invoke(v, c.api.Access.ApplyPolicy, &adminv1.ApplyPolicyRequest{
				Policy:   &metav1.Policy{Protections: all},
				Sections: []string{policy.SectionProtect},
				Revision: new(current.GetPolicy().GetRevision()),
				DryRun:   dryRun,
			})
			return res.GetChange(), err
		}
		var previous *metav1.Protection
		all := slices.Clone(current.GetPolicy().GetProtections())
		if i := slices.IndexFunc(all, func(p *metav1.Protection) bool { return p.GetName() == name }); i >= 0 {
			previous = all[i]
			all = slices.Delete(all, i, i+1)
		}
		next, err := edit(previous)
		if err != nil || proto.Equal(previous, next) {
			return nil, err
		}
		if next != nil {
			all = append(all, next)
		}
		var change *adminv1.PolicyChange
		unchanged, err := apply(current.GetPolicy().GetProtections(), true)
		if err == nil {
			change, err = apply(all, dryRun)
		}
		if err == nil { // drop warnings that exist without this change
			change.Warnings = slices.DeleteFunc(change.Warnings, func(w string) bool { return slices.Contains(unchanged.GetWarnings(), w) })
		}
		if !hasCode(err, connect.CodeAborted) || try == protectTries {
			return change, err
		}
	}
}

func parseProtection(v *visit) *metav1.Protection {
	p := &metav1.Protection{
		Repositories: splitList(v.form("repositories")),
		Tags:         splitList(v.form("tags")),
		ExceptTags:   splitList(v.form("except_tags")),
	}
	if v.form("move") != "" {
		p.Move = []string{policy.Nobody}
	}
	if v.form("delete") != "" {
		p.Delete = []string{policy.Nobody}
	}
	return p
}

func (c *Console) protect(v *visit) error {
	if err := c.expandProjects(v, v.r.PostForm, "repositories"); err != nil {
		return c.renderProtections(v, v.r.PostForm, err)
	}
	next, taken := parseProtection(v), badRequest("act.protect.taken")
	project := c.selfServiceProject(v, next.GetRepositories())
	next.Name = cmp.Or(v.form("name"), generatedName(project, next))
	var isTaken bool
	change, err := c.editProtection(v, project, next.GetName(), false, func(previous *metav1.Protection) (*metav1.Protection, error) {
		isTaken = previous != nil && !proto.Equal(previous, next)
		if isTaken {
			return nil, taken
		}
		return next, nil
	})
	flash := notice{Tone: good, Key: "act.protect.done", Args: []string{next.GetName()}}
	switch warnings := change.GetWarnings(); {
	case isTaken || isRejection(err):
		return c.renderProtections(v, v.r.PostForm, err)
	case err != nil:
		return err
	case change == nil:
		flash.Tone, flash.Key = info, "act.protect.already"
	case len(warnings) > 0:
		flash.Tone, flash.Key, flash.Args = warn, "act.protect.warned", append(flash.Args, warnings[0])
	}
	return v.redirectWith(link("/ui/protect", "repository", v.form("repository"), "project", v.form("project")), flash)
}

type removeProtectionPage struct {
	Scope      scope
	Protection protectionRow
	Change     *adminv1.PolicyChange
}

// Fingerprint returns the fingerprint of the protection.
func (p *removeProtectionPage) Fingerprint() string {
	protection := p.Protection
	return fingerprint(protection.GetRepositories(), protection.GetTags(), protection.GetExceptTags(),
		protection.GetMove(), protection.GetDelete())
}

// BackURL returns the URL of the list that the visitor came from.
func (p *removeProtectionPage) BackURL() string {
	return link("/ui/protect", "repository", p.Scope.Text(), "project", p.Protection.Project)
}

// removeProtection previews the removal of a protection if seen is empty, and otherwise removes it if its fingerprint is
// still seen. The name is always read from the URL, because it may contain characters that pages escape or that
// cleanInput trims.
func (c *Console) removeProtection(v *visit, seen string) (err error) {
	p, name := &removeProtectionPage{Scope: scope(v.query("repository"))}, v.r.URL.Query().Get("name")
	p.Protection = protectionRow{Protection: &metav1.Protection{Name: entryName(v)}, Project: v.query("project")}
	if err := v.rejectManaged(p.Protection.object()); err != nil {
		return err
	}
	p.Protection.Protection = nil
	remove := func(previous *metav1.Protection) (*metav1.Protection, error) {
		p.Protection.Protection = previous
		if seen != "" && seen != p.Fingerprint() {
			return previous, nil
		}
		return nil, nil
	}
	p.Change, err = c.editProtection(v, p.Protection.Project, name, seen == "", remove)
	switch {
	case err != nil:
		return err
	case p.Protection.Protection == nil:
		return v.redirectWith(p.BackURL(), notice{Tone: info, Key: "act.lift.already", Args: []string{name}})
	case p.Change == nil:
		return v.redirectWith(p.Protection.RemoveURL(p.Scope), notice{Tone: warn, Key: "act.changed"})
	case len(p.Change.GetChanges()) == 0: // the API ignores protections that the visitor does not administer
		return v.renderAs(http.StatusForbidden, "action_protect_remove", p)
	case seen == "":
		return v.render("action_protect_remove", p)
	}
	return v.redirectWith(p.BackURL(), notice{Tone: good, Key: "act.lift.done", Args: []string{name}})
}

func (c *Console) showProtectionRemoval(v *visit) error { return c.removeProtection(v, "") }

func (c *Console) doProtectionRemoval(v *visit) error { return c.removeProtection(v, v.form("seen")) }
