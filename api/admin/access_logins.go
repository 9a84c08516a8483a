package admin

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Elsewhere describes this node's external identity providers: OIDC issuers and LDAP directories.
type Elsewhere interface {
	// Sources returns the names of the login methods other than the htpasswd file.
	Sources() []string
	// CheckTrust returns an error if no ID token could satisfy a robot's trust mapping.
	CheckTrust(issuer string, claims map[string][]string) error
}

// loginMethods describes how users log in to this node.
type loginMethods struct {
	required      bool
	tokenServer   bool
	hasUser       func(string) bool
	readUsers     func() []string
	htpasswdUsers func() []string
	sources       []string
	providers     Elsewhere
	local         LocalUsers
}

func (c Config) loginMethods() loginMethods {
	l := loginMethods{required: c.Users != nil, hasUser: c.HasUser, providers: c.Elsewhere, local: c.LocalUsers}
	l.tokenServer = c.HasTokenServer
	if c.Users != nil {
		l.readUsers, l.htpasswdUsers = sync.OnceValue(c.Users), c.HtpasswdUsers
	}
	if c.Elsewhere != nil {
		l.sources = c.Elsewhere.Sources()
	}
	return l
}

// users returns the sorted names of the local and htpasswd users. The first call reads every local user.
func (l loginMethods) users() []string {
	if l.readUsers == nil {
		return nil
	}
	return l.readUsers()
}

// subjects returns the local and htpasswd users as subjects, such as "user:ann".
func (l loginMethods) subjects() (out []string) {
	for _, user := range l.users() {
		out = append(out, policy.KindUser+user)
	}
	return out
}

// inHtpasswd reports whether a subject matches login:htpasswd, which includes the local users.
func (l loginMethods) inHtpasswd(subject string) bool {
	name := strings.TrimPrefix(subject, policy.KindUser)
	if l.hasUser != nil {
		return l.hasUser(name)
	}
	_, found := slices.BinarySearch(l.users(), name)
	return found
}

// isUnknownSource reports whether principal names a login method that this node does not have.
func (l loginMethods) isUnknownSource(principal string) bool {
	source, isLogin := strings.CutPrefix(principal, policy.KindLogin)
	return isLogin && principal != policy.Htpasswd && !slices.Contains(l.sources, source)
}

// unknownUserText and unknownGroupText complete a message about an unknown user, or a group without known members.
func (l loginMethods) unknownUserText() string {
	if len(l.sources) > 0 {
		return "has not logged in by " + joinFirst(l.sources) + " yet"
	}
	return "is not a local or htpasswd user"
}

func (l loginMethods) unknownGroupText() string {
	if len(l.sources) > 0 {
		return "has no member who has logged in yet"
	}
	return "is not defined"
}

// warnings returns a warning if the node requires no login.
func (l loginMethods) warnings() []string {
	if l.required {
		return nil
	}
	return []string{"this node has no authentication (auth: none), so rules and secrets have no effect here; protections still apply"}
}

// tokenServerWarnings returns the warning for a review or revocation of access if a token server grants access too.
func (l loginMethods) tokenServerWarnings() []string {
	if !l.tokenServer {
		return nil
	}
	return []string{"this does not cover the token server (auth.token), which grants access on its own: review or revoke that access there"}
}

// checkTrusts rejects a new trust mapping that no ID token could satisfy. Existing mappings are not checked, so that
// permissions can always be removed.
func (l loginMethods) checkTrusts(before *policy.Rules, next *metav1.Policy) error {
	for _, robot := range next.GetRobots() {
		old := before.Robot(policy.KindRobot + robot.GetName()).GetTrust()
		for _, t := range robot.GetTrust() {
			if l.providers == nil || slices.ContainsFunc(old, func(was *metav1.Trust) bool { return proto.Equal(was, t) }) {
				continue
			}
			if err := l.providers.CheckTrust(t.GetIssuer(), policy.ClaimsOf(t)); err != nil {
				return invalidField(metav1.Noun_NOUN_POLICY, "robots", "%q: trust: %v", robot.GetName(), err)
			}
		}
	}
	return nil
}

func issuersOf(robot *metav1.Robot) (names []string) {
	for _, t := range robot.GetTrust() {
		names = append(names, t.GetIssuer())
	}
	return distinct(names)
}

func formatTrust(t *metav1.Trust) string {
	words := []string{t.GetIssuer()}
	for _, c := range t.GetClaims() {
		words = append(words, fmt.Sprintf("%s=%q", c.GetName(), c.GetValues()))
	}
	return strings.Join(words, " ")
}
