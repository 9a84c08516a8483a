package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// move asks about a push to a tag as if it named other content already.
const move policy.Verb = "move"

// verbs are what can be asked about.
var verbs = []policy.Verb{policy.List, policy.Pull, policy.Push, move, policy.Delete, policy.Pin, policy.Review, policy.Administer}

// target is a repository, or a tag of it.
type target struct {
	repository, tag string
	// noDelete is Config's.
	noDelete bool
}

func (t target) check() error {
	if strings.Contains(t.String(), "*") {
		return invalid(metav1.Noun_NOUN_POLICY, "got %.80q, expected one repository or tag, not a pattern (`pontoon access show` lists the rules)", t)
	}
	if t.tag == "" {
		return meta.ParseRepository(t.repository)
	}
	return cmp.Or(meta.ParseRepository(t.repository), meta.ParseTag(t.tag))
}

func (t target) String() string { return strings.TrimSuffix(t.repository+":"+t.tag, ":") }

// judge asks what Apply would, and answers the rule or protection that decides, with the refusal if it is one.
func (t target) judge(state meta.Access, rights policy.Rights, verb policy.Verb) (rule string, err error) {
	asked, guard := policy.Access{Repository: t.repository, Verb: verb}, state.Guard(rights, t.repository)
	switch {
	case verb == move:
		asked.Verb = policy.Push
		err = guard.MoveTag(t.tag)
	case verb == policy.Push && t.tag != "":
		err = guard.SetTag(t.tag, "")
	case verb == policy.Delete && t.tag != "":
		err = guard.DropTag(t.tag)
	default:
		err = rights.Judge(asked, "")
	}
	if err == nil && verb == policy.Delete {
		err = mayRemove(t.noDelete, rights)
	}
	var refusal *meta.Error
	var denied *policy.DeniedError
	switch {
	case err == nil:
		forTag, _ := rights.Grant(asked, t.tag)
		forAny, _ := rights.Grant(asked, "") // the tag of a signature goes by other tags
		rule = cmp.Or(forTag, forAny)
	case errors.As(err, &refusal) && refusal.Kind == metav1.Kind_KIND_IMMUTABLE:
		rule = refusal.Names[0]
	case errors.As(err, &denied), errors.As(rights.Judge(asked, t.tag), &denied):
		rule = denied.Rule
	}
	return rule, err
}

// failure answers an error that is no answer to "may they?", such as that of a disk.
func failure(err error) error {
	var denied *policy.DeniedError
	refusals := []metav1.Kind{metav1.Kind_KIND_DENIED, metav1.Kind_KIND_UNAUTHENTICATED, metav1.Kind_KIND_IMMUTABLE}
	if errors.As(err, &denied) || slices.Contains(refusals, meta.KindOf(err)) {
		return nil
	}
	return err
}

// notes are what stands beside somebody's rights: a login that they lack, and limits that the question did not ask about.
func (t target) notes(v sight, people accounts, rights policy.Rights) (out []string) {
	foreign := v.foreignRobot(rights.Subject())
	if why := people.obstacle(rights.Subject()); why != "" && !foreign {
		out = append(out, why)
	}
	if from := people.rules.Robot(rights.Subject()).GetFrom(); len(from) > 0 {
		if foreign {
			from = []string{"listed addresses"}
		}
		out = append(out, "may connect only from "+some(from))
	}
	for _, verb := range []policy.Verb{policy.Push, policy.Delete} {
		if _, all := rights.Grant(policy.Access{Repository: t.repository, Verb: verb}, policy.AllTags); all || t.tag != "" {
			continue
		}
		var tags []string
		for rule := range rights.Rules(t.repository) {
			if policy.RoleHas(rule.GetRole(), verb) {
				tags = append(tags, rule.GetTags()...)
			}
		}
		if len(tags) > 0 {
			out = append(out, fmt.Sprintf("may %s only the tags %s", verb, some(distinct(tags))))
		}
	}
	return out
}

// foreignRobot says whether a subject is a robot whose addresses and secrets are not the caller's to know.
func (v sight) foreignRobot(subject string) bool {
	return strings.HasPrefix(subject, policy.KindRobot) && !v.sees(subject)
}

// supposed is somebody who has logged in, a robot from an address of its list.
func (v sight) supposed(people accounts, who string) policy.Identity {
	account := people.account(who)
	id := policy.Identity{Subject: who, Source: account.GetSource(), Groups: account.GetGroups(), Issued: account.GetCreated().GetIndex()}
	if from := v.rules().Robot(who).GetFrom(); len(from) > 0 {
		first, _, _ := strings.Cut(from[0], "/")
		id.Address, _ = netip.ParseAddr(first) // the policy has checked it
	}
	return id
}

// asked answers whom a check is about. Callers may ask about themselves, within the limit of their token.
func (v sight) asked(people accounts, req *adminv1.CheckAccessRequest) (id policy.Identity, err error) {
	switch who := cmp.Or(req.GetSubject(), v.id.Subject); {
	case who == "":
		return id, invalid(metav1.Noun_NOUN_POLICY, "subject: is required on the admin socket, where no rule applies: use --as user:NAME")
	case who == v.id.Subject:
		id = v.id
	case who == policy.Anonymous, who == policy.Everybody, strings.HasPrefix(who, policy.KindGroup) && checkName("group", who) == nil:
		id, err = v.supposed(people, who), v.may(policy.Review, req.GetRepository())
	default:
		id, err = v.supposed(people, who), cmp.Or(v.may(policy.Review, req.GetRepository()), checkSubject(who))
	}
	if err == nil && req.GetFrom() != "" {
		if v.foreignRobot(id.Subject) {
			return id, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, "from: %s may not review the addresses of %s", v.id.Subject, id.Subject)
		}
		if id.Address, err = netip.ParseAddr(req.GetFrom()); err != nil {
			err = invalid(metav1.Noun_NOUN_POLICY, "from: got %.80q, expected an IP address", req.GetFrom())
		}
	}
	return id, err
}

func (a *access) CheckAccess(ctx context.Context, req *adminv1.CheckAccessRequest) (*adminv1.CheckAccessResponse, error) {
	t, verb := target{req.GetRepository(), req.GetTag(), a.noDelete}, policy.Verb(req.GetVerb())
	if err := t.check(); err != nil {
		return nil, err
	}
	if !slices.Contains(t.verbs(), verb) {
		return nil, invalid(metav1.Noun_NOUN_POLICY, "verb: got %.80q, expected list, pull, push, delete, pin, review or administer, or move with a tag", verb)
	}
	out := &adminv1.CheckAccessResponse{}
	return out, a.survey(ctx, "", func(v sight, people accounts) error {
		id, err := v.asked(people, req)
		if err != nil {
			return err
		}
		out.Warnings = people.warnings()
		rights, err := v.Access().Rights(id)
		if err == nil {
			out.Rule, err = t.judge(v.Access(), rights, verb)
		}
		out.Groups = t.origins(v, people, id.Subject, out.GetRule())
		if err != nil {
			out.Reason = strings.TrimPrefix(err.Error(), "authentication required: ")
			if v.sees(id.Subject) {
				out.Warnings = append(out.Warnings, people.strangers(id.Subject)...)
			}
			return failure(err)
		}
		out.Allowed, out.Reason = true, fmt.Sprintf("%s may %s %s by rule %s", id.Subject, verb, t, out.GetRule())
		if verb == policy.Push && t.tag != "" {
			if _, err := t.judge(v.Access(), rights, move); err != nil {
				out.Reason += ", once: then " + err.Error()
			}
		}
		if verb == policy.Delete && t.noDelete {
			out.Warnings = append(out.Warnings, onlyOperators+", and not with a registry client")
		}
		for _, note := range t.notes(v, people, rights) {
			out.Warnings = append(out.Warnings, id.Subject+" "+note)
		}
		if hint := people.capitals(id.Subject); hint != "" && v.sees(id.Subject) {
			out.Warnings = append(out.Warnings, hint)
		}
		return nil
	})
}

func (a *access) ListVerbs(ctx context.Context, req *adminv1.ListVerbsRequest) (*adminv1.ListVerbsResponse, error) {
	if req.GetRepositories() != "" {
		if _, err := selectionOf(req.GetRepositories()); err != nil {
			return nil, err
		}
	}
	out := &adminv1.ListVerbsResponse{}
	return out, look(ctx, a.ledger, "", func(v sight) error {
		out.Verbs = history{noDelete: a.noDelete}.verbs(v, req.GetRepositories())
		return nil
	})
}

func (t target) verbs() []policy.Verb {
	return filter(verbs, func(v policy.Verb) bool { return v != move || t.tag != "" })
}

func (a *access) ListGrants(ctx context.Context, req *adminv1.ListGrantsRequest) (*adminv1.ListGrantsResponse, error) {
	t := target{req.GetRepository(), req.GetTag(), a.noDelete}
	if err := t.check(); err != nil {
		return nil, err
	}
	out := &adminv1.ListGrantsResponse{}
	return out, a.survey(ctx, t.repository, func(v sight, people accounts) error {
		out.Protections, out.Warnings = mapped(ownerless(v.rules().Protections(t.repository, t.tag)), v.window().showProtection), people.warnings()
		if _, err := v.Repository(t.repository); meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			out.Warnings = append(out.Warnings, "repository "+t.repository+" does not exist: these permissions would apply to a repository with exactly this name")
		} else if err != nil {
			return err
		}
		who := whoOf(&metav1.Policy{Protections: out.GetProtections(), Rules: filter(v.rules().Policy().GetRules(), func(r *metav1.Rule) bool {
			return policy.Covers(r.GetRepositories(), t.repository)
		})})
		members := groupsOf(v.rules().Policy())
		members[policy.Nobody], members[policy.Htpasswd] = nil, people.subjects()
		people.enrol(members, who)
		in := members.byMember(who)
		for _, subject := range slices.Sorted(slices.Values(members.expand(who))) {
			grant, err := t.grant(v, people, subject)
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			grant.Groups = in[subject]
			out.Grants = append(out.Grants, grant)
		}
		return nil
	})
}

func (t target) grant(v sight, people accounts, subject string) (*adminv1.Grant, error) {
	rights, err := v.Access().Rights(v.supposed(people, subject))
	if err != nil {
		return &adminv1.Grant{Subject: subject, Notes: []string{"is disabled"}}, failure(err)
	}
	out := &adminv1.Grant{Subject: subject, Notes: t.notes(v, people, rights)}
	if strings.HasPrefix(subject, policy.KindGroup) {
		out.Notes = append(out.Notes, people.undefined())
	}
	for _, verb := range t.verbs() {
		if _, err := t.judge(v.Access(), rights, verb); err == nil {
			out.Verbs = append(out.Verbs, string(verb))
		} else if failure(err) != nil {
			return nil, err
		}
	}
	for rule := range rights.Rules(t.repository) { // all of them: who takes a right away must end each
		if out.Rules = distinct(append(out.Rules, rule.GetName())); len(out.GetRules()) == namedBound {
			out.Notes = append(out.Notes, "may have more rules")
			break
		}
	}
	return out, nil
}
