package admin

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// accounts describes the subjects that can log in, according to one view of the state and this node's htpasswd file. It
// reads on demand, so it is valid only while that view is open.
type accounts struct {
	loginMethods
	state    meta.Access
	rules    *policy.Rules
	disabled map[string]*metav1.Stamp
	// secrets caches the results of secretsOf.
	secrets map[string]subjectSecrets
	// now is in Unix nanoseconds.
	now int64
	// revisions caches the results of trustRevision.
	revisions map[uint64]*metav1.Policy
}

type subjectSecrets struct {
	// generated omits passwords, and has the oldest secret first.
	generated []meta.SecretItem
	// lastUsed is the last use of any credential, including passwords, in Unix nanoseconds.
	lastUsed int64
}

func readAccounts(state meta.Access, users func() loginMethods) (a accounts, err error) {
	a = accounts{
		state: state, rules: state.Rules(), now: time.Now().UnixNano(), secrets: map[string]subjectSecrets{},
		revisions: map[uint64]*metav1.Policy{},
	}
	if users != nil {
		a.loginMethods = users()
	}
	a.disabled, err = state.Disabled()
	return a, err
}

func (a accounts) secretsOf(subject string) subjectSecrets {
	found, cached := a.secrets[subject]
	if cached || a.secrets == nil || subject == "" {
		return found
	}
	_ = a.state.EachSecret(subject, func(s meta.SecretItem) bool { // viewAsCaller returns the View's error
		if s.MarkedLine() == "" {
			found.lastUsed = max(found.lastUsed, s.GetLastUsed())
		}
		if !s.Password() {
			found.generated = append(found.generated, s)
		}
		return true
	})
	slices.SortFunc(found.generated, func(a, b meta.SecretItem) int {
		return cmp.Compare(a.GetCreated().GetIndex(), b.GetCreated().GetIndex())
	})
	a.secrets[subject] = found
	return found
}

// secretOwners returns the first n subjects of a kind, after the given subject, that have a generated secret.
func (a accounts) secretOwners(kind, after string, n int) (owners []string) {
	after = max(after, kind)
	for {
		batch := a.state.SubjectsWithSecrets(after, defaultPageSize)
		for _, after = range batch {
			if len(owners) == n || !strings.HasPrefix(after, kind) {
				return owners
			}
			if len(a.secretsOf(after).generated) > 0 {
				owners = append(owners, after)
			}
		}
		if len(batch) < defaultPageSize {
			return owners
		}
	}
}

// validSecrets returns the subject's secrets that are neither expired nor revoked.
func (a accounts) validSecrets(subject string) []meta.SecretItem {
	return filter(a.secretsOf(subject).generated, func(s meta.SecretItem) bool { return !s.Ended(a.now) })
}

// knownSubjects returns the subjects that appear in the htpasswd file, the policy, a secret or an account, or that are
// disabled. It also includes the policy's other principals, such as groups.
func (a accounts) knownSubjects() []string { return a.knownSubjectsAfter("", math.MaxInt) }

// knownSubjectsAfter returns a part of knownSubjects that includes the first n subjects after the given one.
func (a accounts) knownSubjectsAfter(after string, n int) []string {
	var users []string
	if a.htpasswdUsers == nil {
		users = a.subjects()
	} else {
		users = a.state.UsersAfter(after, n)
		for _, name := range a.htpasswdUsers() {
			users = append(users, policy.KindUser+name)
		}
	}
	return slices.Concat(
		users,
		a.state.AccountsAfter(after, n),
		a.state.FormerNamesAfter(after, n),
		a.state.ReservedHtpasswdNames(),
		principalsOf(a.rules.Policy()),
		a.state.SubjectsWithSecrets(after, n),
		slices.Collect(maps.Keys(a.disabled)),
	)
}

// isKnown reports whether knownSubjects has a user. It reads all subjects only for a user who cannot log in.
func (a accounts) isKnown(user string) bool {
	return a.inHtpasswd(user) || a.state.Account(user) != nil || slices.Contains(a.knownSubjects(), user)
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
	for _, s := range a.secretsOf(subject).generated {
		state, warnOfExpiry := "active", !s.GetTraded()
		switch {
		case s.GetRevoked() != nil:
			state, warnOfExpiry = "revoked", false
		case s.Ended(a.now):
			state, warnOfExpiry = "expired", false
		case s.GetSource() != "" && a.state.Account(subject).GetAbsent(), a.state.RequiredLine(s, "") != "",
			a.state.CheckTokenSignOn(s, a.now) != nil:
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
			ExpiresSoon: warnOfExpiry && !a.isDisabled(subject) && a.expiresSoon(s),
		})
	}
	return out
}

func (a accounts) expiresSoon(s meta.SecretItem) bool {
	return s.GetExpires() != 0 && s.GetExpires()-a.now <= policy.ExpiresSoon
}

// Expiring returns the secrets that expire soon and warrant a warning, earliest first.
func Expiring(state meta.Access) (out []*adminv1.Secret, err error) {
	a, err := readAccounts(state, nil)
	if err != nil {
		return nil, err
	}
	var described string
	err = state.EachSecret("", func(s meta.SecretItem) bool {
		if s.Subject != described && a.expiresSoon(s) && !s.Ended(a.now) {
			described = s.Subject
			out = append(out, filter(a.describeSecrets(s.Subject), (*adminv1.Secret).GetExpiresSoon)...)
		}
		return true
	})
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

// subjectsNeeded returns the number of subjects that fill a page and show whether another follows.
func subjectsNeeded(req pageRequest) int {
	n, _ := pageSize(req.GetPageSize()) // pageSubjects returns the error
	return n + 1
}

// pageSubjects calls each for one page of the subjects of the given kind that the caller may see. It returns the next
// page token.
func (v callerView) pageSubjects(req pageRequest, kind string, subjects []string, each func(subject string)) (next string, err error) {
	n, err := pageSize(req.GetPageSize())
	if err != nil {
		return "", err
	}
	subjects = filter(subjects, func(s string) bool { return strings.HasPrefix(s, kind) && s > req.GetPageToken() })
	slices.Sort(subjects)
	var last string
	for _, subject := range slices.Compact(subjects) {
		if !v.maySeeSecrets(subject) {
			continue
		}
		if n == 0 {
			return last, nil
		}
		each(subject)
		last, n = subject, n-1
	}
	return "", nil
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
		known, err := readAccounts(v.Access(), a.logins)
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
	return out, a.viewAccounts(ctx, "", func(v callerView, known accounts) (err error) {
		subjects := []string{policy.KindUser + req.GetUser()}
		if req.GetUser() == "" && v.rights.Allows(policy.Review, policy.Everything) {
			subjects = known.secretOwners(policy.KindUser, req.GetPageToken(), subjectsNeeded(req))
		} else if req.GetUser() == "" {
			subjects = []string{v.id.Subject}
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
