package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// revisionRows is the number of recent changes that the page of access rules lists.
	revisionRows = 10
	// reviewedField holds the fingerprint of the warnings that the visitor has seen.
	reviewedField = "reviewed"
)

func (c *Console) accessPolicy(v *visit) (*metav1.Policy, error) {
	res, err := invoke(v, c.api.Access.GetPolicy, &adminv1.GetPolicyRequest{})
	return res.GetPolicy(), err
}

func (c *Console) accessRules(v *visit, at place) (*page, error) {
	current, err := c.accessPolicy(v)
	if err != nil {
		return nil, err
	}
	rules := &table{Key: "tab.access", Empty: "admin.rules.none", Columns: []column{
		{Key: "act.name"},
		{Key: "admin.rule.who", Text: true},
		{Key: "admin.rule.role"},
		{Key: "admin.rule.repositories", Text: true},
		{Key: "admin.rule.tags", Wide: true},
	}}
	var shown []*metav1.Rule
	shown, rules.Pager = pageOf(v, current.GetRules())
	for _, r := range shown {
		rules.addObject(objectRef{accessRuleKind, r.GetName()}, r.GetName(),
			[]element{plain(r.GetName()), code(r.GetWho()...), english(r.GetRole()), code(r.GetRepositories()...), code(r.GetTags()...)},
			action{
				Key:    "frame.button.edit",
				Href:   at.link("rule", "name", r.GetName()),
				Hidden: at.readOnly() || r.GetName() == policy.InitialName,
			},
			action{Key: "frame.button.remove", Href: at.link("remove", "name", r.GetName()), Hidden: at.readOnly()})
	}
	history := &table{
		Key:     "admin.revisions",
		Columns: []column{{Key: "admin.time"}, {Key: "admin.revision.by", Wide: true}, {Key: "admin.changes", Text: true}},
	}
	revisions, err := invoke(v, c.api.Access.ListRevisions, &adminv1.ListRevisionsRequest{PageSize: revisionRows})
	for _, r := range revisions.GetRevisions() {
		history.add("", []element{ago(r.GetApplied()), plain(r.GetAppliedBy()), entryChanges(r.GetChanges())})
	}
	return &page{
		Help: tr("admin.rules.intro"),
		Actions: []action{
			{Key: "admin.check", ID: "check-access", Icon: "search", Href: at.link("check")},
			{Key: "look.to.protect_tags", Icon: "lock", Href: "/ui/protect"},
			{Key: "admin.rule.new", ID: "new-rule", Icon: "plus", Primary: true, Href: at.link("rule"), Hidden: at.readOnly()},
		},
		Body: []element{
			when(named(current.GetRules(), policy.InitialName) != nil, note(warn, tr("admin.rules.initial"))), rules, v.problem(err),
			when(len(history.Rows) > 0, section{Title: tr("admin.revisions"), Body: []element{history}}),
		},
	}, nil
}

// entryChanges lists the first changes of a revision.
func entryChanges(changes []*adminv1.EntryChange) element {
	const limit = 20
	lines := each(changes[:min(len(changes), limit)], func(c *adminv1.EntryChange) element {
		fields := each(c.GetFields(), func(f *adminv1.FieldChange) element {
			removed, added := code(f.GetRemoved()...), code(f.GetAdded()...)
			if c.GetKind() == "changed" {
				removed, added = when(removed != nil, group{plain("−"), removed}), when(added != nil, group{plain("+"), added})
			}
			return muted(group{english("· " + f.GetField() + ":"), removed, added})
		})
		return append(group{tr("admin.change."+c.GetKind(), tr("admin.section."+c.GetSection()), code(c.GetName()))}, fields...)
	})
	return stacked(append(lines, when(len(changes) > limit, tr("admin.more", number(len(changes)-limit)))))
}

// policyEdit replaces one section of the access policy.
type policyEdit struct {
	// current is the policy that the page has read, and next holds the new content of the section.
	current, next *metav1.Policy
	section       string
	endInitial    bool
}

func (c *Console) applyEdit(v *visit, e policyEdit, dryRun bool) (*adminv1.PolicyChange, error) {
	res, err := invoke(v, c.api.Access.ApplyPolicy, &adminv1.ApplyPolicyRequest{
		Policy: e.next, Sections: []string{e.section}, EndInitial: e.endInitial, Revision: new(e.current.GetRevision()), DryRun: dryRun,
	})
	return res.GetChange(), err
}

// previewEdit describes an edit. The second result is a fingerprint of its warnings, or "" if it causes none.
func (c *Console) previewEdit(v *visit, e policyEdit) (_ element, warned string, _ error) {
	change, err := c.applyEdit(v, e, true)
	if err != nil {
		return nil, "", err
	}
	unchanged, err := c.applyEdit(v, policyEdit{current: e.current, next: e.current, section: e.section}, true)
	caused := slices.DeleteFunc(change.GetWarnings(), func(w string) bool { return slices.Contains(unchanged.GetWarnings(), w) })
	if len(caused) > 0 {
		warned = fingerprint(caused)
	}
	return section{Title: tr("admin.changes"), Body: []element{
		entryChanges(change.GetChanges()), when(len(change.GetChanges()) == 0, paragraph(tr("admin.changes.none"))), warnings(caused),
		group(each(change.GetLosses(), func(l *adminv1.RightsLoss) element {
			return note(warn, group{
				tr("admin.loss", code(l.GetUsers()...), code(l.GetVerbs()...)),
				when(l.GetKeeps() != "", tr("admin.loss.keeps", english(l.GetKeeps()))),
			})
		})),
	}}, warned, err
}

// withPreview makes a form preview and apply an edit. An edit that causes warnings, such as the loss of the last admin, is
// applied only after the visitor has seen them.
func (c *Console) withPreview(v *visit, f *inputForm, edit func() (policyEdit, error)) *inputForm {
	var e policyEdit
	f.Key = "frame.button.save"
	f.Do = func() error {
		if _, err := c.applyEdit(v, e, false); err != nil {
			return err
		}
		return v.done(f.Cancel, "admin.saved", cmp.Or(v.query("name"), v.form("name")))
	}
	return f.withReview(v, func() (_ element, warned string, err error) {
		if e, err = edit(); err != nil {
			return nil, "", err
		}
		return c.previewEdit(v, e)
	})
}

// editRemoval returns a page that previews the removal of an entry, and applies it.
func (c *Console) editRemoval(v *visit, at place, entry objectRef, e policyEdit, seen string) (*page, error) {
	name := entry.name
	shown, warned, err := c.previewEdit(v, e)
	if isRejection(err) {
		return &page{Title: v.text("admin.remove", name), Object: entry, Body: []element{v.problem(err)}}, nil
	}
	return confirmation(v.text("admin.remove", name), &inputForm{
		ID: "remove", Key: "frame.button.remove", Cancel: at.URL, Seen: fingerprint(seen, warned),
		Do: func() error {
			if _, err := c.applyEdit(v, e, false); err != nil {
				return err
			}
			return v.done(at.URL, "admin.removed", name)
		},
	}, shown).about(entry.kind, name), err
}

// withoutEntry returns a copy of a list without the named entry.
func withoutEntry[T interface{ GetName() string }](list []T, name string) []T {
	return slices.DeleteFunc(slices.Clone(list), func(e T) bool { return e.GetName() == name })
}

// nameField returns the field for the name of a new entry, or no field if the entry exists.
func nameField(existing string) formFields {
	if existing != "" {
		return nil
	}
	return formFields{{Name: "name", Key: "act.name", Required: true}}
}

// entryName returns the name in the URL. It is not trimmed, because names from files may contain any character.
func entryName(v *visit) string { return strings.ToValidUTF8(v.r.URL.Query().Get("name"), "\uFFFD") }

func ruleFingerprint(r *metav1.Rule) string {
	return fingerprint(r.GetWho(), r.GetRole(), r.GetRepositories(), r.GetTags())
}

func (c *Console) accessRuleForm(v *visit, at place) (*page, error) {
	current, err := c.accessPolicy(v)
	if err != nil {
		return nil, err
	}
	name, title := entryName(v), v.text("admin.rule.new")
	old := named(current.GetRules(), name)
	if name != "" {
		title = v.text("admin.edit", name)
		if old == nil {
			return v.gone(at.URL, name)
		}
	}
	role := roleField("admin.rule.role")
	role.Value = cmp.Or(old.GetRole(), "viewer")
	f := &inputForm{ID: "save-rule", Cancel: at.URL, Seen: ruleFingerprint(old), Fields: append(nameField(name),
		formField{Name: "who", Key: "admin.rule.who", Value: strings.Join(old.GetWho(), ", "), Required: true}, role,
		formField{Name: "repositories", Key: "admin.rule.repositories", Value: strings.Join(old.GetRepositories(), ", "), Required: true},
		formField{Name: "tags", Key: "admin.rule.tags", Value: strings.Join(old.GetTags(), ", ")},
	)}
	return &page{Title: title, Object: objectRef{accessRuleKind, name}, Body: []element{c.withPreview(v, f, func() (policyEdit, error) {
		rule := &metav1.Rule{
			Name:         cmp.Or(name, v.form("name")),
			Who:          v.formSubjects("who", old.GetWho()),
			Role:         v.form("role"),
			Repositories: v.formList("repositories"),
			Tags:         v.formList("tags"),
		}
		if old == nil && named(current.GetRules(), rule.GetName()) != nil {
			return policyEdit{}, badRequest("admin.taken", rule.GetName())
		}
		next := &metav1.Policy{Rules: append(withoutEntry(current.GetRules(), name), rule)}
		return policyEdit{current: current, next: next, section: policy.SectionRules}, nil
	})}}, nil
}

// formSubjects returns the subjects in a field. Only commas and line breaks separate them, because the name of an LDAP
// group may contain spaces. A name that contains a comma is recognized if it is among the previous subjects.
func (v *visit) formSubjects(field string, previous []string) (all []string) {
	const separators = ",，\r\n"
	for text := v.form(field); ; {
		text = strings.TrimLeft(text, separators+" \t")
		if text == "" {
			return all
		}
		end := strings.IndexAny(text+",", separators)
		for _, known := range previous {
			if rest, ok := strings.CutPrefix(text+",", known); ok && strings.IndexAny(rest, separators) == 0 {
				end = max(end, len(known))
			}
		}
		all, text = append(all, strings.TrimSpace(text[:end])), text[end:]
	}
}

func (c *Console) accessRuleRemoval(v *visit, at place) (*page, error) {
	current, err := c.accessPolicy(v)
	if err != nil {
		return nil, err
	}
	name := entryName(v)
	old := named(current.GetRules(), name)
	if old == nil {
		return v.gone(at.URL, name)
	}
	next := &metav1.Policy{Rules: withoutEntry(current.GetRules(), name)}
	edit := policyEdit{current, next, policy.SectionRules, name == policy.InitialName}
	return c.editRemoval(v, at, objectRef{accessRuleKind, name}, edit, ruleFingerprint(old))
}

func (c *Console) accessCheck(v *visit, _ place) (*page, error) {
	p := &page{Title: v.text("admin.check"), Help: tr("admin.check.intro"), Body: []element{v.filters("check", "admin.check",
		formField{Name: "subject", Key: "admin.check.subject", Required: true},
		formField{
			Name:    "verb",
			Key:     "admin.check.verb",
			Kind:    selectField,
			Choices: []string{"pull", "push", "move", "delete", "list", "review", "administer"},
		},
		formField{Name: "repository", Key: "look.repository", Required: true},
		formField{Name: "tag", Key: "act.tag"},
	)}}
	if v.query("subject") == "" {
		return p, nil
	}
	res, err := invoke(v, c.api.Access.CheckAccess, &adminv1.CheckAccessRequest{
		Subject: v.query("subject"), Verb: v.query("verb"), Repository: v.query("repository"), Tag: v.query("tag"),
	})
	if isRejection(err) {
		p.Body = append(p.Body, v.problem(err))
		return p, nil
	}
	outcome := badge(bad, tr("admin.check.denied"))
	if res.GetAllowed() {
		outcome = badge(good, tr("admin.check.allowed"))
	}
	groups := each(res.GetGroups(), func(g *adminv1.GroupOrigin) element { return group{code(g.GetGroup()), muted(plain(g.GetSource()))} })
	p.Body = append(p.Body, section{Title: tr("admin.check.result"), Body: []element{
		facts{
			{"audit.outcome", outcome},
			{"admin.check.reason", english(res.GetReason())},
			{"audit.rule", code(res.GetRule())},
			{"admin.groups", stacked(groups)},
		},
		when(res.GetAllowed(), note(info, tr("admin.check.limits"))),
		warnings(res.GetWarnings()),
	}})
	return p, err
}
