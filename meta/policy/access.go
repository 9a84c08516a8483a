// Package policy implements role-based access control as pure functions of a metav1.Policy.
//
// Rules grant roles on repository patterns and are purely additive. Protections restrict them: a tag can be moved or
// deleted only if every protection that matches it allows that. Compile indexes a policy, Rules.For returns a caller's
// Rights, and Rights.Apply computes the next revision of the policy. Rules.WithProjects adds the members, robots and
// protections of projects, which Rights.Apply never changes.
//
// # Guarantees
//
//   - The package is deterministic. It has no state and uses neither the clock nor the network.
//   - The replicated state depends on its decisions, so changing a decision requires a new command version.
//
// # Non-guarantees
//
//   - The text of error messages may change.
//   - It does not authenticate callers.
//   - It does not look up tags or manifests. Package meta determines whether a push moves a tag.
package policy

import (
	"net/netip"
	"slices"
)

// Identity describes the caller of a request, as determined by authentication.
type Identity struct {
	// Name identifies the caller in logs and events. It is empty for an anonymous caller.
	Name string
	// Method is the authentication method: anonymous, local, htpasswd, ldap, oidc, personal, robot, workload, foreign, socket or
	// scan.
	Method string
	// Groups are the groups reported by the identity provider, in addition to those defined in the policy.
	Groups []string

	// Subject is the name that rules are matched against: user:ann, robot:ci or Anonymous. If it is empty, as on the
	// admin socket or when authentication is disabled, no rule limits the caller. Protections still apply.
	Subject string
	// Secret is the ID of the stored secret that the caller logged in with, if any. Issued is the log index at which it
	// was created.
	Secret string
	Issued uint64
	// Source is the user's identity provider: SourceLDAP, the name of an issuer, or empty for local users and the
	// htpasswd file. If Secret is empty, Issued refers to the user's account, or is the generation of a local user.
	Source string
	// Unrecorded is true for a directory login at a standby, which cannot update accounts. Groups then replaces the account.
	Unrecorded bool
	// Trust is the ID of the trust mapping that mapped the caller's ID token to a robot.
	Trust string
	// Workload is the SPIFFE ID or certificate subject that was mapped to a robot. It is used only for the audit log.
	Workload string
	// Session is the ID of the caller's web console session, if any.
	Session string
	// TokensUntil is the latest expiry allowed for personal tokens that the caller creates, in Unix nanoseconds. Zero
	// means no limit.
	TokensUntil int64
	// Grants are the only permissions of a KindForeign subject.
	Grants []Access
	// Address is the client's IP address. It is zero if only the address of a load balancer is known.
	Address netip.Addr
	// Time is when the request began, in Unix nanoseconds.
	Time int64
	// Scopes are the scopes requested for the caller's registry token. It is nil if the caller presented no token.
	Scopes []Access
	// Judged is the log index of the state against which the request was authorized, or 0 if no state was consulted.
	Judged uint64
	// Rule is the name of the rule that authorized the request.
	Rule string
	// Warning is sent to the caller with every response. It announces that the caller's secret expires soon.
	Warning string
	// Image is the digest of the only image that a MethodScan login may pull.
	Image string
}

// InScope reports whether the scopes of the caller's token include a. It returns true if the caller has no token.
func (id Identity) InScope(a Access) bool { return id.Scopes == nil || slices.Contains(id.Scopes, a) }

// SourceLDAP is the Identity.Source of LDAP users and the Identity.Method of a login with an LDAP password. MethodOIDC is
// the Identity.Method of a user who logged in through OIDC, either in the console or with a personal token that was
// issued in exchange for an ID token.
const (
	SourceLDAP = "ldap"
	MethodOIDC = "oidc"
)

// MethodLocal is the Identity.Method of a login with the password of a local user.
const MethodLocal = "local"

// MethodScan is the Identity.Method of a scanner that may pull a single image, and KindScanner is the prefix of its
// Subject. Rules cannot refer to scanners.
const (
	MethodScan  = "scan"
	KindScanner = "scanner:"
)

// Verb is an action on a repository.
type Verb string

// The actions of the distribution token specification, followed by those of the admin API.
const (
	Pull   Verb = "pull"
	Push   Verb = "push"
	Delete Verb = "delete"
	// List allows seeing a repository in the catalog.
	List Verb = "list"
	// Pin allows protecting an image from deletion for a limited time.
	Pin Verb = "pin"
	// Review allows reading rules and listing secrets. On Everything, it also allows reading the cluster's status.
	Review Verb = "review"
	// Administer allows changing rules and robots and removing repositories. On Everything, it also allows operating the
	// cluster.
	Administer Verb = "administer"
)

// Access is a requested action on a repository.
type Access struct {
	// Repository is a name, a pattern (meaning every repository that it matches), or empty (meaning at least one
	// repository).
	Repository string
	Verb       Verb
}

// Role is a named set of verbs.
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

// Roles returns all roles. The caller must not modify the result.
func Roles() []Role { return roles }

// RoleHas reports whether a role includes a verb. An unknown role includes none.
func RoleHas(role string, verb Verb) bool {
	i := slices.IndexFunc(roles, func(r Role) bool { return r.Name == role })
	return i >= 0 && slices.Contains(roles[i].Verbs, verb)
}

// The principals that rules and protections can name. A Kind constant is a prefix that is followed by a name.
const (
	KindUser  = "user:"
	KindRobot = "robot:"
	KindGroup = "group:"
	// KindLogin is followed by an identity provider and matches all of its users.
	KindLogin = "login:"
	// KindForeign marks a subject that was authenticated by an external token server. No rule matches such a subject.
	KindForeign = "foreign:"
	// Passerby is the subject of a console visitor when authentication is disabled. Like any KindForeign subject, it has
	// only its Grants.
	Passerby = KindForeign
	// Everybody matches every authenticated caller.
	Everybody = "everybody"
	// Anonymous is an unauthenticated caller. Its permissions apply to all callers, so logging in never removes access.
	Anonymous = "anonymous"
	// Htpasswd matches every local user and every user of the htpasswd file.
	Htpasswd = "login:htpasswd"
	// Nobody matches no caller. It is valid only in a protection, as the only principal of its list.
	Nobody = "nobody"
)
