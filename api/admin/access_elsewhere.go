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

// account is that of a user who is known elsewhere, unless the file has their name; else nil.
func (a accounts) account(subject string) *metav1.Account {
	if a.inFile(subject) {
		return nil
	}
	return a.state.Account(subject)
}

// stranger says whether a word names a user whom neither the file nor an account knows.
func (a accounts) stranger(who string) bool {
	return a.login && strings.HasPrefix(who, policy.KindUser) && !a.inFile(who) && a.account(who) == nil
}

// strangers has a warning if the subject is one.
func (a accounts) strangers(subject string) []string {
	if !a.stranger(subject) {
		return nil
	}
	return []string{subject + " " + a.notHere() + ": " + cmp.Or(a.capitals(subject), "is the name right?")}
}

// capitals is a hint for a stranger whose name differs only by them from that of somebody who logs in; else empty. It is for
// callers who see that subject.
func (a accounts) capitals(subject string) string {
	if !a.stranger(subject) {
		return ""
	}
	return otherCapitals(slices.Concat(a.state.Accounts(), a.subjects()), subject)
}

func otherCapitals(among []string, subject string) string {
	if i := slices.IndexFunc(among, func(s string) bool { return strings.EqualFold(s, subject) }); i >= 0 {
		return "names are case-sensitive, and there is " + among[i]
	}
	return ""
}

// misspelt refuses such a stranger if they have no secret: what is done to that name would seem to be done to the other.
func (v sight) misspelt(l logins, subject string) error {
	if !v.sees(subject) {
		return nil
	}
	hint := accounts{logins: l, state: v.Access()}.capitals(subject)
	if err := v.Access().EachSecret(subject, func(meta.SecretItem) bool { hint = ""; return false }); err != nil || hint == "" {
		return err
	}
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s %s: %s", subject, l.notHere(), hint)
}

// named are those groups of an account that a rule or protection names.
func (a accounts) named(account *metav1.Account) []string {
	return filter(account.GetGroups(), func(g string) bool { return a.rules.Names(policy.KindGroup + g) })
}

// trusters are those who wrote the mappings that a robot has had since before this change.
func (a accounts) trusters(robot *metav1.Robot) (names []string) {
	for _, t := range robot.GetTrust() {
		since := t.GetSince()
		if since > a.rules.Policy().GetRevision() {
			continue
		}
		if a.authors[since] == "" {
			then, _ := a.state.Policy(since) // the history may have forgotten it, and a failure of the store sticks
			a.authors[since] = cmp.Or(then.GetApplied().GetActor(), fmt.Sprint("revision ", since))
		}
		names = append(names, a.authors[since])
	}
	return names
}

// enrol adds the users from elsewhere to the groups and ways to log in among who. It answers the groups that were defined before.
func (a accounts) enrol(members groups, who []string) (mixed []string) {
	found := groups{}
	for _, word := range who {
		found[word] = []string{}
	}
	add := func(word, subject string) {
		if found[word] != nil {
			found[word] = append(found[word], subject)
		}
	}
	for _, subject := range a.state.Accounts() {
		account := a.account(subject)
		add(policy.KindLogin+account.GetSource(), subject)
		for _, group := range account.GetGroups() {
			add(policy.KindGroup+group, subject)
		}
	}
	for _, word := range filter(who, func(word string) bool { return len(found[word]) > 0 }) {
		if _, defined := members[word]; defined {
			mixed = append(mixed, word)
		}
		members[word] = slices.Concat(members[word], found[word])
	}
	return mixed
}

// origins says how a subject is in each group that the caller may know of.
func (t target) origins(v sight, people accounts, subject, deciding string) (out []*adminv1.GroupOrigin) {
	p := v.rules().Policy()
	here := &metav1.Policy{Protections: v.rules().Protections(t.repository, t.tag), Rules: filter(p.GetRules(), func(r *metav1.Rule) bool {
		return policy.Covers(r.GetRepositories(), t.repository)
	})}
	rule, _ := find(p.GetRules(), deciding)
	shown, all := whoOf(here), v.sees(subject)
	add := func(group string, account *metav1.Account) {
		if word := policy.KindGroup + group; all || slices.Contains(shown, word) {
			out = append(out, &adminv1.GroupOrigin{
				Group: group, Source: account.GetSource(), Changed: wallTime(account.GetChanged().GetWallTime()), Decides: slices.Contains(rule.GetWho(), word),
			})
		}
	}
	for _, group := range namesOf(p.GetGroups(), func(g *metav1.Group) bool { return slices.Contains(g.GetMembers(), subject) }) {
		add(group, nil)
	}
	account := people.account(subject)
	for _, group := range account.GetGroups() {
		add(group, account)
	}
	return out
}

func (a *access) ForgetUser(ctx context.Context, req *adminv1.ForgetUserRequest) (*adminv1.ForgetUserResponse, error) {
	if err := checkSubject(req.GetSubject()); err != nil {
		return nil, err
	}
	if err := look(ctx, a.ledger, "", func(v sight) error { return v.misspelt(a.users(), req.GetSubject()) }); err != nil {
		return nil, err
	}
	_, err := cause(ctx, a.ledger, &metav1.Command{Kind: &metav1.Command_ForgetAccount{ForgetAccount: &metav1.ForgetAccount{Subject: req.GetSubject()}}})
	return &adminv1.ForgetUserResponse{}, err
}
