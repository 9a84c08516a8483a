package admin

import (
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

// Values of LocalUser.state and LocalUser.second_factor.
const (
	userActive     = "active"
	userInvited    = "invited"
	userExpired    = "expired"
	factorNone     = "none"
	factorRequired = "required"
	factorEnrolled = "enrolled"
	undecryptable  = "undecryptable"
)

func (a *accessService) ListUsers(ctx context.Context, req *adminv1.ListUsersRequest) (*adminv1.ListUsersResponse, error) {
	out := &adminv1.ListUsersResponse{}
	return out, a.viewAccounts(ctx, policy.Everything, func(v callerView, known accounts) (err error) {
		members := groupsOf(v.rules().Policy())
		in := members.byMember(slices.Sorted(maps.Keys(members)))
		out.NextPageToken, err = v.pageSubjects(req, policy.KindUser, known.selectUsers(req), func(subject string) {
			out.Users = append(out.Users, known.describeUser(subject, in[subject]))
		})
		return err
	})
}

// selectUsers returns known subjects that pass the filters of a request, including all that its page needs.
func (a accounts) selectUsers(req *adminv1.ListUsersRequest) []string {
	query, named := strings.ToLower(req.GetQuery()), policy.KindUser+req.GetName()
	matches := func(subject string, u *metav1.User) bool {
		texts := []string{strings.TrimPrefix(subject, policy.KindUser), u.GetFullName(), u.GetEmail()}
		hasQuery := slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(strings.ToLower(text), query) })
		return hasQuery && (!req.GetNeedsReset() || a.needsReset(subject, u))
	}
	switch {
	case req.GetName() != "":
		return filter([]string{named}, func(subject string) bool { return a.isKnown(subject) && matches(subject, a.state.User(subject)) })
	case query == "" && !req.GetNeedsReset():
		return a.knownSubjectsAfter(max(req.GetPageToken(), policy.KindUser), subjectsNeeded(req))
	}
	local := map[string]bool{}
	_ = a.state.EachUser(func(subject string, u *metav1.User) bool { // viewAsCaller returns the View's error
		if subject > req.GetPageToken() && matches(subject, u) {
			local[subject] = true
		}
		return true
	})
	return filter(a.knownSubjects(), func(subject string) bool { return local[subject] || matches(subject, nil) })
}

// needsReset reports whether a local user, which may be nil, cannot log in until an admin resets a credential.
func (a accounts) needsReset(subject string, u *metav1.User) bool {
	switch {
	case u == nil || a.local == nil:
		return false
	case u.GetTotp() != nil && !a.local.CanDecrypt(u.GetTotp().GetSealed()):
		return true
	case u.GetPassword() != nil:
		return !a.local.CanDecrypt(u.GetPassword().GetSealed())
	}
	return a.state.PasswordLink(subject).GetExpires() <= a.now
}

// describeUser returns a user for the API. groups are the user's groups in the access policy.
func (a accounts) describeUser(subject string, groups []string) *adminv1.User {
	account, local := a.externalAccount(subject), a.state.User(subject)
	return &adminv1.User{
		Name:       strings.TrimPrefix(subject, policy.KindUser),
		InHtpasswd: local == nil && a.inHtpasswd(subject),
		Disabled:   a.isDisabled(subject),
		Source:     account.GetSource(),
		Absent:     account.GetAbsent(),
		Groups:     distinct(slices.Concat(groups, a.referencedGroups(account))),
		Tokens:     int32(len(a.validSecrets(subject))),
		LastUsed:   timestampOf(max(a.secretsOf(subject).lastUsed, account.GetLastUsed(), local.GetLastUsed())),
		Local:      describeLocalUser(a.state, a.local, subject),

		RenamedTo:    strings.TrimPrefix(a.state.RenamedTo(subject), policy.KindUser),
		AwaitsLogin:  account != nil && account.GetId() == "",
		LoginOverdue: meta.LoginOverdue(account, time.Now().UnixNano()),
	}
}

// describeLocalUser returns nil if subject is not a local user, or if the node has no logins.
func describeLocalUser(state meta.Access, local LocalUsers, subject string) *adminv1.LocalUser {
	u := state.User(subject)
	if u == nil || local == nil {
		return nil
	}
	out := &adminv1.LocalUser{
		FullName:        u.GetFullName(),
		Email:           u.GetEmail(),
		RecoveryCodes:   int32(len(u.GetTotp().GetRecoverySha256())),
		Created:         stampTime(u.GetCreated()),
		CreatedBy:       u.GetCreated().GetActor(),
		PasswordChanged: timestampOf(u.GetPassword().GetChanged().GetWallTime()),
		LinkExpires:     timestampOf(state.PasswordLink(subject).GetExpires()),
	}
	switch {
	case u.GetPassword() != nil && local.CanDecrypt(u.GetPassword().GetSealed()):
		out.State = userActive
	case u.GetPassword() != nil:
		out.State = undecryptable
	case out.GetLinkExpires().AsTime().After(time.Now()):
		out.State = userInvited
	default:
		out.State = userExpired
	}
	switch {
	case u.GetTotp() != nil && local.CanDecrypt(u.GetTotp().GetSealed()):
		out.SecondFactor = factorEnrolled
	case u.GetTotp() != nil:
		out.SecondFactor = undecryptable
	case local.RequiresTOTP(state, subject):
		out.SecondFactor = factorRequired
	default:
		out.SecondFactor = factorNone
	}
	return out
}
