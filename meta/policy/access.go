// Package policy judges who may do what: pure functions of a metav1.Policy, without state, clock or network.
//
// Rules grant roles on patterns of repositories, and only add to each other. Protections take from that: each one that
// matches a tag must agree before the tag is moved or deleted. Compile makes a policy quick to ask, Rules.For answers one
// caller's Rights, and Rights.Apply computes the next revision.
//
// The replicated state is changed by these answers, so giving another one needs a new command version. Their words may change.
//
// It does not find out who somebody is, and it knows no tags or manifests: package meta says whether a push is a move.
package policy

import (
	"net/netip"
	"slices"
)

// Identity is who asks, as the door found out.
type Identity struct {
	// Name is what logs and events call them; empty for anonymous.
	Name string
	// Method is how: anonymous, htpasswd, ldap, oidc, personal, robot, workload, foreign, socket, scan.
	Method string
	// Groups are those that the way in knows of, beside the policy's own.
	Groups []string

	// Subject is who rules are asked about: user:ann, robot:ci or Anonymous. Empty: no rule limits the caller, as on the
	// operators' socket and without a login. Protections hold all the same.
	Subject string
	// Secret is the id of the row that the login rests on, and Issued the log index at which that was made. Empty: none.
	Secret string
	Issued uint64
	// Source knows a user: SourceLDAP or an issuer's name. Empty: the htpasswd file. Without a Secret, Issued is their account's.
	Source string
	// Trust is the id of the mapping by which an ID token is a robot's.
	Trust string
	// Session is the id of the console's session that the caller is in. Empty: none.
	Session string
	// TokensUntil is the latest expiry of a personal token that the caller makes, in Unix nanoseconds; 0: any.
	TokensUntil int64
	// Grants are all that a subject of KindForeign may do.
	Grants []Access
	// Address is the client's own; zero where only a balancer's is known.
	Address netip.Addr
	// Time is when the request began, in Unix nanoseconds.
	Time int64
	// Scopes are what a registry token was asked for. Nil: the caller brought none.
	Scopes []Access
	// Judged is the log index of the state by which the door allowed what was asked; 0: by none.
	Judged uint64
	// Rule is the one that allowed it there.
	Rule string
	// Warning is what the caller should be told with each answer: that their secret expires soon.
	Warning string
	// Image is the digest of the one image that a login of MethodScan may pull.
	Image string
}

// InScope says whether the caller's token, if there is one, was asked for this.
func (id Identity) InScope(a Access) bool { return id.Scopes == nil || slices.Contains(id.Scopes, a) }

// SourceLDAP is the directory, as Identity.Source and as the Method of a login with its password. MethodOIDC is that of a
// personal token which was given for an ID token.
const (
	SourceLDAP = "ldap"
	MethodOIDC = "oidc"
)

// MethodScan is the login of a scanner with the right to one image, and KindScanner begins its Subject. No rule can name one.
const (
	MethodScan  = "scan"
	KindScanner = "scanner:"
)

// Verb is what somebody wants to do with a repository.
type Verb string

// The verbs of the distribution token specification, and those of the operators' API.
const (
	Pull   Verb = "pull"
	Push   Verb = "push"
	Delete Verb = "delete"
	// List is seeing a repository in the catalog.
	List Verb = "list"
	// Pin is keeping an image from being deleted, for a time.
	Pin Verb = "pin"
	// Review is reading rules and who has which secrets; on Everything, also how the cluster is.
	Review Verb = "review"
	// Administer is changing rules and robots and removing repositories; on Everything, also running the cluster.
	Administer Verb = "administer"
)

// Access is one thing that is asked for.
type Access struct {
	// Repository is a name, a pattern (all that it matches), or empty (any repository at all).
	Repository string
	Verb       Verb
}

// Role is a name for verbs.
type Role struct {
	Name  string
	Verbs []Verb
}

var roles = []Role{
	{"viewer", []Verb{List, Pull}},
	{"developer", []Verb{List, Pull, Push}},
	{"maintainer", []Verb{List, Pull, Push, Delete, Pin}},
	{"admin", []Verb{List, Pull, Push, Delete, Pin, Review, Administer}},
	{"auditor", []Verb{List, Review}},
	{"pinner", []Verb{List, Pin}},
}

// Roles is the table of all roles. It must not be changed.
func Roles() []Role { return roles }

// RoleHas says whether a role has a verb; one that does not exist has none.
func RoleHas(role string, verb Verb) bool {
	i := slices.IndexFunc(roles, func(r Role) bool { return r.Name == role })
	return i >= 0 && slices.Contains(roles[i].Verbs, verb)
}

// The words of who. A kind is followed by a name.
const (
	KindUser  = "user:"
	KindRobot = "robot:"
	KindGroup = "group:"
	// KindLogin is followed by a source, and means all its users.
	KindLogin = "login:"
	// KindForeign is whom a foreign token server names. No rule means them.
	KindForeign = "foreign:"
	// Passerby is a visitor of the console in a registry without logins. Like any of KindForeign they have their Grants alone.
	Passerby = KindForeign
	// Everybody is whoever has logged in.
	Everybody = "everybody"
	// Anonymous is whoever has not. What a rule grants them it grants all: logging in takes nothing away.
	Anonymous = "anonymous"
	// Htpasswd is every user of the htpasswd file.
	Htpasswd = "login:htpasswd"
	// Nobody stands alone, in a protection.
	Nobody = "nobody"
)
