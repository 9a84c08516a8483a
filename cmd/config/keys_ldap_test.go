package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestLDAPAloneEnablesLogin(t *testing.T) {
	c := mustParse(t, "", "REGISTRY_AUTH=ldap", "REGISTRY_AUTH_LDAP_URL=ldaps://a.invalid, ldap://b.invalid", "REGISTRY_AUTH_LDAP_USERS_BASE=dc=example,dc=org",
		"REGISTRY_AUTH_LDAP_BINDDN=cn=pontoon", "REGISTRY_AUTH_LDAP_PASSWORD=hunter2")
	if l := c.ForLDAP(nil); !c.Auth.Login() || len(l.URLs) != 2 || l.Password != "hunter2" {
		t.Errorf("got %+v", c.Auth)
	}
	if shared := fmt.Sprint(c.Shared()); !strings.Contains(shared, "dc=example,dc=org") || strings.Contains(shared, "a.invalid") {
		t.Errorf("nodes compare %s", shared)
	}
}

func TestLDAPErrorsIncludeTheLine(t *testing.T) {
	got := problems(t, "version: 0.1\nauth:\n  ldap:\n    url: ldap://a.invalid\n    plain: true\n")
	if !strings.Contains(got, "p.yml:5: auth.ldap.plain: is for loopback only") {
		t.Errorf("got %s", got)
	}
}

func TestEmptyVariableCannotClearLDAPFilter(t *testing.T) {
	const file, variable = "version: 0.1\nauth:\n  ldap:\n    url: ldaps://a.invalid\n    users:\n      base: dc=org\n", "REGISTRY_AUTH_LDAP_USERS_FILTER="
	mustParse(t, file, variable)
	if got := problems(t, file+"      filter: (ou=staff)\n", variable); !strings.Contains(got, "would clear this login setting") {
		t.Errorf("got %s", got)
	}
}
