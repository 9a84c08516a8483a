package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestAccessFlagsNeedNoLaterEdit(t *testing.T) {
	p := newPlan(t)
	p.Mount, p.Admins, p.URL = "/srv/pontoon", []string{"ann", "group:ops"}, "https://registry.example.com/"
	p.AdminAllow, p.ConsoleAllow = []string{"192.0.2.0/24"}, []string{"10.0.0.0/8"}
	password := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(password, []byte("\ufeffhidden\r\n"), 0o600))
	p.LDAP = LDAP{URLs: []string{"ldaps://ldap.example.com"}, BindDN: "cn=pontoon,dc=example", PasswordFile: password, UsersBase: `ou=a\,b,dc=example`}
	p.OIDC = OIDC{Issuer: "https://id.example.com", ClientID: "id: #1", Allow: []string{"groups=staff", "groups=ops"}}
	c, report := runPlan(t, p)

	if s := c.ForCluster(nil, nil, nil).Settings; !s.GetForbidAnonymousPush() || s.GetForbidPublic() {
		t.Errorf("the settings are %v, want to forbid only anonymous pushes", s)
	}
	rules := c.ForCluster(nil, nil, nil).FirstPolicy.GetRules()
	if len(rules) != 1 || fmt.Sprint(rules[0].GetWho()) != "[user:ann group:ops]" {
		t.Errorf("the first access rules are %v, want only the admins", rules)
	}
	got := fmt.Sprintln(p.User, c.Admin.Allow, c.Console, c.HTTP.Host, c.Auth.LDAP.Users.Base, c.Auth.OIDC[0].Audience, c.Auth.OIDC[0].People.Allow)
	if want := "ann [192.0.2.0/24] {true [10.0.0.0/8]} https://registry.example.com/ ou=a\\,b,dc=example id: #1 map[groups:[staff ops]]\n"; got != want {
		t.Errorf("the configuration has %swant %s", got, want)
	}
	if !c.HTTP.RelativeURLs || !slices.Contains(p.IssuedNames(), "registry.example.com") {
		t.Errorf("clients of 192.0.2.10 cannot push: relativeurls is %v, and the certificate is for %v", c.HTTP.RelativeURLs, p.IssuedNames())
	}
	if saved := contentOf(t, p.Path(ldapPasswordFile)); saved != "hidden\n" {
		t.Errorf("the LDAP password was saved as %q", saved)
	}
	if !strings.Contains(report, "https://registry.example.com/ui/login/callback/sso") || strings.Contains(report, "access apply") {
		t.Errorf("the report lacks the redirect URI, or asks for access rules:\n%s", report)
	}
}

func TestInvalidAccessFlagsAreNamed(t *testing.T) {
	for want, change := range map[string]func(*Plan){
		"--admin: no admin could log in":         func(p *Plan) { p.Admins = []string{"bob"} },
		"expected NAME, user:NAME or group:NAME": func(p *Plan) { p.Admins = []string{"ann", "login:htpasswd"} },
		"--admin-allow: got":                     func(p *Plan) { p.AdminAllow = []string{"office"} },
		"--url: got":                             func(p *Plan) { p.URL = "registry.example.com" },
		"missing: --ldap-url, --ldap-users-base": func(p *Plan) { p.LDAP.GroupsBase = "ou=groups" },
		"missing: --oidc-allow":                  func(p *Plan) { p.OIDC = OIDC{Issuer: "https://id.example.com", ClientID: "id"} },
		"--project-creators: ":                   func(p *Plan) { p.ProjectCreators = []string{"bob"} },
		"without --ldap-groups-base": func(p *Plan) {
			p.Admins, p.LDAP = []string{"group:ops"}, LDAP{URLs: []string{"ldaps://ldap.example.com"}, UsersBase: "ou=people"}
		},
		"--oidc-allow: got": func(p *Plan) {
			p.OIDC = OIDC{Issuer: "https://id.example.com", ClientID: "id", Allow: []string{"staff"}}
		},
	} {
		p := newPlan(t)
		p.Mount, p.User = "/srv/pontoon", "ann"
		change(p)
		if _, err := p.Run(nil, nil, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
