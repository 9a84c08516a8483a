package config

import (
	"log/slog"
	"time"

	"github.com/pontoon-registry/pontoon/api/ldap"
)

// LDAPConfig is section auth.ldap.
type LDAPConfig struct {
	ldap.Config
	Recheck time.Duration
	// MaxFailures and FailureWindow are those of auth.Elsewhere.
	MaxFailures   int64
	FailureWindow time.Duration
}

func ldapKeys(c *Config) []key {
	l := &c.Auth.LDAP
	u, g := &l.Users, &l.Groups
	return []key{
		{path: "auth.ldap.url", into: list{&l.URLs, nil}, doc: "ldaps://HOST, or ldap://HOST for StartTLS; several replicas are asked in this order"},
		{path: "auth.ldap.ca", into: text{&l.CAFile, nil}, file: fileCA, doc: "the authority of their certificates; default: the system's"},
		{path: "auth.ldap.plain", into: flag{&l.Plain}, def: "false", doc: "no StartTLS; on loopback only"},
		{path: "auth.ldap.profile", into: text{&l.Profile, oneOf(ldap.OpenLDAP, ldap.ActiveDirectory)}, def: ldap.OpenLDAP,
			doc: "or activedirectory: the defaults of filters and attributes"},
		{path: "auth.ldap.binddn", into: text{&l.BindDN, nil}, doc: "the account that searches; default: anonymous"},
		{path: "auth.ldap.password", into: text{&l.Password, nil}, secret: true, doc: "of that account"},
		{path: "auth.ldap.passwordfile", into: text{&l.PasswordFile, nil}, file: "put the password of auth.ldap.binddn there",
			doc: "in place of password; a change needs no restart"},
		{path: "auth.ldap.users.base", into: text{&u.Base, nil}, doc: "the DN below which people are"},
		{path: "auth.ldap.users.filter", into: text{&u.Filter, nil}, narrows: true, doc: "what all meet who may log in; default: by profile"},
		{path: "auth.ldap.users.attribute", into: text{&u.Attribute, nil}, doc: "has the user name; default: uid, or sAMAccountName"},
		{path: "auth.ldap.groups.base", into: text{&g.Base, nil}, doc: "the DN below which groups are; without it nobody has any"},
		{path: "auth.ldap.groups.filter", into: text{&g.Filter, nil}, narrows: true, doc: "what all groups meet that count; default: by profile"},
		{path: "auth.ldap.groups.attribute", into: text{&g.Attribute, nil}, doc: "has a group's name; default: cn, or sAMAccountName"},
		{path: "auth.ldap.groups.nested", into: text{&g.Nested, oneOf(ldap.NestedOff, ldap.NestedWalk, ldap.ActiveDirectory)}, def: ldap.NestedOff,
			doc: "groups of groups: walk searches level by level, activedirectory follows chains of security groups"},
		{path: "auth.ldap.groups.prefix", into: text{&g.Prefix, nil}, narrows: true, doc: "is put before the name of each group"},
		{path: "auth.ldap.groups.require", into: text{&g.Require, nil}, narrows: true, doc: "the DN of a group: only its members log in"},
		{path: "auth.ldap.timeout", into: span{&l.Timeout, time.Second, time.Minute}, def: "5s", doc: "how long a login waits for all servers together"},
		{path: "auth.ldap.recheck", into: span{&l.Recheck, time.Second, day}, def: "10m",
			doc: "how often the leader looks up all who have logged in, so that tokens follow their groups and end when they leave"},
		{path: "auth.ldap.maxfailures", into: number{&l.MaxFailures, 0, 100}, def: "4",
			doc: "failed binds in a row for one account, across the cluster; keep it below the directory's lockout threshold; 0: no limit"},
		{path: "auth.ldap.failurewindow", into: span{&l.FailureWindow, time.Second, day}, def: "30m",
			doc: "how long after the last failed bind the count resets; at least as long as the directory takes to reset its own"},
	}
}

const ldapPassword = "auth.ldap.password"

// ForLDAP is what package ldap is told.
func (c *Config) ForLDAP(log *slog.Logger) ldap.Config {
	l := c.Auth.LDAP.Config
	l.Log = log
	if file := c.from[ldapPassword]; file != "" && l.Password != "" && l.PasswordFile == "" {
		l.Password, l.PasswordFile = "", file
	}
	return l
}

// ldapFiles reads the files of auth.ldap. It asks no server.
func (e *examination) ldapFiles() {
	if e.Auth.Has("ldap") && !e.unread("auth.ldap") {
		_, err := ldap.Open(e.ForLDAP(e.log))
		e.keys.keyed(err)
	}
}
