package admin

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Elsewhere is what the door knows of issuers and directories.
type Elsewhere interface {
	// Sources are the ways by which people log in besides the htpasswd file.
	Sources() []string
	// CheckTrust says why nobody would get in by a mapping.
	CheckTrust(issuer string, claims map[string][]string) error
}

// logins are the ways into this node, if it asks for a login. users are those of its file, sorted.
type logins struct {
	login          bool
	users, sources []string
	elsewhere      Elsewhere
}

func (c Config) logins() logins {
	l := logins{login: c.Users != nil, elsewhere: c.Elsewhere}
	if c.Users != nil {
		l.users = c.Users()
	}
	if c.Elsewhere != nil {
		l.sources = c.Elsewhere.Sources()
	}
	return l
}

// subjects are the users with their kind.
func (l logins) subjects() (out []string) {
	for _, user := range l.users {
		out = append(out, policy.KindUser+user)
	}
	return out
}

func (l logins) inFile(subject string) bool {
	_, found := slices.BinarySearch(l.users, strings.TrimPrefix(subject, policy.KindUser))
	return found
}

// lacks says whether a word names a way to log in that is none of these.
func (l logins) lacks(who string) bool {
	source, isLogin := strings.CutPrefix(who, policy.KindLogin)
	return isLogin && who != policy.Htpasswd && !slices.Contains(l.sources, source)
}

// notHere is what is said of a stranger, and undefined of a group without known members.
func (l logins) notHere() string {
	if len(l.sources) > 0 {
		return "has not logged in by " + some(l.sources) + " yet"
	}
	return "is not in this node's htpasswd file"
}

func (l logins) undefined() string {
	if len(l.sources) > 0 {
		return "has no member who has logged in yet"
	}
	return "is not defined"
}

// warnings tells of a node without a login.
func (l logins) warnings() []string {
	if l.login {
		return nil
	}
	return []string{"this node has no authentication (auth: none), so rules and secrets have no effect here; protections still apply"}
}

// checkTrusts refuses a new mapping by which nobody would get in. Old ones may stay, so that rights can always be taken away.
func (l logins) checkTrusts(before *policy.Rules, next *metav1.Policy) error {
	for _, robot := range next.GetRobots() {
		old := before.Robot(policy.KindRobot + robot.GetName()).GetTrust()
		for _, t := range robot.GetTrust() {
			if l.elsewhere == nil || slices.ContainsFunc(old, func(was *metav1.Trust) bool { return proto.Equal(was, t) }) {
				continue
			}
			if err := l.elsewhere.CheckTrust(t.GetIssuer(), policy.ClaimsOf(t)); err != nil {
				return invalid(metav1.Noun_NOUN_POLICY, "robots: %q: trust: %v", robot.GetName(), err)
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

func trustInWords(t *metav1.Trust) string {
	words := []string{t.GetIssuer()}
	for _, c := range t.GetClaims() {
		words = append(words, fmt.Sprintf("%s=%q", c.GetName(), c.GetValues()))
	}
	return strings.Join(words, " ")
}
