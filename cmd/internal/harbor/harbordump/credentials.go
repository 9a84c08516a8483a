package harbordump

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Credentials are the credentials of a dump, in the form of the admin API.
type Credentials struct {
	RobotPrefix string
	Accounts    []*adminv1.HarborCredential
	// Remotes are the registry endpoints that have a login. Without a key, their passwords are empty.
	Remotes []Remote
	// WithoutGroups are the users of CLI secrets whose groups Harbor may have read from the provider's userinfo endpoint.
	WithoutGroups []string
	// Skipped explains the rows that cannot be imported.
	Skipped []*adminv1.CredentialOutcome
}

// Remote is a remote with its password.
type Remote struct {
	harbor.Remote
	Password string
}

func (c *Credentials) skip(kind, name, reason string) {
	c.Skipped = append(c.Skipped, &adminv1.CredentialOutcome{Kind: kind, Name: name, Outcome: "skipped", Detail: reason})
}

// Credentials returns the dump's credentials. key may be nil. See harbor.OIDCUserSubject for oidcSuffix. A CLI secret
// is skipped if its user has not been active since activeSince.
func (d *Dump) Credentials(key *Key, oidcSuffix string, activeSince time.Time) (*Credentials, error) {
	if key != nil {
		if err := d.checkKey(key); err != nil {
			return nil, err
		}
	}
	c := &Credentials{RobotPrefix: cmp.Or(d.settings["robot_name_prefix"], "robot$")}
	for _, id := range slices.Sorted(maps.Keys(d.users)) {
		u := d.users[id]
		if _, ok := d.oidcUsers[id]; ok {
			d.addCLISecret(c, u.password, key, oidcSuffix, activeSince)
		} else if d.isLocal(u) {
			c.Accounts = append(c.Accounts, u.password)
		}
	}
	for _, robot := range d.robots {
		if robot.GetHash() == "" {
			c.skip("robot", robot.GetName(), "a robot from before Harbor 2.2 has no stored secret: give its clients a new one")
			continue
		}
		c.Accounts = append(c.Accounts, robot)
	}
	for _, r := range d.registries {
		c.addRemote(r, key)
	}
	return c, nil
}

// providerComments are the comments of the users that Harbor creates for an identity provider.
var providerComments = []string{"from LDAP.", "From UAA", "By Authproxy", "Onboarded via OIDC provider"}

// isLocal reports whether Harbor accepts a user's stored password. For the users of an identity provider, Harbor stores the hash of
// a well-known placeholder, which must never be imported.
func (d *Dump) isLocal(u user) bool {
	mode := d.settings["auth_mode"]
	switch {
	case u.password.GetId() == builtInAdmin:
		return true
	case mode == "": // the mode may come from Harbor's environment
		return !slices.Contains(providerComments, u.comment)
	}
	return mode == harbor.AuthDatabase
}

// addCLISecret adds a skipped credential without its secret, so that a later import can still renew it.
func (d *Dump) addCLISecret(c *Credentials, u *adminv1.HarborCredential, key *Key, suffix string, activeSince time.Time) {
	stored := d.oidcUsers[u.GetId()]
	credential := &adminv1.HarborCredential{
		Kind: "cli-secret", Id: u.GetId(), Name: u.GetName(), Subject: harbor.OIDCUserSubject(u.GetName(), u.GetEmail(), suffix),
		Subiss: stored.subiss, Updated: stored.updated,
	}
	c.Accounts = append(c.Accounts, credential)
	if key == nil {
		return
	}
	secret, err := key.decrypt(stored.secret)
	if err != nil {
		c.skip("cli-secret", u.GetName(), err.Error())
		return
	}
	// Harbor keeps the users who have left, but rejects their secrets once the provider no longer refreshes their tokens.
	expiry, claims := readToken(key, stored.token)
	if expiry.Before(activeSince) {
		credential.IdleSince = timestamppb.New(activeSince)
	}
	if expiry.IsZero() {
		c.skip("cli-secret", u.GetName(), "Harbor has no valid OIDC token for the user, who must sign in to Harbor again")
		return
	}
	if expiry.Before(activeSince) {
		c.skip("cli-secret", u.GetName(),
			"idle since "+expiry.UTC().Format(time.DateOnly)+", so the user may have left: a longer --cli-secret-max-idle includes it")
		return
	}
	credential.Secret, credential.Groups = secret, d.groupsOf(claims)
	var issued jwt.NumericDate
	if json.Unmarshal(claims["iat"], &issued) == nil {
		credential.GroupsIssued = timestamppb.New(issued.Time())
	}
	groupsClaim := d.settings["oidc_groups_claim"]
	if groupsClaim != "" && claims[groupsClaim] == nil {
		c.WithoutGroups = append(c.WithoutGroups, u.GetName())
	}
}

// readToken returns the expiry of the token that Harbor stored at a user's last login or refresh, and the claims of its ID token.
// The expiry of an unreadable token, which Harbor rejects, is the zero time.
func readToken(key *Key, stored string) (expiry time.Time, claims map[string]json.RawMessage) {
	var token struct {
		ID     string    `json:"id_token"`
		Expiry time.Time `json:"expiry"`
	}
	text, err := key.decrypt(stored)
	if err != nil || json.Unmarshal([]byte(text), &token) != nil {
		return time.Time{}, nil
	}
	parts := strings.Split(token.ID, ".")
	if len(parts) != 3 {
		return token.Expiry, nil
	}
	payload := base64.NewDecoder(base64.RawURLEncoding, strings.NewReader(parts[1]))
	if err := json.NewDecoder(payload).Decode(&claims); err != nil {
		return token.Expiry, nil
	}
	var idExpiry jwt.NumericDate
	if token.Expiry.IsZero() && json.Unmarshal(claims["exp"], &idExpiry) == nil { // a provider need not send expires_in
		return idExpiry.Time(), claims
	}
	return token.Expiry, claims
}

// groupsOf returns the groups in the claims of an ID token, or nil if it has none.
func (d *Dump) groupsOf(claims map[string]json.RawMessage) (groups []string) {
	var listed jwt.Audience // a string or a list of strings
	if err := json.Unmarshal(claims[d.settings["oidc_groups_claim"]], &listed); err != nil {
		return nil
	}
	filter, err := regexp.Compile(d.settings["oidc_group_filter"])
	for _, group := range listed {
		// Harbor ignores an invalid filter, and does not filter the admin group.
		if err != nil || filter.MatchString(group) || group == d.settings["oidc_admin_group"] {
			groups = append(groups, group)
		}
	}
	return groups
}

func (c *Credentials) addRemote(r row, key *Key) {
	remote, err := harbor.RemoteOf(r["name"], r["type"], r["url"], r["access_key"])
	if err != nil || remote.User == "" { // `pontoon import harbor` reports the endpoints that have no equivalent
		return
	}
	var password string
	if key != nil {
		password, err = key.decrypt(r["access_secret"])
	}
	switch {
	case err != nil:
		c.skip("remote", remote.Name, err.Error())
	case key != nil && password == "":
		c.skip("remote", remote.Name, "Harbor has a user name for it, but no password")
	default:
		c.Remotes = append(c.Remotes, Remote{remote, password})
	}
}
