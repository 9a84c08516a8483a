package harbordump

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Credentials are the credentials of a dump, in the form of the admin API.
type Credentials struct {
	RobotPrefix string
	Accounts    []*adminv1.HarborCredential
	// Remotes are the registry endpoints that have a login. Without a key, their passwords are empty.
	Remotes []Remote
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

// Credentials returns the dump's credentials. key may be nil. See harbor.OIDCUserSubject for oidcSuffix.
func (d *Dump) Credentials(key *Key, oidcSuffix string) (*Credentials, error) {
	if key != nil {
		if err := d.checkKey(key); err != nil {
			return nil, err
		}
	}
	c := &Credentials{RobotPrefix: cmp.Or(d.settings["robot_name_prefix"], "robot$")}
	for _, id := range slices.Sorted(maps.Keys(d.users)) {
		u := d.users[id]
		if _, ok := d.oidcUsers[id]; ok {
			d.addCLISecret(c, u.password, key, oidcSuffix)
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
	return mode == "db_auth"
}

// addCLISecret adds the credential even if it cannot be decrypted, so that an earlier import of it is not revoked.
func (d *Dump) addCLISecret(c *Credentials, u *adminv1.HarborCredential, key *Key, suffix string) {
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
	credential.Secret = secret
	if token, err := key.decrypt(stored.token); err == nil {
		credential.Groups = d.groupsOf(token)
	}
}

// groupsOf returns the groups in the ID token that Harbor verified at a user's last login, or nil if it has none.
func (d *Dump) groupsOf(storedToken string) (groups []string) {
	var token struct {
		ID string `json:"id_token"`
	}
	err := json.Unmarshal([]byte(storedToken), &token)
	parts := strings.Split(token.ID, ".")
	if err != nil || len(parts) != 3 {
		return nil
	}
	var claims map[string]json.RawMessage
	payload := base64.NewDecoder(base64.RawURLEncoding, strings.NewReader(parts[1]))
	if err := json.NewDecoder(payload).Decode(&claims); err != nil {
		return nil
	}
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
