package policy

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Rights are what one caller may do. Rules.For makes them. Immutable.
type Rights struct {
	rules   *Rules
	subject string
	// who are the words of a rule that mean this caller.
	who   []string
	limit *metav1.Limit
	// grants stand in the place of rules where foreign is set.
	foreign bool
	grants  []Access
}

// DeniedError says that the caller may not, and why.
type DeniedError struct {
	// Rule is the rule or protection that decided; empty where none grants anything.
	Rule string
	// Tag is the one that stood in the way, if any; Protected says that Rule is a protection.
	Tag       string
	Protected bool
	Message   string
}

func (e *DeniedError) Error() string { return e.Message }

// For answers the rights of an identity, within the limit of its secret; nil is no limit.
func (r *Rules) For(id Identity, limit *metav1.Limit) Rights {
	if strings.HasPrefix(id.Subject, KindForeign) {
		return Rights{rules: r, subject: id.Subject, foreign: true, grants: id.Grants}
	}
	who := append(make([]string, 0, 4+len(r.groups[id.Subject])), Anonymous)
	if id.Subject != Anonymous {
		who = append(append(who, Everybody, id.Subject), r.groups[id.Subject]...)
	}
	if id.Source != "" {
		who = append(who, KindLogin+id.Source)
	} else if strings.HasPrefix(id.Subject, KindUser) {
		who = append(who, Htpasswd)
	}
	for _, group := range id.Groups {
		if r.Names(KindGroup + group) { // people of a large company have hundreds
			who = append(who, KindGroup+group)
		}
	}
	return Rights{rules: r, subject: id.Subject, who: who, limit: limit}
}

// Subject is whose rights these are; see Identity.Subject.
func (r Rights) Subject() string { return r.subject }

// Rules yields the caller's rules that match a repository, or all of the caller's for an empty one. A rule may come twice.
func (r Rights) Rules(repository string) iter.Seq[*metav1.Rule] {
	return func(yield func(*metav1.Rule) bool) {
		own, near := 0, [...][]scopedRule{r.rules.scoped[project(repository)], r.rules.scoped[Everything]}
		for _, who := range r.who {
			own += len(r.rules.rules[who])
		}
		if repository == "" || own <= len(near[0])+len(near[1]) { // the shorter of two lists that both hold them
			for _, who := range r.who {
				for _, rule := range r.rules.rules[who] {
					if (repository == "" || Covers(rule.GetRepositories(), repository)) && !yield(rule) {
						return
					}
				}
			}
			return
		}
		for _, rules := range near {
			for _, rule := range rules {
				mine := slices.ContainsFunc(r.who, func(who string) bool { return rule.who[who] })
				if mine && Covers(rule.GetRepositories(), repository) && !yield(rule.Rule) {
					return
				}
			}
		}
	}
}

// AllTags stands for a tag where the question is about every one.
const AllTags = "*"

// Grant answers whether a rule allows the access, and its name; that is empty for a caller whom no rule limits. tag is the
// one that is pushed or deleted, empty where none is. Protections are not asked.
func (r Rights) Grant(a Access, tag string) (rule string, ok bool) {
	if r.subject == "" {
		return "", true
	}
	if r.foreign {
		return "", slices.ContainsFunc(r.grants, func(g Access) bool {
			return g.Verb == a.Verb && (a.Repository == "" || covers(g.Repository, a.Repository))
		})
	}
	if !r.withinLimit(a) {
		return r.rules.For(Identity{Subject: Anonymous}, nil).Grant(a, tag)
	}
	anyTag := tag == "" || a.Verb != Push && a.Verb != Delete
	for rule := range r.Rules(a.Repository) {
		if RoleHas(rule.GetRole(), a.Verb) && (anyTag || len(rule.GetTags()) == 0 || MatchesTag(rule.GetTags(), tag)) {
			return rule.GetName(), true
		}
	}
	return "", false
}

func (r Rights) withinLimit(a Access) bool {
	return r.limit == nil || RoleHas(r.limit.GetRole(), a.Verb) && (a.Repository == "" || Covers(r.limit.GetRepositories(), a.Repository))
}

// Allows says whether rules allow a verb on each of the names or patterns.
func (r Rights) Allows(verb Verb, repositories ...string) bool {
	for _, repository := range repositories {
		if _, ok := r.Grant(Access{repository, verb}, ""); !ok {
			return false
		}
	}
	return true
}

// Judge is Grant with a reason: nil, or a *DeniedError that names the rule which came nearest. It tells of no rule but the
// caller's own.
func (r Rights) Judge(a Access, tag string) error {
	if _, ok := r.Grant(a, tag); ok {
		return nil
	}
	denied, why := &DeniedError{Tag: tag}, "no rule allows it"
	for rule := range r.Rules(a.Repository) {
		denied.Rule, why = rule.GetName(), fmt.Sprintf("rule %s gives only the role %s", rule.GetName(), rule.GetRole())
		if RoleHas(rule.GetRole(), a.Verb) {
			why = fmt.Sprintf("rule %s allows only the tags %s", rule.GetName(), some(rule.GetTags()))
			break
		}
	}
	if !r.withinLimit(a) {
		denied.Rule, why = "", fmt.Sprintf("this token is limited to the role %s on %s", r.limit.GetRole(), some(r.limit.GetRepositories()))
	}
	if r.foreign {
		why = "the token does not grant it within auth.token.repositories"
	}
	who := r.subject
	if who == Passerby {
		who, why = "a visitor", "in a registry without authentication, this requires the admin socket of a node"
	}
	what := cmp.Or(a.Repository, "any repository")
	if tag != "" {
		what += ":" + tag
	}
	denied.Message = fmt.Sprintf("%s may not %s %s: %s", who, a.Verb, what, why)
	if roles := map[Verb]string{Review: "auditor or admin", Administer: "admin"}[a.Verb]; roles != "" && what == Everything {
		denied.Message += ". This needs the registry-wide " + roles + " role"
	}
	return denied
}

// Patterns are those on which rules give the caller a verb, sorted. The limit of a secret may allow less: ask Allows.
func (r Rights) Patterns(verb Verb) (patterns []string) {
	if r.subject == "" {
		return []string{Everything}
	}
	for rule := range r.Rules("") {
		if RoleHas(rule.GetRole(), verb) {
			patterns = append(patterns, rule.GetRepositories()...)
		}
	}
	for _, g := range r.grants {
		if g.Verb == verb {
			patterns = append(patterns, g.Repository)
		}
	}
	return sortedSet(patterns)
}

// Listed are patterns that match all repositories which the caller may list, and may match others.
func (r Rights) Listed() []string { return r.Reach(List) }

// Reach is Listed for any verb.
func (r Rights) Reach(verb Verb) []string {
	if r.limit == nil || slices.Contains(r.limit.GetRepositories(), Everything) && RoleHas(r.limit.GetRole(), verb) {
		return r.Patterns(verb)
	}
	open := r.rules.For(Identity{Subject: Anonymous}, nil).Patterns(verb)
	if !RoleHas(r.limit.GetRole(), verb) {
		return open
	}
	return append(open, r.limit.GetRepositories()...)
}

// Act is what happens to a tag.
type Act int

// The acts.
const (
	// Create makes a tag, or pushes again what it names. No protection is against it.
	Create Act = iota
	// Sign gives a tag's image a signature, and takes none away. Who may move the tag may; where nobody may, whoever may
	// push it, or no release could be signed.
	Sign
	// Move lets a tag name other content.
	Move
	// Drop deletes a tag, or something that its image needs.
	Drop
)

// Verb is what rules must allow for the act.
func (a Act) Verb() Verb {
	if a == Drop {
		return Delete
	}
	return Push
}

// Unprotected answers nil, or a *DeniedError that names the protection which is against the act. Rules are not asked.
func (r Rights) Unprotected(repository, tag string, act Act) error {
	if act == Create {
		return nil
	}
	for _, p := range r.rules.Protections(repository, tag) {
		may, verb := p.GetMove(), "move"
		if act == Drop {
			may, verb = p.GetDelete(), "delete"
		}
		if len(may) == 0 || act == Sign && may[0] == Nobody || slices.ContainsFunc(may, func(who string) bool { return slices.Contains(r.who, who) }) {
			continue
		}
		who := "only " + some(may)
		if may[0] == Nobody {
			who = Nobody
		}
		return &DeniedError{Rule: p.GetName(), Tag: tag, Protected: true,
			Message: fmt.Sprintf("tag %s:%s is protected by rule %s: %s may %s it", repository, tag, p.GetName(), who, verb)}
	}
	return nil
}

// some joins the first words of a list, for a message.
func some(words []string) string {
	const most = 10
	if len(words) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(words[:most], ", "), len(words)-most)
	}
	return strings.Join(words, ", ")
}
