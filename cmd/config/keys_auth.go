package config

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/oidc"
	"github.com/pontoon-registry/pontoon/api/tokenserver"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// AuthConfig holds the auth section.
type AuthConfig struct {
	// Kind is a mode of package auth, or empty if none is configured.
	Kind        string
	Realm, Path string
	LDAP        LDAPConfig
	OIDC        oidc.Config
	Token       tokenserver.Config
	// RequireTOTP is auth.local.requiretotp.
	RequireTOTP string
	// LocalDisabled is auth.local.disabled.
	LocalDisabled bool
	// methods lists the enabled authentication methods.
	methods []string
}

// Login reports whether any authentication method is enabled.
func (a AuthConfig) Login() bool { return a.Kind != "" && a.Kind != auth.ModeNone }

// Has reports whether an authentication method is configured: "local", "htpasswd", "ldap", "oidc" or "token".
func (a AuthConfig) Has(method string) bool { return slices.Contains(a.methods, method) }

// hasOtherUsers reports whether people can log in by another method than htpasswd.
func (a AuthConfig) hasOtherUsers() bool {
	local := a.Has("local") && !a.LocalDisabled
	singleSignOn := slices.ContainsFunc(a.OIDC, func(e oidc.Entry) bool { return e.People != nil })
	return local || singleSignOn || a.Has("ldap") || a.Has("token")
}

// resolve determines the enabled authentication methods, which can be combined. REGISTRY_AUTH=none disables all of them.
// As in distribution, that variable also selects between htpasswd and token.
func (a *AuthConfig) resolve(p *parser) {
	given, fromVariable := a.Kind, p.source["auth"] == envName("auth")
	if fromVariable && given == auth.ModeNone {
		return
	}
	rival := map[string]string{"htpasswd": "token", "token": "htpasswd"}[given]
	for _, method := range []string{"htpasswd", "ldap", "oidc", "token", "local"} {
		switch path := join("auth", method); {
		case method != given && !p.named(path):
		case fromVariable && method == rival:
			p.notice(p.source[path], path, "is ignored because REGISTRY_AUTH is %s: unset that variable to use both", given)
		default:
			a.methods = append(a.methods, method)
		}
	}
	a.Kind = p.choose("auth", "", append([]string{auth.ModeNone}, a.methods[:min(1, len(a.methods))]...)...)
	if a.Has("htpasswd") {
		a.Kind = auth.ModeHtpasswd
	} else if len(a.methods) > 0 {
		a.Kind = auth.ModeElsewhere
	}
}

func (c *Config) checkAuth(p *parser) {
	if c.Auth.Has("htpasswd") && c.Auth.Path == "" {
		p.problem("auth.htpasswd.path", "is missing: set it to a file created with `htpasswd -Bc FILE USER`")
	}
	if c.Auth.LocalDisabled && slices.Equal(c.Auth.methods, []string{"local"}) {
		// This is no error, because it is the first step in relaxing the setting after a failover.
		p.warn("auth.local.disabled", "leaves no way to log in: also configure auth.ldap or auth.oidc, or remove the setting")
	}
	if c.Auth.Has("ldap") {
		p.addKeyedErrors(c.Auth.LDAP.Validate())
	}
	if c.Auth.Has("token") {
		p.addKeyedErrors(c.Auth.Token.Validate())
	}
	if c.Auth.Has("oidc") {
		c.issuerList(p).read(p)
	}
	if i := slices.IndexFunc(c.Auth.OIDC, func(e oidc.Entry) bool { return e.ClientCA != "" }); i >= 0 && c.HTTP.TLS.Mode == "none" {
		p.addKeyedErrors(field.Errorf(fmt.Sprintf("auth.oidc.%d.clientca", i), "requires TLS on this node: "+
			"set http.tls.certificate and http.tls.key, and pass TLS through the load balancer"))
	}
}

// addKeyedErrors records joined errors as problems of the keys that they name as their fields.
func (p *parser) addKeyedErrors(err error) {
	for _, err := range flatten(err) {
		path, text := field.Split(err)
		p.problem(path, "%s", text)
		p.problems[len(p.problems)-1].Where = cmp.Or(p.source[path], p.source[parentOf(path)], p.source["auth"])
	}
}
