package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

const (
	withAuth  = "version: 0.1\nhttp: {addr: ':5000'}\nauth:\n"
	withFile  = "  htpasswd: {path: /h}\n"
	withOIDC  = "  oidc:\n  - {name: github, profile: github, audience: r}\n"
	withToken = "  token: {realm: 'https://t.test', service: s, issuer: i, rootcertbundle: /c.crt}\n"
)

func TestAuthMethodsCanBeCombined(t *testing.T) {
	for _, c := range [][3]string{
		{withOIDC + "admin: {allow: 10.0.0.0/8}", "", "elsewhere: oidc"},
		{withFile + withOIDC + withToken, "", "htpasswd: htpasswd, oidc, token"},
		{withFile + withOIDC + withToken, "htpasswd", "htpasswd: htpasswd, oidc"},
		{"  local:\n", "", "elsewhere: local"},
		{"", "local", "elsewhere: local"},
		{withFile + "  local: {requiretotp: all}\n", "", "htpasswd: htpasswd, local"},
		{withFile + withToken, "token", "elsewhere: token"},
		{withFile + withOIDC + withToken, "none", "none: none"},
	} {
		l := mustParse(t, withAuth+c[0], "REGISTRY_AUTH="+c[1])
		if got := l.Auth.Kind + ": " + l.Shared()["auth"]; got != c[2] || l.Auth.Has("oidc") != (len(l.Auth.OIDC) > 0) {
			t.Errorf("%q: got %s", c, got)
		}
	}
}

func TestOnlyLoginsOfPeopleAllowAnEmptyHtpasswdFile(t *testing.T) {
	for other, want := range map[string]bool{"": false, withOIDC: false, "  local: {disabled: true}\n": false, "  local:\n": true} {
		if got := mustParse(t, withAuth+withFile+other).Auth.hasOtherUsers(); got != want {
			t.Errorf("%q: got %v, want %v", other, got, want)
		}
	}
}

func TestInvalidIssuersAreRejected(t *testing.T) {
	const entry, google = withOIDC + "  - ", "{name: g, audience: c, issuer: 'https://accounts.google.com', "
	for _, c := range [][3]string{
		{"  none:\n" + withOIDC, "both none"},
		{"  oidc: []", "anybody there could push"},
		{"  oidc: {name: x}", "expected a list"},
		{"", "auth.oidc: is missing", "REGISTRY_AUTH=oidc"},
		{"", "$REGISTRY_AUTH: auth.token.realm: expected", "REGISTRY_AUTH=token"},
		{withToken, `got "HS256"`, "REGISTRY_AUTH_TOKEN_SIGNINGALGORITHMS=[RS256, HS256]"},
		{withToken, "no token would be accepted", "REGISTRY_AUTH_TOKEN_REPOSITORIES=[]"},
		{entry + "{name: x, audiance: r}", "p.yml:6: auth.oidc.1.audiance: unknown key (did you mean auth.oidc.1.audience?)"},
		{entry + "{name: x, trustdomain: Example.org, clientca: /ca.pem}", "auth.oidc.1.trustdomain: got"},
		{entry + "{name: x, profile: gitlab}", "p.yml:6: auth.oidc.1.audience: is missing"},
		{entry + "{name: x, profile: circleci}", "issuer: is missing"},
		{entry + "{name: ldap}", "reserved"},
		{entry + "{name: htpasswd}", "reserved"},
		{entry + "{name: x, profile: github, audience: r}", "same issuer and audience"},
		{entry + "{name: github, profile: gitlab, audience: r}", "twice"},
		{entry + "{name: x, issuer: 'http://id.test', audience: r}", "https"},
		{entry + google + "jwks: 'http://id.test'}", "https"},
		{entry + google + "profile: kubernetes}", "expected google"},
		{entry + google + "bearerfile: eyJhbGciOiJSUzI1NiIsImtpZCI6}", "not its content"},
		{entry + google + "people: }", "people.allow: is missing"},
		{entry + google + "people: {allow: {hd: '*', email_verified: true}}}", "anybody can have an account"},
		{entry + google + "people: {allow: {email: '*example.com'}}}", "anybody can have an account"},
		{entry + google + "people: {allow: {hd: example.com, groups: }}}", "empty value"},
		{entry + google + "people: {allow: {hd: example.com}, usernameclaim: name}}", "without a dot", "REGISTRY_AUTH_OIDC_1_NAME=example.com"},
	} {
		if got := problems(t, withAuth+c[0], c[2]); !strings.Contains(got, c[1]) {
			t.Errorf("%q: got %q", c, got)
		}
	}
}

func TestIssuersComeFromVariablesAndArePrintedWithoutSecrets(t *testing.T) {
	const v = "REGISTRY_AUTH_OIDC_1_"
	secret := filepath.Join(t.TempDir(), "secret.txt")
	if err := os.WriteFile(secret, []byte("[hunter2]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	env := []string{v + "PEOPLE_PUBLISHEDSECRET_FILE=" + secret, v + "NAME=corp", v + "ISSUER=https://id.test", v + "AUDIENCE=007", v + "LIFETIME=2d",
		v + "PEOPLE_ALLOW_GROUPS_DIRECT=[a, b]", v + "PEOPLE_FORMERISSUERS_0=https://old.test", v + "PEOPLE_GROUPPREFIX=corp:", v + "PEOPLE_SCOPES_0=groups"}
	l := mustParse(t, withAuth+withOIDC+withToken, env...)
	e := l.Auth.OIDC[1]
	if got := fmt.Sprintln(e.Audience, e.Lifetime, *e.People); got != "007 48h0m0s {map[groups_direct:[a b]] email groups corp: [openid groups] [https://old.test] [hunter2]}\n" {
		t.Error(got)
	}
	printed, err := l.YAML()
	if err != nil || strings.Contains(fmt.Sprint(string(printed), l.Settings(), l.Shared()), "hunter2") {
		t.Errorf("got %s, %v", printed, err)
	}
	if again := mustParse(t, string(printed), env[0]); !reflect.DeepEqual(again.Auth, l.Auth) {
		t.Errorf("what was printed reads as %+v", again.Auth)
	}
	for change, same := range map[string]bool{v + "JWKS=/keys.json": true, v + "PEOPLE_ALLOW_HD=x": false, "REGISTRY_AUTH_TOKEN_REPOSITORIES=a/**": false} {
		other := mustParse(t, withAuth+withOIDC+withToken, append(env, change)...)
		if reflect.DeepEqual(other.Shared(), l.Shared()) != same || len((&Reread{First: l}).NeedRestart(other)) != 1 {
			t.Errorf("%s: got %v", change, other.Shared())
		}
	}
}

// Such lines result from a template with an unset variable, or from a list whose entries are all commented out.
func TestEmptyLoginRestrictionIsRejected(t *testing.T) {
	const ldap, people = "  ldap:\n    url: ldaps://a.invalid\n", "  oidc: [{name: c, issuer: 'https://id.test', audience: r, people: {allow: {sub: '*'}, "
	const groups = ldap + "    users: {base: dc=org}\n    groups: {base: dc=org, "
	for key, text := range map[string]string{
		"auth.ldap.users.filter":         ldap + "    users: {base: dc=org, filter: %s}",
		"auth.ldap.groups.filter":        groups + "filter: %s}",
		"auth.ldap.groups.require":       groups + "require: %s}",
		"auth.ldap.groups.prefix":        groups + "prefix: %s}",
		"auth.token.repositories":        strings.Replace(withToken, "}", ", repositories: %s}", 1),
		"auth.oidc.0.issuer":             "  oidc: [{name: own, profile: gitlab, audience: r, issuer: %s}]",
		"auth.oidc.0.people.groupprefix": people + "groupprefix: %s}}]",
	} {
		for _, nothing := range []string{"", `""`, "~", `" "`} {
			if got := problems(t, withAuth+fmt.Sprintf(text, nothing)); !strings.Contains(got, key+": is empty") {
				t.Errorf("%s: %s: got %q", key, nothing, got)
			}
		}
	}
}
