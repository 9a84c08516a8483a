package config

import (
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/api/ldap"
)

// LDAPConfig holds the auth.ldap section.
type LDAPConfig struct {
	ldap.Config
	Recheck time.Duration
	// MaxFailures and FailureWindow configure the limit on failed binds; see auth.Elsewhere.
	MaxFailures   int64
	FailureWindow time.Duration
}

func ldapKeys(c *Config) []key {
	l := &c.Auth.LDAP
	u, g := &l.Users, &l.Groups
	return []key{
		{path: "auth.ldap.url", into: list{&l.URLs, nil},
			doc: "LDAP servers: ldaps://HOST, or ldap://HOST for StartTLS. Replicas are tried in the listed order."},
		{path: "auth.ldap.ca", into: text{&l.CAFile, nil}, file: fileCA,
			doc: "PEM file with the CA certificate that verifies the LDAP servers. Default: the system's CAs."},
		{path: "auth.ldap.plain", into: flag{&l.Plain}, def: "false", doc: "Connects without StartTLS. Allowed only on loopback."},
		{path: "auth.ldap.rsakeyexchange", into: flag{&l.RSAKeyExchange}, def: "false",
			doc: "Also allows TLS with RSA key exchange, for servers that offer nothing else. It has no forward secrecy."},
		{path: "auth.ldap.profile", into: text{&l.Profile, oneOf(ldap.OpenLDAP, ldap.ActiveDirectory)}, def: ldap.OpenLDAP,
			doc: "Type of directory, which selects the default filters and attributes: openldap or activedirectory."},
		{path: "auth.ldap.binddn", into: text{&l.BindDN, nil},
			doc: "DN of the service account that searches the directory. Default: anonymous search."},
		{path: "auth.ldap.password", into: text{&l.Password, nil}, secret: true, doc: "Password of the service account."},
		{path: "auth.ldap.passwordfile", into: text{&l.PasswordFile, nil}, file: "put the password of auth.ldap.binddn there",
			doc: "File with the password of the service account, instead of auth.ldap.password. A change needs no restart."},
		{path: "auth.ldap.users.base", into: text{&u.Base, nil}, doc: "Base DN of the search for users."},
		{path: "auth.ldap.users.filter", into: text{&u.Filter, nil}, restricts: true,
			doc: "LDAP filter that a user must match to log in. The default depends on the profile."},
		{path: "auth.ldap.users.attribute", into: text{&u.Attribute, nil},
			doc: "Attribute that holds the user name. Default: uid, or sAMAccountName for Active Directory."},
		{
			path: "auth.ldap.groups.base",
			into: text{&g.Base, nil},
			doc:  "Base DN of the search for groups. If empty, users have no LDAP groups.",
		},
		{path: "auth.ldap.groups.filter", into: text{&g.Filter, nil}, restricts: true,
			doc: "LDAP filter that a group must match to be used. The default depends on the profile."},
		{path: "auth.ldap.groups.attribute", into: text{&g.Attribute, nil},
			doc: "Attribute that holds the group name. Default: cn, or sAMAccountName for Active Directory."},
		{
			path: "auth.ldap.groups.nested",
			into: text{&g.Nested, oneOf(ldap.NestedOff, ldap.NestedWalk, ldap.ActiveDirectory)},
			def:  ldap.NestedOff,
			doc: "How nested groups are resolved: " +
				"off, walk (searches level by level) or activedirectory (follows chains of security groups).",
		},
		{path: "auth.ldap.groups.prefix", into: text{&g.Prefix, nil}, restricts: true, doc: "Prefix that is added to each group name."},
		{
			path:      "auth.ldap.groups.require",
			into:      text{&g.Require, nil},
			restricts: true,
			doc:       "DN of a group. If set, only its members can log in.",
		},
		{path: "auth.ldap.timeout", into: duration{&l.Timeout, time.Second, time.Minute}, def: "5s",
			doc: "Timeout for one login, across all LDAP servers."},
		{
			path: "auth.ldap.recheck",
			into: duration{&l.Recheck, time.Second, day},
			def:  "10m",
			doc: "How often the leader looks up every user who has logged in. " +
				"Their tokens then get the current groups, or stop working if the user has left.",
		},
		{
			path: "auth.ldap.maxfailures",
			into: number{&l.MaxFailures, 0, 100},
			def:  "4",
			doc: "Maximum number of consecutive failed binds for one account, across the cluster. " +
				"Keep it below the directory's lockout threshold. 0 means no limit.",
		},
		{
			path: "auth.ldap.failurewindow",
			into: duration{&l.FailureWindow, time.Second, day},
			def:  "30m",
			doc: "Time after the last failed bind at which the failure count resets. " +
				"It should be at least as long as the directory's own reset time.",
		},
	}
}

const ldapPassword = "auth.ldap.password"

// ForLDAP returns the configuration of package ldap.
func (c *Config) ForLDAP(log *slog.Logger) ldap.Config {
	l := c.Auth.LDAP.Config
	l.Log = log
	if file := c.valueFiles[ldapPassword]; file != "" && l.Password != "" && l.PasswordFile == "" {
		l.Password, l.PasswordFile = "", file
	}
	return l
}

// checkLDAPFiles reads the files of auth.ldap without contacting a server.
func (v *validator) checkLDAPFiles() {
	if v.Auth.Has("ldap") && !v.skipFiles("auth.ldap") {
		_, err := ldap.Open(v.ForLDAP(v.log))
		v.keys.addKeyedErrors(err)
	}
}
