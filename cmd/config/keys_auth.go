package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/oidc"
	"github.com/pontoon-registry/pontoon/api/tokenserver"
)

// AuthConfig is section auth.
type AuthConfig struct {
	// Kind is a mode of package auth; empty where nothing was said.
	Kind        string
	Realm, Path string
	LDAP        LDAPConfig
	OIDC        oidc.Config
	Token       tokenserver.Config
	// ways are the sections in use.
	ways []string
}

// Login says whether there is any way to log in.
func (a AuthConfig) Login() bool { return a.Kind != "" && a.Kind != auth.ModeNone }

// Has says whether a section is in use: htpasswd, ldap, oidc or token.
func (a AuthConfig) Has(way string) bool { return slices.Contains(a.ways, way) }

// settle decides the ways, which may stand together. REGISTRY_AUTH=none switches all off, and as in distribution that
// variable chooses between htpasswd and token.
func (a *AuthConfig) settle(k *keyring) {
	said, outright := a.Kind, k.source["auth"] == envName("auth")
	if outright && said == auth.ModeNone {
		return
	}
	rival := map[string]string{"htpasswd": "token", "token": "htpasswd"}[said]
	for _, way := range []string{"htpasswd", "ldap", "oidc", "token"} {
		switch path := join("auth", way); {
		case way != said && !k.named(path):
		case outright && way == rival:
			k.notice(k.source[path], path, "is ignored because REGISTRY_AUTH is %s: unset that variable to use both", said)
		default:
			a.ways = append(a.ways, way)
		}
	}
	a.Kind = k.choose("auth", "", append([]string{auth.ModeNone}, a.ways[:min(1, len(a.ways))]...)...)
	if a.Has("htpasswd") {
		a.Kind = auth.ModeHtpasswd
	} else if len(a.ways) > 0 {
		a.Kind = auth.ModeElsewhere
	}
}

func (c *Config) checkAuth(k *keyring) {
	if c.Auth.Has("htpasswd") && c.Auth.Path == "" {
		k.problem("auth.htpasswd.path", "is missing: set it to a file created with `htpasswd -Bc FILE USER`")
	}
	if c.Auth.Has("ldap") {
		k.keyed(c.Auth.LDAP.Validate())
	}
	if c.Auth.Has("token") {
		k.keyed(c.Auth.Token.Validate())
	}
	if c.Auth.Has("oidc") {
		c.issuerList(k).read(k)
	}
}

// keyed notes joined errors of the form "key: what is wrong".
func (k *keyring) keyed(err error) {
	for _, err := range flatten(err) {
		path, text, _ := strings.Cut(err.Error(), ": ")
		k.problem(path, "%s", text)
		k.problems[len(k.problems)-1].Where = cmp.Or(k.source[path], k.source[parentOf(path)], k.source["auth"])
	}
}
