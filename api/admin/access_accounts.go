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

// accounts describes the subjects that can log in, according to one view of the state and this node's htpasswd file.
type accounts struct {
	loginMethods
	state    meta.Access
	rules    *policy.Rules
	disabled map[string]*metav1.Stamp
	// secrets holds each subject's generated secrets, oldest first. lastUsed is the last use of any credential, including
	// passwords. It and now are in Unix nanoseconds.
	secrets  map[string][]meta.SecretItem
	lastUsed map[string]int64
	now      int64
	// authors caches the author of each policy revision that was looked up.
	authors map[uint64]string
}

func readAccounts(state meta.Access, users func() loginMethods) (accounts, error) {
	return readAccountsOf(state, users, "")
}

// readAccountsOf is like readAccounts, but reads only the secrets of the given subjects. An empty subject selects all.
func readAccountsOf(state meta.Access, users func() loginMethods, subjects ...string) (a accounts, err error) {
	a = accounts{
		state: state, rules: state.Rules(), now: time.Now().UnixNano(),
		secrets: map[string][]meta.SecretItem{}, lastUsed: map[string]int64{}, authors: map[uint64]string{},
	}
	if users != nil {
		a.loginMethods = users()
	}
	if a.disabled, err = state.Disabled(); err != nil {
		return a, err
	}
	for _, subject := range subjects {
		err = cmp.Or(err, state.EachSecret(subject, func(s meta.SecretItem) bool {
			a.lastUsed[s.Subject] = max(a.lastUsed[s.Subject], s.GetLastUsed())
			if !s.Password() {
				a.secrets[s.Subject] = append(a.secrets[s.Subject], s)
			}
			return true
		}))
	}
	for _, list := range a.secrets {
		slices.SortFunc(list, func(a, b meta.SecretItem) int {
			return cmp.Compare(a.GetCreated().GetIndex(), b.GetCreated().GetIndex())
		})
	}
	return a, err
}

// validSecrets returns the subject's secrets that are neither expired nor revoked.
func (a accounts) validSecrets(subject string) []meta.SecretItem {
	return filter(a.secrets[subject], func(s meta.SecretItem) bool { return !s.Ended(a.now) })
}

// knownSubjects returns the subjects that appear in the htpasswd file, the policy, a secret or an account, or that are
// disabled. It also includes the policy's other principals, such as groups.
func (a accounts) knownSubjects() []string {
	return slices.Concat(
		a.subjects(),
		a.state.Accounts(),
		principalsOf(a.rules.Policy()),
		slices.Collect(maps.Keys(a.lastUsed)),
		slices.Collect(maps.Keys(a.disabled)),
	)
}

// isDisabled reports whether a subject was disabled, or is a robot that was removed from the policy.
func (a accounts) isDisabled(subject string) bool {
	return a.disabled[subject] != nil || a.rules.Robot(subject).GetRetired()
}

// loginProblem returns the reason why a subject cannot log in, or "" if it can.
func (a accounts) loginProblem(subject string) string {
	switch {
	case a.isUnknownUser(subject):
		return a.unknownUserText()
	case strings.HasPrefix(subject, policy.KindRobot) && len(a.validSecrets(subject)) == 0 && len(a.rules.Robot(subject).GetTrust()) == 0:
		return "has no valid secret"
	}
	return ""
}

// lastUseDelay is the longest delay before the use of a secret is recorded.
const lastUseDelay = 10 * time.Second

// describeSecrets returns a subject's secrets for the API. A replaced secret is reported as expiring soon only if it has
// been used since it was replaced.
func (a accounts) describeSecrets(subject string) (out []*adminv1.Secret) {
	live := a.validSecrets(subject)
	for _, s := range a.secrets[subject] {
		state, warnOfExpiry := "active", !s.GetTraded()
		switch {
		case s.GetRevoked() != nil:
			state, warnOfExpiry = "revoked", false
		case s.Ended(a.now):
			state, warnOfExpiry = "expired", false
		case s.GetSource() != "" && a.state.Account(subject).GetAbsent():
			state, warnOfExpiry = "suspended", false
		case a.rules.Robot(subject) != nil && s.ID != live[len(live)-1].ID:
			state, warnOfExpiry = "replaced", s.GetLastUsed() > live[len(live)-1].GetCreated().GetWallTime()+int64(lastUseDelay)
		}
		out = append(out, &adminv1.Secret{
			Subject:     subject,
			Id:          s.ID,
			Description: s.GetDescription(),
			State:       state,
			Limit:       s.GetLimit(),
			Created:     stampTime(s.GetCreated()),
			CreatedBy:   s.GetCreated().GetActor(),
			Expires:     timestampOf(s.GetExpires()),
			LastUsed:    timestampOf(s.GetLastUsed()),
			ExpiresSoon: warnOfExpiry && !a.isDisabled(subject) && s.GetExpires() != 0 && s.GetExpires()-a.now <= policy.ExpiresSoon,
		})
	}
	return out
}

// Expiring returns the secrets that expire soon and warrant a warning, earliest first.
func Expiring(state meta.Access) (out []*adminv1.Secret, err error) {
	a, err := readAccounts(state, nil)
	for subject := range a.secrets {
		out = append(out, filter(a.describeSecrets(subject), (*adminv1.Secret).GetExpiresSoon)...)
	}
	slices.SortFunc(out, func(a, b *adminv1.Secret) int { return a.GetExpires().AsTime().Compare(b.GetExpires().AsTime()) })
	return out, err
}

// viewAccounts is like viewAsCaller, and also passes the accounts of that view to fn.
func (a *accessService) viewAccounts(ctx context.Context, repository string, fn func(callerView, accounts) error) error {
	return viewAsCaller(ctx, a.ledger, repository, func(v callerView) error {
		known, err := readAccounts(v.Access(), a.logins)
		if err != nil {
			return err
		}
		return fn(v, known)
	})
}

// pageRequest is a request for one page of a list.
type pageRequest interface {
	GetPageSize() int32
	GetPageToken() string
}

// pageSubjects calls each for one page of the subjects of the given kind that the caller may see. It returns the next
// page token.
func (v callerView) pageSubjects(req pageRequest, kind string, subjects []string, each func(subject string)) (next string, err error) {
	n, err := pageSize(req.GetPageSize())
	if err != nil {
		return "", err
	}
	subjects = filter(distinct(subjects), func(s string) bool {
		return strings.HasPrefix(s, kind) && s > req.GetPageToken() && v.maySeeSecrets(s)
	})
	slices.Sort(subjects)
	if len(subjects) > n {
		subjects, next = subjects[:n], subjects[n-1]
	}
	for _, subject := range subjects {
		each(subject)
	}
	return next, nil
}

// maySeeSecrets reports whether the caller may know which secrets a subject has.
func (v callerView) maySeeSecrets(subject string) bool {
	return subject == v.id.Subject || v.rights.Allows(policy.Review, v.rules().Owner(subject)...)
}

func (a *accessService) ListRobots(ctx context.Context, req *adminv1.ListRobotsRequest) (*adminv1.ListRobotsResponse, error) {
	out := &adminv1.ListRobotsResponse{}
	if err := checkProject(req.GetProject()); err != nil {
		return nil, err
	}
	var pattern string
	if req.GetProject() != "" {
		pattern = policy.ProjectPattern(req.GetProject())
	}
	return out, viewAsCaller(ctx, a.ledger, pattern, func(v callerView) error {
		subjects, err := v.visibleRobots(req)
		if err != nil {
			return err
		}
		var page []string
		addToPage := func(subject string) { page = append(page, subject) }
		if out.NextPageToken, err = v.pageSubjects(req, policy.KindRobot, subjects, addToPage); err != nil {
			return err
		}
		known, err := readAccountsOf(v.Access(), a.logins, page...)
		for _, subject := range page {
			r := v.rules().Robot(subject)
			robot := &adminv1.Robot{
				Name: r.GetName(), Description: r.GetDescription(), From: r.GetFrom(), Issuers: issuersOf(r),
				Disabled: known.isDisabled(subject), Retired: r.GetRetired(), Secrets: known.describeSecrets(subject),
			}
			v.describeProjectAccess(robot)
			out.Robots = append(out.Robots, robot)
		}
		return err
	})
}

func (a *accessService) ListTokens(ctx context.Context, req *adminv1.ListTokensRequest) (*adminv1.ListTokensResponse, error) {
	out := &adminv1.ListTokensResponse{}
	return out, viewAsCaller(ctx, a.ledger, "", func(v callerView) error {
		subjects := []string{policy.KindUser + req.GetUser()}
		var only string
		if !v.rights.Allows(policy.Review, policy.Everything) {
			only = v.id.Subject
		} else if req.GetUser() != "" {
			only = subjects[0]
		}
		known, err := readAccountsOf(v.Access(), a.logins, only)
		if err != nil {
			return err
		}
		if req.GetUser() == "" {
			subjects = slices.Collect(maps.Keys(known.secrets))
		} else if !v.maySeeSecrets(subjects[0]) {
			return v.authorize(policy.Review, policy.Everything)
		} else if err := v.checkNameCase(known.loginMethods, subjects[0]); err != nil {
			return err
		}
		out.NextPageToken, err = v.pageSubjects(req, policy.KindUser, subjects, func(subject string) {
			out.Tokens = append(out.Tokens, known.describeSecrets(subject)...)
		})
		return err
	})
}
