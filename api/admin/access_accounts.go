package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// accounts is who can log in, by one state and this node's htpasswd file.
type accounts struct {
	logins
	state    meta.Access
	rules    *policy.Rules
	disabled map[string]*metav1.Stamp
	// secrets are the random ones by subject, the oldest first; used is the last use of any, passwords included.
	secrets map[string][]meta.SecretItem
	used    map[string]int64
	now     int64
	// authors are those of the revisions that were looked up.
	authors map[uint64]string
}

func readAccounts(state meta.Access, users func() logins) (a accounts, err error) {
	a = accounts{
		state: state, rules: state.Rules(), now: time.Now().UnixNano(),
		secrets: map[string][]meta.SecretItem{}, used: map[string]int64{}, authors: map[uint64]string{},
	}
	if users != nil {
		a.logins = users()
	}
	if a.disabled, err = state.Disabled(); err != nil {
		return a, err
	}
	err = state.EachSecret("", func(s meta.SecretItem) bool {
		a.used[s.Subject] = max(a.used[s.Subject], s.GetLastUsed())
		if !s.Password() {
			a.secrets[s.Subject] = append(a.secrets[s.Subject], s)
		}
		return true
	})
	for _, list := range a.secrets {
		slices.SortFunc(list, func(a, b meta.SecretItem) int {
			return cmp.Compare(a.GetCreated().GetIndex(), b.GetCreated().GetIndex())
		})
	}
	return a, err
}

// live answers the secrets of a subject that have not ended.
func (a accounts) live(subject string) []meta.SecretItem {
	return filter(a.secrets[subject], func(s meta.SecretItem) bool { return !s.Ended(a.now) })
}

// known are the subjects that the file, the rules, a secret or an account names, and those that are disabled. Other words of who are among them.
func (a accounts) known() []string {
	return slices.Concat(a.subjects(), a.state.Accounts(), whoOf(a.rules.Policy()), slices.Collect(maps.Keys(a.used)), slices.Collect(maps.Keys(a.disabled)))
}

// off says whether a subject is disabled, by name or by the rules.
func (a accounts) off(subject string) bool {
	return a.disabled[subject] != nil || a.rules.Robot(subject).GetRetired()
}

// obstacle says what a subject lacks in order to log in; empty: nothing.
func (a accounts) obstacle(subject string) string {
	switch {
	case a.stranger(subject):
		return a.notHere()
	case strings.HasPrefix(subject, policy.KindRobot) && len(a.live(subject)) == 0 && len(a.rules.Robot(subject).GetTrust()) == 0:
		return "has no valid secret"
	}
	return ""
}

// useLag is how much later than it happened a use may be noted.
const useLag = 10 * time.Second

// describe answers the secrets of a subject. The end of a replaced one is announced only if it was used since it was replaced.
func (a accounts) describe(subject string) (out []*adminv1.Secret) {
	live := a.live(subject)
	for _, s := range a.secrets[subject] {
		state, missed := "active", !s.GetTraded()
		switch {
		case s.GetRevoked() != nil:
			state, missed = "revoked", false
		case s.Ended(a.now):
			state, missed = "expired", false
		case s.GetSource() != "" && a.state.Account(subject).GetAbsent():
			state, missed = "suspended", false
		case a.rules.Robot(subject) != nil && s.ID != live[len(live)-1].ID:
			state, missed = "replaced", s.GetLastUsed() > live[len(live)-1].GetCreated().GetWallTime()+int64(useLag)
		}
		out = append(out, &adminv1.Secret{
			Subject: subject, Id: s.ID, Description: s.GetDescription(), State: state, Limit: s.GetLimit(),
			Created: wall(s.GetCreated()), CreatedBy: s.GetCreated().GetActor(), Expires: wallTime(s.GetExpires()), LastUsed: wallTime(s.GetLastUsed()),
			ExpiresSoon: missed && !a.off(subject) && s.GetExpires() != 0 && s.GetExpires()-a.now <= policy.ExpiresSoon,
		})
	}
	return out
}

// Expiring answers the secrets whose end is to be announced, the nearest first.
func Expiring(state meta.Access) (out []*adminv1.Secret, err error) {
	a, err := readAccounts(state, nil)
	for subject := range a.secrets {
		out = append(out, filter(a.describe(subject), (*adminv1.Secret).GetExpiresSoon)...)
	}
	slices.SortFunc(out, func(a, b *adminv1.Secret) int { return a.GetExpires().AsTime().Compare(b.GetExpires().AsTime()) })
	return out, err
}

// survey is look with the accounts of that state.
func (a *access) survey(ctx context.Context, repository string, fn func(sight, accounts) error) error {
	return look(ctx, a.ledger, repository, func(v sight) error {
		people, err := readAccounts(v.Access(), a.users)
		if err != nil {
			return err
		}
		return fn(v, people)
	})
}

// paged is the request for a page of a list.
type paged interface {
	GetPageSize() int32
	GetPageToken() string
}

// page calls each with a page of those subjects of a kind that the caller reviews or is, and answers the token of the next.
func (v sight) page(req paged, kind string, subjects []string, each func(subject string)) (next string, err error) {
	n, err := pageSize(req.GetPageSize())
	if err != nil {
		return "", err
	}
	subjects = filter(distinct(subjects), func(s string) bool { return strings.HasPrefix(s, kind) && s > req.GetPageToken() && v.sees(s) })
	if slices.Sort(subjects); len(subjects) > n {
		subjects, next = subjects[:n], subjects[n-1]
	}
	for _, subject := range subjects {
		each(subject)
	}
	return next, nil
}

// sees says whether the caller may know which secrets a subject has.
func (v sight) sees(subject string) bool {
	return subject == v.id.Subject || v.rights.Allows(policy.Review, v.rules().Owner(subject)...)
}

func (a *access) ListRobots(ctx context.Context, req *adminv1.ListRobotsRequest) (*adminv1.ListRobotsResponse, error) {
	out := &adminv1.ListRobotsResponse{}
	return out, a.survey(ctx, "", func(v sight, people accounts) (err error) {
		var subjects []string
		for _, r := range v.rules().Policy().GetRobots() {
			if req.GetName() == "" || req.GetName() == r.GetName() {
				subjects = append(subjects, policy.KindRobot+r.GetName())
			}
		}
		out.NextPageToken, err = v.page(req, policy.KindRobot, subjects, func(subject string) {
			r := v.rules().Robot(subject)
			out.Robots = append(out.Robots, &adminv1.Robot{
				Name: r.GetName(), Description: r.GetDescription(), From: r.GetFrom(), Issuers: issuersOf(r),
				Disabled: people.off(subject), Retired: r.GetRetired(), Secrets: people.describe(subject),
			})
		})
		return err
	})
}

func (a *access) ListTokens(ctx context.Context, req *adminv1.ListTokensRequest) (*adminv1.ListTokensResponse, error) {
	out := &adminv1.ListTokensResponse{}
	return out, a.survey(ctx, "", func(v sight, people accounts) (err error) {
		subjects := []string{policy.KindUser + req.GetUser()}
		if req.GetUser() == "" {
			subjects = slices.Collect(maps.Keys(people.secrets))
		} else if !v.sees(subjects[0]) {
			return v.may(policy.Review, policy.Everything)
		} else if err := v.misspelt(people.logins, subjects[0]); err != nil {
			return err
		}
		out.NextPageToken, err = v.page(req, policy.KindUser, subjects, func(subject string) {
			out.Tokens = append(out.Tokens, people.describe(subject)...)
		})
		return err
	})
}

func (a *access) ListUsers(ctx context.Context, req *adminv1.ListUsersRequest) (*adminv1.ListUsersResponse, error) {
	out := &adminv1.ListUsersResponse{}
	return out, a.survey(ctx, policy.Everything, func(v sight, people accounts) (err error) {
		members := groupsOf(v.rules().Policy())
		in := members.byMember(slices.Sorted(maps.Keys(members)))
		out.NextPageToken, err = v.page(req, policy.KindUser, people.known(), func(subject string) {
			account := people.account(subject)
			out.Users = append(out.Users, &adminv1.User{
				Name: strings.TrimPrefix(subject, policy.KindUser), InHtpasswd: people.inFile(subject), Disabled: people.off(subject),
				Source: account.GetSource(), Absent: account.GetAbsent(), Groups: distinct(slices.Concat(in[subject], people.named(account))),
				Tokens: int32(len(people.live(subject))), LastUsed: wallTime(max(people.used[subject], account.GetLastUsed())),
			})
		})
		return err
	})
}
