package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// externalAccount returns the account of a user from an external identity provider. It returns nil if there is none, or
// if the htpasswd file has a user of that name.
func (a accounts) externalAccount(subject string) *metav1.Account {
	if a.inHtpasswd(subject) {
		return nil
	}
	return a.state.Account(subject)
}

// isUnknownUser reports whether principal is a user who is not in the htpasswd file and has no external account.
func (a accounts) isUnknownUser(principal string) bool {
	return a.required && strings.HasPrefix(principal, policy.KindUser) && !a.inHtpasswd(principal) && a.externalAccount(principal) == nil
}

// unknownUserWarnings returns a warning if subject is an unknown user.
func (a accounts) unknownUserWarnings(subject string) []string {
	if !a.isUnknownUser(subject) {
		return nil
	}
	warning := subject + " " + a.unknownUserText() + ": " + cmp.Or(a.caseHint(subject), "is the name right?")
	if latest, deleted := a.state.FormerUser(subject); latest != "" && latest != subject && !deleted {
		warning = subject + " has no user, because the last one is now " + latest
	}
	return []string{warning}
}

// formerNameWarnings returns a warning if a principal that gets a role is the name of a user who was renamed or deleted.
func (a accounts) formerNameWarnings(principal string) []string {
	switch latest, deleted := a.state.FormerUser(principal); {
	case deleted:
		return []string{"the user who had the name " + principal + " was deleted: unless you mean a new user of this name, remove it"}
	case latest != "" && latest != principal:
		return []string{"the user who had the name " + principal + " is now " + latest + ": if you mean that user, replace the name"}
	}
	return nil
}

// caseHint returns a hint if an unknown user's name differs from a known user's only in case, and otherwise "". Show it
// only to callers who may see that subject's secrets.
func (a accounts) caseHint(subject string) string {
	if !a.isUnknownUser(subject) || a.state.RenamedTo(subject) != "" {
		return ""
	}
	return caseHintAmong(slices.Concat(a.state.Accounts(), a.subjects()), subject)
}

func caseHintAmong(among []string, subject string) string {
	if i := slices.IndexFunc(among, func(s string) bool { return strings.EqualFold(s, subject) }); i >= 0 {
		return "names are case-sensitive, and there is " + among[i]
	}
	return ""
}

// checkNameCase rejects an unknown user without secrets whose name differs from a known user's only in case. Otherwise an
// operation on that name would appear to have affected the known user.
func (v callerView) checkNameCase(l loginMethods, subject string) error {
	if !v.maySeeSecrets(subject) {
		return nil
	}
	hint := accounts{loginMethods: l, state: v.Access()}.caseHint(subject)
	if err := v.Access().EachSecret(subject, func(meta.SecretItem) bool { hint = ""; return false }); err != nil || hint == "" {
		return err
	}
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s %s: %s", subject, l.unknownUserText(), hint)
}

// referencedGroups returns the account's groups that a rule or protection refers to.
func (a accounts) referencedGroups(account *metav1.Account) []string {
	return filter(account.GetGroups(), func(g string) bool { return a.rules.Names(policy.KindGroup + g) })
}

// trustAuthors returns the authors of a robot's trust mappings, except for mappings that the pending change adds.
func (a accounts) trustAuthors(robot *metav1.Robot) (names []string) {
	for _, t := range robot.GetTrust() {
		since := t.GetSince()
		if since > a.rules.Policy().GetRevision() {
			continue
		}
		names = append(names, cmp.Or(a.state.ActorNow(a.trustRevision(since).GetApplied()), fmt.Sprint("revision ", since)))
	}
	return names
}

// trustRevision returns the stamp of a policy revision, and its robots that have mappings. Both are nil if the revision is gone.
func (a accounts) trustRevision(revision uint64) *metav1.Policy {
	if a.revisions[revision] == nil {
		p, _ := a.state.Policy(revision) // the View retains a storage error
		robots := filter(p.GetRobots(), func(r *metav1.Robot) bool { return len(r.GetTrust()) > 0 })
		a.revisions[revision] = &metav1.Policy{Applied: p.GetApplied(), Robots: robots}
	}
	return a.revisions[revision]
}

// trustChanges returns the change that added a mapping, and then those that added the mappings that it has replaced. A change is
// nil if its revision is gone.
func (a accounts) trustChanges(robot string, t *metav1.Trust) (changes []*metav1.Stamp) {
	revisions := []uint64{t.GetSince()}
	for i := 0; i < len(revisions); i++ {
		then := a.trustRevision(revisions[i])
		changes = append(changes, then.GetApplied())
		before, _ := findByName(a.trustRevision(revisions[i]-1).GetRobots(), robot)
		after, _ := findByName(then.GetRobots(), robot)
		for _, old := range before.GetTrust() {
			kept := slices.ContainsFunc(after.GetTrust(), func(t *metav1.Trust) bool { return proto.Equal(t, old) })
			if !kept && !slices.Contains(revisions, old.GetSince()) {
				revisions = append(revisions, old.GetSince())
			}
		}
	}
	return changes
}

// addExternalMembers adds external users to members, for each group and login source in principals. It returns the groups
// that gained members and were already defined.
func (a accounts) addExternalMembers(members groups, principals []string) (mixed []string) {
	found := groups{}
	for _, word := range principals {
		found[word] = []string{}
	}
	add := func(word, subject string) {
		if found[word] != nil {
			found[word] = append(found[word], subject)
		}
	}
	for _, subject := range a.state.Accounts() {
		account := a.externalAccount(subject)
		add(policy.KindLogin+account.GetSource(), subject)
		for _, group := range account.GetGroups() {
			add(policy.KindGroup+group, subject)
		}
	}
	for _, word := range filter(principals, func(word string) bool { return len(found[word]) > 0 }) {
		if _, defined := members[word]; defined {
			mixed = append(mixed, word)
		}
		members[word] = slices.Concat(members[word], found[word])
	}
	return mixed
}

// groupOrigins returns the groups of a subject that the caller may see, each with the source of the membership.
func (t checkTarget) groupOrigins(v callerView, known accounts, subject, deciding string) (out []*adminv1.GroupOrigin) {
	p := v.rules().Policy()
	here := &metav1.Policy{Protections: v.rules().Protections(t.repository, t.tag), Rules: v.rules().Matching(t.repository)}
	decisive := principalsOf(&metav1.Policy{Rules: filter(here.GetRules(), func(r *metav1.Rule) bool { return r.GetName() == deciding })})
	shown, all := principalsOf(here), v.maySeeSecrets(subject)
	add := func(group string, account *metav1.Account) {
		if word := policy.KindGroup + group; all || slices.Contains(shown, word) {
			out = append(out, &adminv1.GroupOrigin{
				Group:   group,
				Source:  account.GetSource(),
				Changed: timestampOf(account.GetChanged().GetWallTime()),
				Decides: slices.Contains(decisive, word),
			})
		}
	}
	for _, group := range namesOf(p.GetGroups(), func(g *metav1.Group) bool { return slices.Contains(g.GetMembers(), subject) }) {
		add(group, nil)
	}
	account := known.externalAccount(subject)
	for _, group := range account.GetGroups() {
		add(group, account)
	}
	return out
}
