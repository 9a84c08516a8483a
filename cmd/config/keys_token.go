package config

import (
	"net"
	"net/url"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/tokenserver"
)

func tokenKeys(c *Config) []key {
	t := &c.Auth.Token
	return []key{
		{path: "auth.token.realm", into: text{&t.Realm, noLogin},
			doc: "URL of an external token server, such as GitLab, from which clients fetch tokens."},
		{path: "auth.token.service", into: text{&t.Service, nil}, doc: "Required value of the aud claim in the server's tokens."},
		{path: "auth.token.issuer", into: text{&t.Issuer, nil}, doc: "Required value of the iss claim in the server's tokens."},
		{path: "auth.token.rootcertbundle", into: text{&t.RootCertBundle, nil}, file: fileCertificate,
			doc: "PEM file with the certificates that sign the tokens. It is reloaded when it changes."},
		{path: "auth.token.jwks", into: text{&t.JWKS, nil}, file: "put the server's key set there, or correct the path",
			doc: "JWKS file with the keys that sign the tokens. It is reloaded when it changes."},
		{path: "auth.token.signingalgorithms", into: list{&t.SigningAlgorithms, nil},
			doc: "Accepted signature algorithms. Default: all RSA, ECDSA and EdDSA algorithms. HS256 is not supported."},
		{
			path: "auth.token.autoredirect",
			into: flag{&t.AutoRedirect},
			def:  "false",
			doc: "Sends clients to autoredirectpath at the registry's own address instead of to realm. " +
				"A reverse proxy must forward that path to the token server.",
		},
		{path: "auth.token.autoredirectpath", into: text{&t.AutoRedirectPath, nil}, def: auth.TokenPath,
			doc: "Path of the token endpoint if autoredirect is set."},
		{path: "auth.token.repositories", into: list{&t.Repositories, nil}, restricts: true, def: "**",
			doc: "Patterns of the repositories in which the server's tokens are valid."},
	}
}

// ForTokenServer returns the configuration of package tokenserver.
func (c *Config) ForTokenServer() tokenserver.Config {
	t := c.Auth.Token
	t.Host = c.HTTP.Host
	return t
}

// checkTokenServer loads the signing keys, and adds notices about the consequences of an external token server.
func (v *validator) checkTokenServer() {
	if !v.Auth.Has("token") {
		return
	}
	t := v.ForTokenServer()
	if !v.skipFiles("auth.token") {
		_, err := tokenserver.Load(t, v.log)
		v.reject("auth.token", err)
	}
	v.notice("auth.token", "clients send every login to the token server, so docker cannot use Pontoon's users, robots, "+
		"personal tokens or ID tokens at this address")
	if u, err := url.Parse(t.Realm); t.AutoRedirect {
		v.notice("auth.token.autoredirect", "a reverse proxy must forward %s to the token server", t.AutoRedirectPath)
	} else if err == nil && u.Scheme == "http" && !api.Loopback(net.JoinHostPort(u.Hostname(), "0")) {
		v.notice("auth.token.realm", "is not https, so passwords cross the network unencrypted")
	}
}
