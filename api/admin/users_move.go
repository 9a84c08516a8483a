package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The sources of users other than identity providers.
const sourceLocal, sourceHtpasswd = "local", "htpasswd"

// plannedMove is the move of one user.
type plannedMove struct {
	*adminv1.UserOutcome
	move *metav1.UserMove
	// from and to are the sources. They are empty for a name that only has roles.
	from, to string
	// account and local are the user's rows before the move, and existing is the account that already has the new name. Each may be nil.
	account, existing *metav1.Account
	local             *metav1.User
	// inBulk is true unless the request names only this user.
	inBulk bool
}

func moving(moves ...*metav1.UserMove) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_MoveUsers{MoveUsers: &metav1.MoveUsers{Moves: moves}}}
}

func (s identityService) MoveUsers(ctx context.Context, req *adminv1.MoveUsersRequest) (*adminv1.MoveUsersResponse, error) {
	var all []*plannedMove
	err := s.view(ctx, func(v callerView, known accounts) error {
		selected, err := known.selectMoves(req)
		accountNames := known.state.Accounts()
		for _, m := range selected {
			all = append(all, known.classifyMove(m, req, v.id.Subject, accountNames))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	out := &adminv1.MoveUsersResponse{}
	var moves []*metav1.UserMove
	for _, p := range all {
		out.Users = append(out.Users, p.UserOutcome)
		if err := skip(p.UserOutcome, s.planMove(ctx, p, out)); err != nil {
			return nil, err
		}
		if p.GetOutcome() == outcomeChanged && !req.GetDryRun() {
			moves = append(moves, p.move)
		}
	}
	return out, proposeInBatches(ctx, s.ledger, moves, moving)
}

// sourceOf returns the source of a user, or "" if nobody can log in with the name.
func (a accounts) sourceOf(subject string) string {
	switch {
	case a.state.User(subject) != nil:
		return sourceLocal
	case a.inHtpasswd(subject):
		return sourceHtpasswd
	}
	return a.state.Account(subject).GetSource()
}

// selectMoves validates a request, and returns its moves with only their names.
func (a accounts) selectMoves(req *adminv1.MoveUsersRequest) (moves []*metav1.UserMove, _ error) {
	if (len(req.GetUsers()) == 0) == (req.GetAllFrom() == "") {
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "users", "expected either users or the source of all users to move")
	}
	if source := req.GetSource(); source != "" && source != sourceLocal {
		if err := a.checkSource("source", source); err != nil {
			return nil, err
		}
	}
	for _, u := range req.GetUsers() {
		newName := cmp.Or(u.GetNewName(), u.GetName())
		moves = append(moves, &metav1.UserMove{Subject: userSubject(u.GetName()), NewSubject: userSubject(newName)})
	}
	if from := req.GetAllFrom(); from != "" {
		for _, subject := range distinct(slices.Concat(a.subjects(), a.state.Accounts(), a.state.ReservedHtpasswdNames())) {
			source := a.sourceOf(subject)
			if source == "" && a.state.UnsetLine(subject) != "" {
				source = sourceHtpasswd
			}
			if source == from {
				moves = append(moves, &metav1.UserMove{Subject: subject, NewSubject: subject})
			}
		}
	}
	if len(moves) == 0 {
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "all_from", "no user has the source %.80q", req.GetAllFrom())
	}
	return moves, meta.CheckMoveNames(moves)
}

// classifyMove reads the state of both names. It sets the outcome unless the user is to be moved.
func (a accounts) classifyMove(m *metav1.UserMove, req *adminv1.MoveUsersRequest, caller string, accountNames []string) *plannedMove {
	from, to := m.GetSubject(), m.GetNewSubject()
	outcome := &adminv1.UserOutcome{Name: strings.TrimPrefix(from, policy.KindUser), NewName: strings.TrimPrefix(to, policy.KindUser)}
	p := &plannedMove{UserOutcome: outcome, move: m, from: a.sourceOf(from), account: a.externalAccount(from), local: a.state.User(from)}
	p.inBulk = len(req.GetUsers()) != 1
	taken := ""
	if from != to {
		taken, p.existing = a.sourceOf(to), a.externalAccount(to)
	}
	p.to = cmp.Or(req.GetSource(), taken, p.from)
	m.InHtpasswd, m.Merge = p.from == sourceHtpasswd, taken != ""
	latest, _ := a.state.FormerUser(from)
	otherCase := ""
	if p.to != policy.SourceLDAP && slices.Contains(a.sources, p.to) { // an issuer cannot be asked for its spelling
		otherCase = caseHintAmong(filter(accountNames, func(s string) bool { return s != from && strings.EqualFold(s, to) }), to)
	}
	movedBefore := p.from == "" && from != to && latest == to
	switch {
	case from == to && p.from != "" && p.from == p.to, movedBefore && !a.rules.Names(from):
		p.Outcome = outcomeUnchanged
	case from == caller:
		p.Detail = "you cannot move your own user: ask another admin, or use the admin socket of a node"
	case m.GetMerge() && taken != p.to:
		p.Detail = "the new name belongs to a user from " + taken
	case m.GetMerge() && !req.GetMerge() && !movedBefore:
		p.Detail = "the new name already has a user: if that is the same person, merge them"
	case m.GetMerge():
	case otherCase != "":
		p.Detail = otherCase + ": if that is the same person, merge them"
	case p.from == sourceHtpasswd && (p.to == sourceLocal || p.to == sourceHtpasswd):
		p.Detail = "is in the htpasswd file: run `pontoon user import` first, which keeps the password"
	case p.to == "" && from == to:
		p.Detail = "is not a user"
	case p.to != "" && p.to != sourceLocal && !slices.Contains(a.sources, p.to):
		p.Detail = p.to + " is not in this node's configuration"
	}
	if p.GetDetail() != "" {
		p.Outcome = outcomeSkipped
	}
	return p
}

// planMove completes the move of a user who has no outcome yet, and describes its effect.
func (s identityService) planMove(ctx context.Context, p *plannedMove, out *adminv1.MoveUsersResponse) error {
	if p.GetOutcome() != "" {
		return nil
	}
	note, err := s.prepareLogin(ctx, p)
	if err != nil {
		return err
	}
	return s.view(ctx, func(v callerView, known accounts) error {
		command := moving(p.move)
		command.Envelope = envelope(ctx)
		after, err := v.Suppose(command)
		if err != nil {
			return err
		}
		restarts, stops, err := v.automationChanges(p, known.loginMethods, after.Access())
		if err != nil {
			return err
		}
		if departure := p.departure(known.state, restarts, known.sources); departure != "" {
			if p.inBulk {
				p.Outcome, p.Detail = outcomeSkipped, departure+", so only a move by name applies"
				return nil
			}
			note += "; " + departure
		}
		p.Outcome, p.Detail = outcomeChanged, cmp.Or(p.from, "no account")+" to "+cmp.Or(p.to, "no account")+note
		list := func(label string, names []string) {
			if len(names) > 0 {
				p.Detail += "; " + label + ": " + joinFirst(names)
			}
		}
		lost, gained := v.ruleChanges(known, p, after.Access())
		list("unless a group of the new source grants them, these rules no longer apply", lost)
		list("these rules now apply", gained)
		list("these stopped replication rules and webhooks start again", restarts)
		list("these replication rules and webhooks stop until the user logs in with the admin role", stops)
		out.Edits = append(out.Edits, v.fileEdits(p.move)...)
		return nil
	})
}

// prepareLogin adds the new account or local user to a move, and returns a note for the outcome. No view is open while it waits for
// the directory.
func (s identityService) prepareLogin(ctx context.Context, p *plannedMove) (note string, err error) {
	switch m := p.move; {
	case m.GetMerge() && p.existing.GetAbsent():
		return "", meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_SECRET,
			"the new name is reserved for a user who has left: free it with `pontoon user delete NAME --remove-roles`")
	case m.GetMerge():
		note = ", merged into the existing user"
	case p.to == "":
	case p.to == sourceLocal:
		if p.local.GetPassword() == nil {
			note = ", needs `pontoon user reset NAME`"
		}
		err = s.identities.PrepareLocalMove(ctx, m, p.local)
	case p.to == policy.SourceLDAP:
		m.Account, err = s.identities.DirectoryAccount(ctx, p.GetNewName())
	case p.to == p.from:
		m.Account, err = p.account, s.identities.CheckProviderName(p.to, p.GetNewName())
	default:
		note = fmt.Sprintf(", for the next person who logs in there with the name within %d days", meta.AwaitLoginDays)
		m.Account, err = &metav1.Account{Source: p.to}, s.identities.CheckProviderName(p.to, p.GetNewName())
	}
	if p.local.GetTotp() != nil && !p.move.GetLocal() {
		note += "; the second factor is removed"
	}
	return note, err
}

// departure describes the evidence that the user of a prepared move has left, or returns "" if there is none. An LDAP user whom the
// directory has under the new name has not left.
func (p *plannedMove) departure(state meta.Access, restarts, sources []string) string {
	wasRenamed := p.to == policy.SourceLDAP && meta.IsSameUser(p.account, p.move.GetAccount())
	switch {
	case p.account.GetAbsent() && !wasRenamed:
		return "has left " + p.from
	case p.from == "" && state.UnsetLine(p.move.GetSubject()) != "":
	case p.from == "" && (len(restarts) > 0 || hadHtpasswdLine(state, p.move.GetSubject())):
		return "has left the htpasswd file, or was deleted"
	case p.from != policy.SourceLDAP && slices.Contains(sources, p.from) && len(restarts) > 0:
		return "may have left " + p.from
	}
	return ""
}

// hadHtpasswdLine reports whether a name has a removed line, or a line whose removal is not recorded yet.
func hadHtpasswdLine(state meta.Access, subject string) bool {
	found := state.RemovedLine(subject) != ""
	state.EachHtpasswdLine(func(other, _, line string) { found = found || (other == subject && line != "") })
	return found
}

// automationChanges returns the mirrors and webhooks of a user that can run only after a move, and those that can run only before it.
func (v callerView) automationChanges(p *plannedMove, l loginMethods, after meta.Access) (restarts, stops []string, _ error) {
	all, err := v.Automations("")
	for _, x := range all {
		if p.to == "" || x.Creator.GetSubject() != p.move.GetSubject() {
			continue
		}
		next, _ := after.Automation(x.Kind, x.Name)
		switch ran, runs := l.stopReason(v.Access(), x) == "", after.CheckCreator(next) == nil; {
		case runs && !ran:
			restarts = append(restarts, x.Name)
		case ran && !runs:
			stops = append(stops, x.Name)
		}
	}
	return restarts, stops, err
}

// ruleChanges returns the rules that apply to a user only before a move, and those that apply only after it.
func (v callerView) ruleChanges(known accounts, p *plannedMove, after meta.Access) (lost, gained []string) {
	rulesOf := func(rules *policy.Rules, id policy.Identity) []string {
		return allNames(slices.Collect(rules.For(id, nil).Rules("")))
	}
	id, account := v.simulateLogin(known, p.move.GetSubject()), after.Account(p.move.GetNewSubject())
	if p.from == "" {
		id.Source = p.to // An empty source would match the rules for htpasswd users.
	}
	moved := policy.Identity{Subject: p.move.GetNewSubject(), Source: account.GetSource(), Groups: account.GetGroups()}
	before, now := rulesOf(v.rules(), id), rulesOf(after.Rules(), moved)
	return without(before, now), without(now, before)
}

// fileEdits returns the entries with the former name of a move that a file may define. Those are the entries that a source manages,
// and all entries of the access policy, because `pontoon access apply` records no source.
func (v callerView) fileEdits(m *metav1.UserMove) (edits []*adminv1.NameEdit) {
	from, to := m.GetSubject(), m.GetNewSubject()
	if from == to {
		return nil
	}
	add := func(kind metav1.ObjectKind, inPolicy bool, names ...string) {
		for _, name := range names {
			source, _ := v.ObjectSource(kind, name) // viewAsCaller returns the View's error
			if source != "" || inPolicy {
				edit := &adminv1.NameEdit{Source: source, Object: meta.ObjectLabel(kind, name), Subject: from, NewSubject: to}
				edits = append(edits, edit)
			}
		}
	}
	exempts := func(p *metav1.Protection) bool {
		return slices.Contains(p.GetMove(), from) || slices.Contains(p.GetDelete(), from)
	}
	p := v.rules().Policy()
	add(metav1.ObjectKind_OBJECT_KIND_GROUP, true,
		namesOf(p.GetGroups(), func(g *metav1.Group) bool { return slices.Contains(g.GetMembers(), from) })...)
	add(metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, true,
		namesOf(p.GetRules(), func(r *metav1.Rule) bool { return slices.Contains(r.GetWho(), from) })...)
	add(metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION, true, namesOf(p.GetProtections(), exempts)...)
	for _, project := range v.rules().ProjectsNaming(from) {
		add(metav1.ObjectKind_OBJECT_KIND_MEMBER, false, project+"/"+from)
		for _, name := range namesOf(v.rules().Project(project).GetProtections(), exempts) {
			add(metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS, false, project+"/"+name)
		}
	}
	return edits
}
