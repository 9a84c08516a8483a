package meta

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// movedUser is a user whose name or source has changed.
type movedUser struct {
	from, to string
	// before and after are the user's accounts. They are nil for a user without one.
	before, after *metav1.Account
}

// moveReferences lets the roles, objects and records of responsibility follow users. No name may occur in two of the moves.
// Stamps keep their actor, for which Access.ActorNow finds the new name.
func (t accounts) moveReferences(moves ...movedUser) {
	names := map[string]string{}
	for _, m := range moves {
		t.endPeriod(m.from, &metav1.NamePeriod{NextSubject: m.to, HadRoles: t.tx.rules.Names(m.from)})
		if m.from != m.to {
			names[m.from] = m.to
			t.movePersonalProject(m)
		}
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_MOVE_USER, Subject: m.from + " to " + m.to})
	}
	t.moveAutomations(moves)
	for _, s := range t.tx.access().robotSecrets() {
		if to := names[s.GetSuccessor()]; to != "" {
			s.Successor = to
			t.tx.put(secretKey(nil, s.Subject, s.ID), s.Secret)
		}
	}
	for _, project := range t.tx.rules.ProjectsReferringTo(names) {
		t.renameInProject(proto.CloneOf(t.tx.rules.Project(project)), names)
	}
	if next := policy.WithRenamedUsers(t.tx.rules.Policy(), names); !proto.Equal(next, t.tx.rules.Policy()) {
		t.commitPolicy(next) // one revision for all moves, because the history is limited
		t.emitPolicyEvent()
	}
}

func (t accounts) moveAutomations(moves []movedUser) {
	bySubject := map[string]movedUser{}
	for _, m := range moves {
		bySubject[m.from] = m
	}
	t.editCreators(slices.Sorted(maps.Keys(bySubject)), func(creator *metav1.WebhookMaker) bool {
		author, movesAuthor := bySubject[creator.GetAuthor()]
		if movesAuthor {
			creator.Author = author.to
		}
		user, movesUser := bySubject[creator.GetSubject()]
		if movesUser {
			user.updateCreator(creator)
		}
		return movesAuthor || movesUser
	})
}

// editCreators calls edit for at least the creators of webhooks and mirrors that mention one of the subjects, and saves an object if
// edit returns true. It scans the objects once for any number of subjects.
func (t accounts) editCreators(subjects []string, edit func(*metav1.WebhookMaker) bool) {
	if len(subjects) == 0 {
		return
	}
	var text string // empty selects all objects
	if len(subjects) == 1 {
		text = subjects[0]
	}
	for _, name := range t.tx.namesMentioning(rangeWebhook, text) {
		w := t.tx.webhook(name)
		if edit(w.GetMaker()) {
			webhooks(t).save(w)
		}
	}
	for _, name := range t.tx.namesMentioning(rangeMirror, text) {
		m := t.tx.mirror(name)
		if edit(m.GetMaker()) {
			mirrors(t).save(m)
		}
	}
}

// updateCreator changes the creator of a mirror or webhook, unless that is an earlier account of the name.
func (m movedUser) updateCreator(creator *metav1.WebhookMaker) {
	if creator.GetAccount() == m.before.GetCreated().GetIndex() {
		creator.Subject, creator.Source, creator.Account = m.to, m.after.GetSource(), m.after.GetCreated().GetIndex()
	}
}

func (t accounts) movePersonalProject(m movedUser) {
	name, given := t.tx.access().PersonalProject(m.from)
	if !given {
		return
	}
	t.tx.del(nameKey(nil, rangePersonalProject, m.from))
	t.tx.put(nameKey(nil, rangePersonalProject, m.to), &metav1.PersonalProject{Name: name})
}

// renameInProject replaces names in a copy of a project's row, and stores it.
func (t accounts) renameInProject(row *metav1.Project, names map[string]string) {
	if to := names[row.GetCreator()]; to != "" {
		row.Creator = to
	}
	for _, p := range row.GetProtections() {
		policy.RenameExemptions(p, names)
	}
	for _, member := range slices.Clone(row.GetMembers()) {
		if to := names[member.GetSubject()]; to != "" {
			t.renameMember(row, member, to)
		}
	}
	t.tx.putProject(row)
}

// renameMember moves a membership, and its source, to another subject. That subject keeps a role that includes the moved one.
func (t accounts) renameMember(row *metav1.Project, member *metav1.ProjectMember, to string) {
	const kind = metav1.ObjectKind_OBJECT_KIND_MEMBER
	project, from := row.GetName(), member.GetSubject()
	i, _ := findEntry(row.GetMembers(), (*metav1.ProjectMember).GetSubject, from)
	row.Members = replaceEntry(row.GetMembers(), i, member, nil)
	t.tx.projectEvent(metav1.Action_ACTION_REMOVE_MEMBER, project, from)
	i, existing := findEntry(row.GetMembers(), (*metav1.ProjectMember).GetSubject, to)
	if existing != nil && policy.RoleIncludes(existing.GetRole(), member.GetRole()) {
		return
	}
	member.Subject = to
	row.Members = replaceEntry(row.GetMembers(), i, existing, member)
	t.tx.projectEvent(metav1.Action_ACTION_SET_MEMBER, project, to+" "+member.GetRole())
	if source := t.tx.objectSource(kind, project+"/"+from); source != "" && existing == nil {
		t.tx.put(addName(sourcePrefix(kind), project+"/"+to), &metav1.ObjectSource{Source: source})
	}
}
