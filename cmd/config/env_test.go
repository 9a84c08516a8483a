package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// bothForms returns a variable in its direct form and in its _FILE form.
func bothForms(t *testing.T, name, value string) []string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(path, []byte(value), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{name + "=" + value, name + "_FILE=" + path}
}

func TestAVariableHoldsAnyNestedSection(t *testing.T) {
	for _, section := range []string{"auth.ldap", "auth.ldap.users", "auth.token", "auth.htpasswd", "storage.s3", "http.tls.letsencrypt.eab"} {
		for value, want := range map[string]string{`{"realm": a, nonsense: 1}`: ".nonsense: unknown key", "{realm: a": ": got "} {
			for _, v := range bothForms(t, EnvPrefix+strings.ToUpper(strings.ReplaceAll(section, ".", "_")), value) {
				if _, err := Parse("", nil, testHost(v)); !strings.Contains(fmt.Sprint(err), section+want) {
					t.Errorf("%s: got %v", v, err)
				}
			}
		}
	}
}

func TestUnrelatedAuthTokenVariableIsIgnored(t *testing.T) {
	for _, value := range []string{"hush", "Bearer: hush", "hush:", `{"token":"hush"}`, "{{ hush }}", "{hush"} {
		if got := fmt.Sprint(mustParse(t, "", bothForms(t, "REGISTRY_AUTH_TOKEN", value)...).Notices); !strings.Contains(got, "ignored") || strings.Contains(got, "hush") {
			t.Errorf("%s: got %s", value, got)
		}
	}
}

func TestListVariableWithoutIndexCausesAHint(t *testing.T) {
	for name, want := range map[string]string{
		"NOTIFICATIONS_ENDPOINTS_URL": "set $REGISTRY_NOTIFICATIONS_ENDPOINTS to a YAML list, or add an index as in $REGISTRY_NOTIFICATIONS_ENDPOINTS_0_URL",
		"AUTH_OIDC_ISSUER":            "$REGISTRY_AUTH_OIDC_0_ISSUER",
	} {
		if got := fmt.Sprint(mustParse(t, "version: 0.1\n", EnvPrefix+name+"=x").Notices); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
