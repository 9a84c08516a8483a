package ldap

import "testing"

func TestMembershipsAreLimitedToTheDirectory(t *testing.T) {
	for _, c := range []struct {
		users, groups, dn string
		want              bool
	}{
		{"ou=people,o=corp", "ou=groups,o=corp", "cn=team,ou=Groups,o=corp", true},
		{"ou=people,o=corp", "ou=groups,o=corp", "cn=team,o=other", false},
		{"ou=people,o=corp", "ou=groups,o=corp", "not a DN", false},
		{"ou=people,o=corp", "", "cn=team,o=other", false},
		{"ou=people,dc=corp", "", "cn=team,ou=groups,dc=corp", true},
	} {
		config := Config{Users: Entries{Base: c.users}, Groups: Groups{Entries: Entries{Base: c.groups}}}
		if got := config.mayBeGroup(c.dn); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
