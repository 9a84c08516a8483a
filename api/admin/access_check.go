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
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// verbMove checks a push to a tag as if the tag already pointed to other content.
const verbMove policy.Verb = "move"

// checkableVerbs are the permissions that CheckAccess accepts.
var checkableVerbs = []policy.Verb{
	policy.List,
	policy.Pull,
	policy.Push,
	verbMove,
	policy.Delete,
	policy.Pin,
	policy.Review,
	policy.Administer,
}

// checkTarget is the repository or tag that an access check is about.
type checkTarget struct {
	repository, tag string
	// noDelete is Config.NoDelete.
	noDelete bool
}

func (t checkTarget) validate() error {
	if strings.Contains(t.String(), "*") {
		return invalid(metav1.Noun_NOUN_POLICY,
			"got %.80q, expected one repository or tag, not a pattern (`pontoon access show` lists the rules)", t)
	}
	if t.tag == "" {
		return meta.ParseRepository(t.repository)
	}
	return cmp.Or(meta.ParseRepository(t.repository), meta.ParseTag(t.tag))
}

func (t checkTarget) String() string { return strings.TrimSuffix(t.repository+":"+t.tag, ":") }

// authorize runs the same check as Apply. It returns the deciding rule or protection, and an error if access is denied.
func (t checkTarget) authorize(state meta.Access, rights policy.Rights, verb policy.Verb) (rule string, err error) {
	asked, guard := policy.Access{Repository: t.repository, Verb: verb}, state.Guard(rights, t.repository)
	switch {
	case verb == verbMove:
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
		err = checkDeleteEnabled(t.noDelete, rights)
	}
	var rejection *meta.Error
	var denied *policy.DeniedError
	switch {
	case err == nil:
		forTag, _ := rights.Grant(asked, t.tag)
		forAny, _ := rights.Grant(asked, "") // a signature tag is authorized by the tags of its image
		rule = cmp.Or(forTag, forAny)
	case errors.As(err, &rejection) && rejection.Kind == metav1.Kind_KIND_IMMUTABLE:
		rule = rejection.Names[0]
	case errors.As(err, &denied), errors.As(rights.Judge(asked, t.tag), &denied):
		rule = denied.Rule
	}
	return rule, err
}

// unlessDenial returns nil if err is a denial. It returns any other error, such as a disk error, unchanged.
func unlessDenial(err error) error {
	var denied *policy.DeniedError
	denials := []metav1.Kind{metav1.Kind_KIND_DENIED, metav1.Kind_KIND_UNAUTHENTICATED, metav1.Kind_KIND_IMMUTABLE}
	if errors.As(err, &denied) || slices.Contains(denials, meta.KindOf(err)) {
		return nil
	}
	return err
}

// notes returns remarks on a subject's permissions: why it cannot log in, and restrictions that the check did not cover.
func (t checkTarget) notes(v callerView, known accounts, rights policy.Rights) (out []string) {
	hidden := v.isHiddenRobot(rights.Subject())
	if reason := known.loginProblem(rights.Subject()); reason != "" && !hidden {
		out = append(out, reason)
	}
	if from := known.rules.Robot(rights.Subject()).GetFrom(); len(from) > 0 {
		if hidden {
			from = []string{"listed addresses"}
		}
		out = append(out, "may connect only from "+joinFirst(from))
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
			out = append(out, fmt.Sprintf("may %s only the tags %s", verb, joinFirst(distinct(tags))))
		}
	}
	return out
}

// isHiddenRobot reports whether subject is a robot whose addresses and secrets the caller may not see.
func (v callerView) isHiddenRobot(subject string) bool {
	return strings.HasPrefix(subject, policy.KindRobot) && !v.maySeeSecrets(subject)
}

// simulateLogin returns the identity that a subject would have after logging in. A robot gets its first allowed address.
func (v callerView) simulateLogin(known accounts, subject string) policy.Identity {
	account := known.externalAccount(subject)
	id := policy.Identity{
		Subject: subject,
		Source:  account.GetSource(),
		Groups:  account.GetGroups(),
		Issued:  account.GetCreated().GetIndex(),
	}
	if from := v.rules().Robot(subject).GetFrom(); len(from) > 0 {
		first, _, _ := strings.Cut(from[0], "/")
		id.Address, _ = netip.ParseAddr(first) // validated when the policy was applied
	}
	return id
}

// identityToCheck returns the identity that a request asks about. Callers may always check themselves, within their
// token's limit.
func (v callerView) identityToCheck(known accounts, req *adminv1.CheckAccessRequest) (id policy.Identity, err error) {
	switch subject := cmp.Or(req.GetSubject(), v.id.Subject); {
	case subject == "":
		return id, invalidField(metav1.Noun_NOUN_POLICY, "subject", "is required on the admin socket, where no rule applies")
	case subject == v.id.Subject:
		id = v.id
	case subject == policy.Anonymous, subject == policy.Everybody,
		strings.HasPrefix(subject, policy.KindGroup) && checkName("group", subject) == nil:
		id, err = v.simulateLogin(known, subject), v.authorize(policy.Review, req.GetRepository())
	default:
		if v.rules().Robot(subject) == nil || v.isHiddenRobot(subject) {
			subject = v.ownRobot(meta.ProjectOf(req.GetRepository()), subject)
		}
		id, err = v.simulateLogin(known, subject), cmp.Or(v.authorize(policy.Review, req.GetRepository()), checkSubject(subject),
			v.checkMayKnowRobot(subject, meta.ProjectOf(req.GetRepository())))
	}
	if err == nil && req.GetFrom() != "" {
		if v.isHiddenRobot(id.Subject) {
			return id, meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, "from: %s may not view the addresses of %s",
				v.id.Subject, id.Subject)
		}
		if id.Address, err = netip.ParseAddr(req.GetFrom()); err != nil {
			err = invalidField(metav1.Noun_NOUN_POLICY, "from", "got %.80q, expected an IP address", req.GetFrom())
		}
	}
	return id, err
}

func (a *accessService) CheckAccess(ctx context.Context, req *adminv1.CheckAccessRequest) (*adminv1.CheckAccessResponse, error) {
	t, verb := checkTarget{req.GetRepository(), req.GetTag(), a.noDelete}, policy.Verb(req.GetVerb())
	if err := t.validate(); err != nil {
		return nil, err
	}
	if !slices.Contains(t.verbs(), verb) {
		return nil, invalidField(metav1.Noun_NOUN_POLICY, "verb",
			"got %.80q, expected list, pull, push, delete, pin, review or administer, or move with a tag", verb)
	}
	out := &adminv1.CheckAccessResponse{}
	return out, a.viewAccounts(ctx, "", func(v callerView, known accounts) error {
		id, err := v.identityToCheck(known, req)
		if err != nil {
			return err
		}
		out.Warnings = append(known.warnings(), known.tokenServerWarnings()...)
		rights, err := v.Access().Rights(id)
		if err == nil && v.isAlias(t.repository) {
			return v.checkAliasAccess(out, rights, policy.Access{Repository: t.repository, Verb: verb})
		}
		if err == nil {
			out.Rule, err = t.authorize(v.Access(), rights, verb)
		}
		out.Groups = t.groupOrigins(v, known, id.Subject, out.GetRule())
		if err != nil {
			_, out.Reason = field.Split(err)
			if v.maySeeSecrets(id.Subject) {
				out.Warnings = append(out.Warnings, known.unknownUserWarnings(id.Subject)...)
			}
			return unlessDenial(err)
		}
		out.Allowed, out.Reason = true, fmt.Sprintf("%s may %s %s by rule %s", id.Subject, verb, t, out.GetRule())
		if verb == policy.Push && t.tag != "" {
			if _, err := t.authorize(v.Access(), rights, verbMove); err != nil {
				out.Reason += ", once: then " + err.Error()
			}
		}
		if verb == policy.Delete && t.noDelete {
			out.Warnings = append(out.Warnings, deleteDisabledMessage+", and not with a registry client")
		}
		for _, note := range t.notes(v, known, rights) {
			out.Warnings = append(out.Warnings, id.Subject+" "+note)
		}
		if hint := known.caseHint(id.Subject); hint != "" && v.maySeeSecrets(id.Subject) {
			out.Warnings = append(out.Warnings, hint)
		}
		return nil
	})
}

func (a *accessService) ListVerbs(ctx context.Context, req *adminv1.ListVerbsRequest) (*adminv1.ListVerbsResponse, error) {
	if req.GetRepositories() != "" {
		if _, err := parsePattern(req.GetRepositories()); err != nil {
			return nil, err
		}
	}
	out := &adminv1.ListVerbsResponse{ReadOnly: a.readOnly}
	return out, viewAsCaller(ctx, a.ledger, "", func(v callerView) (err error) {
		repositories := req.GetRepositories()
		out.Verbs = historyService{noDelete: a.noDelete}.allowedVerbs(v, repositories)
		if len(out.GetVerbs()) == 0 { // the caches of other projects are not revealed
			repositories = policy.Everything
		}
		out.Proxied, err = v.Proxies().Covers(repositories)
		return err
	})
}

func (t checkTarget) verbs() []policy.Verb {
	return filter(checkableVerbs, func(v policy.Verb) bool { return v != verbMove || t.tag != "" })
}

func (a *accessService) ListGrants(ctx context.Context, req *adminv1.ListGrantsRequest) (*adminv1.ListGrantsResponse, error) {
	t := checkTarget{req.GetRepository(), req.GetTag(), a.noDelete}
	if err := t.validate(); err != nil {
		return nil, err
	}
	out := &adminv1.ListGrantsResponse{}
	return out, a.viewAccounts(ctx, t.repository, func(v callerView, known accounts) error {
		out.Protections = mapped(withoutOwners(v.rules().Protections(t.repository, t.tag)), v.reviewScope().showProtection)
		out.Warnings = append(known.warnings(), known.tokenServerWarnings()...)
		if v.isAlias(t.repository) {
			out.Warnings = append(out.Warnings, v.aliasWarning(t.repository))
		}
		if _, err := v.Repository(t.repository); meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			out.Warnings = append(out.Warnings,
				"repository "+t.repository+" does not exist: these permissions would apply to a repository with exactly this name")
		} else if err != nil {
			return err
		}
		principals := principalsOf(&metav1.Policy{Protections: out.GetProtections(), Rules: v.rules().Matching(t.repository)})
		members := v.membersOf(known, principals)
		in := members.byMember(principals)
		for _, subject := range slices.Sorted(slices.Values(members.expand(principals))) {
			grant, err := t.grant(v, known, subject)
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			grant.Groups = in[subject]
			out.Grants = append(out.Grants, grant)
		}
		return nil
	})
}

// membersOf returns the members of the groups and login methods among principals.
func (v callerView) membersOf(known accounts, principals []string) groups {
	members := groupsOf(v.rules().Policy())
	members[policy.Nobody] = nil
	if slices.Contains(principals, policy.Htpasswd) {
		members[policy.Htpasswd] = known.subjects()
	}
	known.addExternalMembers(members, principals)
	return members
}

func (t checkTarget) grant(v callerView, known accounts, subject string) (*adminv1.Grant, error) {
	rights, err := v.Access().Rights(v.simulateLogin(known, subject))
	if err != nil {
		return &adminv1.Grant{Subject: subject, Notes: []string{"is disabled"}}, unlessDenial(err)
	}
	out := &adminv1.Grant{Subject: subject, Notes: t.notes(v, known, rights)}
	if strings.HasPrefix(subject, policy.KindGroup) {
		out.Notes = append(out.Notes, known.unknownGroupText())
	}
	for _, verb := range t.verbs() {
		if _, err := t.authorize(v.Access(), rights, verb); err == nil {
			out.Verbs = append(out.Verbs, string(verb))
		} else if unlessDenial(err) != nil {
			return nil, err
		}
	}
	for rule := range rights.Rules(t.repository) { // list all rules, because each must be changed to remove a permission
		out.Rules = distinct(append(out.Rules, rule.GetName()))
		if len(out.GetRules()) == maxNamesInMessage {
			out.Notes = append(out.Notes, "may have more rules")
			break
		}
	}
	return out, nil
}
