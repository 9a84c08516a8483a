package ldap

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// TestActiveDirectoryNestsOnlySecurityGroups uses the schema and the groupType values of MS-ADA1 2.285, MS-ADSC 2.55 and
// MS-ADTS 2.2.12.
func TestActiveDirectoryNestsOnlySecurityGroups(t *testing.T) {
	t.Parallel()
	const security, distribution = -2147483640, 8
	group := func(dn string, kind int, members ...string) string {
		return fmt.Sprintf("dn: %s\nobjectClass: group\ngroupType: %d\nmember: %s\n\n", dn, kind, strings.Join(members, "\nmember: "))
	}
	cn, uid := func(name string) string { return "cn=" + name + "," + slapd.Groups }, func(name string) string { return "uid=" + name + "," + slapd.People }
	outside := "cn=outside," + slapd.People
	s := slapd.Start(t, slapd.Person("bob")+slapd.Person("eve")+slapd.Person("fay")+slapd.Person("gil")+
		group(cn("release"), security, cn("team"), cn("list"), outside)+group(cn("team"), security, uid("bob"), cn("release"))+
		group(cn("list"), distribution, uid("eve"), cn("interns"))+group(cn("interns"), security, uid("fay"))+group(outside, security, uid("gil")),
		"attributetype ( 1.2.840.113556.1.4.750 NAME 'groupType' EQUALITY integerMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.27 )",
		"objectclass ( 1.2.840.113556.1.5.8 NAME 'group' SUP top STRUCTURAL MUST ( cn $ groupType ) MAY member )")
	nested := func(filter, require string) *Directory {
		return open(t, s, func(c *Config) { c.Groups.Nested, c.Groups.Filter, c.Groups.Require = ActiveDirectory, filter, require })
	}
	for filter, people := range map[string]map[string]string{
		securityGroup:         {"bob": "release team", "eve": "", "fay": "interns", "gil": "release team"},
		"(cn=release)":        {"bob": "release", "eve": "", "fay": "", "gil": "release"},
		"(objectClass=group)": {"eve": "list", "fay": "interns list"},
	} {
		d := nested(filter, "")
		for name, want := range people {
			if got := strings.Join(wantPerson(t, d, name, nil).Groups, " "); got != want {
				t.Errorf("%s with the filter %s: got %q, want %q", name, filter, got, want)
			}
		}
	}
	members, err := nested("(cn=release)", "").NestedGroups(t.Context(), cn("release"))
	if err != nil || strings.Join(members, " ") != outside+" "+cn("team") {
		t.Errorf("got the nested groups %q, %v", members, err)
	}
	required := nested(securityGroup, cn("release"))
	wantPerson(t, required, "bob", nil)
	wantPerson(t, required, "eve", auth.ErrAbsent)
}
