package ldap

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	goldap "github.com/go-ldap/ldap/v3"
	"go.uber.org/goleak"
	"golang.org/x/text/encoding/unicode"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const annsID = "00000000-0000-4000-8000-000000000001"

// company returns an LDIF in which ann is in all three kinds of group, with the membership cycle team → staff → all
// → team.
func company() string {
	return slapd.Person("ann", "entryUUID: "+annsID) + slapd.Person("ben") +
		slapd.Group("team", "uid=ann", "cn=all") + slapd.Group("staff", "cn=team") + slapd.Group("all", "cn=staff") +
		"dn: cn=unique," + slapd.Groups + "\nobjectClass: groupOfUniqueNames\nuniqueMember: uid=ann," + slapd.People + "\n\n" +
		"dn: cn=posix," + slapd.Groups + "\nobjectClass: posixGroup\ngidNumber: 1\nmemberUid: ann\n\n"
}

func configOf(s *slapd.Server) Config {
	return Config{
		URLs: []string{"ldap://" + s.Addr}, CAFile: s.CA, BindDN: slapd.Service, Password: slapd.ServicePassword, Timeout: time.Minute,
		Users: Entries{Base: slapd.People}, Groups: Groups{Entries: Entries{Base: slapd.Groups}},
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, s *slapd.Server, changes ...func(*Config)) *Directory {
	t.Helper()
	c := configOf(s)
	for _, change := range changes {
		change(&c)
	}
	d, err := Open(c)
	must(t, err)
	t.Cleanup(d.Close)
	return d
}

func withURLs(urls ...string) func(*Config) { return func(c *Config) { c.URLs = urls } }
func plain(c *Config)                       { c.Plain = true }
func walking(c *Config)                     { c.Groups.Nested = NestedWalk }

// wantPerson checks that Lookup and a Login with the right password both return the same person and the error want.
func wantPerson(t *testing.T, d *Directory, name string, want error) auth.Person {
	t.Helper()
	p, err := d.Login(t.Context(), name, strings.ToLower(strings.Trim(name, " \x00"))+"-password")
	again, later := d.Lookup(t.Context(), name)
	if !errors.Is(err, want) || !errors.Is(later, want) || !reflect.DeepEqual(p, again) {
		t.Fatalf("%q: login %v, %v; lookup %v, %v; want %v (%v)", name, p, err, again, later, want, d.Check(t.Context()))
	}
	return p
}

// wantUnavailable checks that the directory is reported as unavailable, and that only Check reveals the cause (LDAP-5).
func wantUnavailable(t *testing.T, d *Directory, name, cause string) {
	t.Helper()
	if _, err := d.Lookup(t.Context(), name); fmt.Sprint(err) != "the directory is unavailable" {
		t.Fatalf("%s: got %v", cause, err)
	}
	wantPerson(t, d, name, auth.ErrUnavailable)
	if err := d.Check(t.Context()); !strings.Contains(fmt.Sprint(err), cause) {
		t.Errorf("got %v, want %q", err, cause)
	}
}

func TestUsernameComesFromEntry(t *testing.T) {
	t.Parallel()
	d := open(t, slapd.Start(t, company()+slapd.Person("zed", "uid: carl")+slapd.Person("mallory", "uid: ben")+
		slapd.Person("ö(*)")+slapd.Group("odd (*)", "uid=ö(*)")), walking)
	for username, want := range map[string]string{"ANN": "ann", " ann ": "ann", "zed": "carl", "ö(*)": "ö(*)"} {
		if p := wantPerson(t, d, username, nil); p.Name != want || (p.ID == annsID) != (want == "ann") {
			t.Errorf("%q is %v", username, p)
		}
	}
	wantPerson(t, d, "ben", errAmbiguous)
	wantPerson(t, d, "mallory", errAmbiguous)
	for _, username := range []string{"*", "a*", "ann)(uid=*", `\61nn`, "ann\x00", "\xff", " ", "", "pontoon"} {
		wantPerson(t, d, username, auth.ErrAbsent)
	}
}

func TestOnlyTheRightPasswordLogsIn(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company())
	c, err := goldap.DialURL("ldap://" + s.Addr)
	must(t, err)
	defer c.Close()
	must(t, c.UnauthenticatedBind("uid=ann,"+slapd.People)) // The server accepts an empty password.
	d := open(t, s)
	for _, password := range []string{"", " ", "\x00", "ann-password\x00", "ben-password", slapd.ServicePassword, "*"} {
		if _, err := d.Login(t.Context(), "ann", password); !errors.Is(err, errWrongPassword) {
			t.Errorf("%q: got %v", password, err)
		}
	}
	must(t, d.Check(t.Context()))
	wantPerson(t, d, "ann", nil)
}

func TestGroupsAreAsConfigured(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company())
	for want, change := range map[string]func(*Config){
		"posix team unique":           plain,
		"all posix staff team unique": walking,
		"":                            func(c *Config) { c.Groups = Groups{} },
		"ldap/posix":                  func(c *Config) { c.Groups.Prefix, c.Groups.Filter = "ldap/", "(cn=p*)" },
	} {
		d := open(t, s, change)
		if got := strings.Join(wantPerson(t, d, "ANN", nil).Groups, " "); got != want || wantPerson(t, d, "ben", nil).Groups != nil {
			t.Errorf("got %q, want %q and none for ben", got, want)
		}
	}
	staff := func(c *Config) { c.Groups.Require = "CN=Staff, " + slapd.Groups }
	wantPerson(t, open(t, s, staff, walking), "ann", nil)
	wantPerson(t, open(t, s, staff, walking), "ben", auth.ErrAbsent)
	wantPerson(t, open(t, s, staff), "ann", auth.ErrAbsent)
}

func TestTruncatedGroupSearchFails(t *testing.T) { // LDAP-3
	t.Parallel()
	ldif := slapd.Person("ann") + slapd.Person("ben") + slapd.Person("carl") + slapd.Group("l0", "uid=ben") + slapd.Group("l1", "cn=l0", "uid=carl")
	for i := range pageSize + 1 {
		ldif += slapd.Group(fmt.Sprint("g", i), "uid=ann")
	}
	for i := 1; i < maxDepth; i++ {
		ldif += slapd.Group(fmt.Sprint("l", i+1), fmt.Sprint("cn=l", i))
	}
	d := open(t, slapd.Start(t, ldif+slapd.Group("top", fmt.Sprint("cn=g", pageSize))), walking)
	if wide, deep := len(wantPerson(t, d, "ann", nil).Groups), len(wantPerson(t, d, "carl", nil).Groups); wide != pageSize+2 || deep != maxDepth {
		t.Errorf("got %d and %d groups", wide, deep)
	}
	if got := wantPerson(t, d, "ben", nil).Groups; len(got) != maxDepth || got[0] != "l0" {
		t.Errorf("beyond the bound: %v", got)
	}
	wantUnavailable(t, open(t, slapd.Start(t, ldif, "limits users size.prtotal=7")), "ann", "Size Limit Exceeded")
	wantUnavailable(t, open(t, slapd.Start(t, company()+slapd.Person("zed", "uid: ann"), "limits users size=1")), "ann", "Size Limit Exceeded")
}

func TestBrokenDirectoryNeverReportsUserAbsent(t *testing.T) { // LDAP-1
	t.Parallel()
	s := slapd.Start(t, company())
	for cause, change := range map[string]func(*Config){
		"Invalid Credentials":            func(c *Config) { c.Password = "former" },
		"Insufficient Access":            func(c *Config) { c.BindDN, c.Password = "", "" },
		"nothing in ou=people":           func(c *Config) { c.Users.Attribute = "mail" },
		"nothing in ou=groups":           func(c *Config) { c.Groups.Filter = "(objectClass=typo)" },
		"check auth.ldap.users.base":     func(c *Config) { c.Users.Base = "ou=typo," + slapd.Suffix },
		"check auth.ldap.groups.base":    func(c *Config) { c.Groups.Base = "ou=typo," + slapd.Suffix },
		"check auth.ldap.groups.require": func(c *Config) { c.Groups.Require = "cn=typo," + slapd.Groups },
		"write ldap://":                  withURLs("ldaps://" + s.Addr),
		"write ldaps://":                 withURLs("ldap://" + s.TLSAddr),
		"nested to walk":                 func(c *Config) { c.Groups.Nested = ActiveDirectory },
	} {
		wantUnavailable(t, open(t, s, change), "ann", cause)
	}
	wantUnavailable(t, open(t, slapd.Start(t, company(), "access to attrs=member,uniqueMember,memberUid by * none")), "ann", "nothing in ou=groups")
	wantUnavailable(t, open(t, slapd.Start(t, company(), "access to attrs=uid by * search")), "ann", "came without uid")

	empty := slapd.Start(t, "")
	wantUnavailable(t, open(t, empty), "ann", "nothing in ou=people")
	wantPerson(t, open(t, s, plain, withURLs("ldap://"+empty.Addr, "ldap://"+s.Addr)), "ann", nil)
}

func TestDNIsUsedWhenIDIsUnreadable(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company(), "access to attrs=entryUUID by * none", "access to * by anonymous read")
	d := open(t, s, func(c *Config) { c.BindDN, c.Password = "", "" })
	p := wantPerson(t, d, "ann", nil)
	if p.ID != auth.ByDN+"uid=ann,"+slapd.People || len(p.Groups) != 3 {
		t.Errorf("got %v", p)
	}
	wantID(t, d, p.ID, p.Name, nil)
}

func TestDisabledAccountsOfActiveDirectoryAreAbsent(t *testing.T) {
	t.Parallel()
	account := func(name, control string) string {
		return slapd.Person(strings.ToLower(name), "objectClass: extensibleObject", "sAMAccountName: "+name, "userAccountControl: "+control, "objectGUID:: AP8=")
	}
	s := slapd.Start(t, account("Ann", "512")+account("Ben", "514"),
		"attributetype ( 1.2.840.113556.1.4.221 NAME 'sAMAccountName' SUP name )",
		"attributetype ( 1.2.840.113556.1.4.8 NAME 'userAccountControl' EQUALITY integerMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.27 )",
		"attributetype ( 1.2.840.113556.1.4.2 NAME 'objectGUID' EQUALITY octetStringMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.40 )")
	d := open(t, s, func(c *Config) {
		c.Profile, c.Users.Filter, c.Groups = ActiveDirectory, "(objectClass=person)", Groups{}
	})
	if p := wantPerson(t, d, "ann", nil); p.Name != "Ann" || p.ID != "00ff" {
		t.Errorf("got %v", p)
	}
	wantPerson(t, d, "ben", auth.ErrLocked)
	wantID(t, d, "00ff", "Ann", nil)
	if _, err := d.Lookup(t.Context(), "nobody"); !errors.Is(err, auth.ErrAbsent) || errors.Is(err, auth.ErrLocked) {
		t.Errorf("got %v, want a missing entry", err)
	}
}

func wantID(t *testing.T, d *Directory, id, name string, want error) {
	t.Helper()
	if p, err := d.LookupID(t.Context(), id); p.Name != name || !errors.Is(err, want) {
		t.Errorf("%s: got %v, %v; want %q, %v (%v)", id, p, err, name, want, d.Check(t.Context()))
	}
}

func TestEntryIsFoundByID(t *testing.T) {
	t.Parallel()
	const id, missing = "f0000000-0000-4000-8000-000000000001", "f0000000-0000-4000-8000-000000000002"
	d := open(t, slapd.Start(t, company()+slapd.Person("zed", "entryUUID: "+id)))
	wantID(t, d, id, "zed", nil)
	for _, other := range []string{missing, "*", auth.ByDN + "uid=zed," + slapd.People, auth.ByDN + "uid=gone," + slapd.People, auth.ByDN + "o=other"} {
		wantID(t, d, other, "", auth.ErrAbsent)
	}
}

func TestLockedAndExpiredAccountsAreAbsent(t *testing.T) {
	t.Parallel()
	ended := []string{"pwdAccountLockedTime: 000001010000Z", "nsAccountLock: TRUE", "accountExpires: 132000000000000000"}
	active := []string{"pwdAccountLockedTime: 20250101000000Z", "nsAccountLock: false", "accountExpires: 0", "accountExpires: 9223372036854775807"}
	ended = append(ended, "pwdEndTime: 20200101000000Z", "pwdEndTime: 202001010000+0100", "krbPrincipalExpiration: 20200101000000.5Z")
	active = append(active, "pwdEndTime: 29990101000000Z", "krbPrincipalExpiration: 19700101000000Z", "shadowExpire: 1")
	ldif, want := company(), map[string]error{}
	for err, attributes := range map[error][]string{auth.ErrLocked: ended, nil: active} {
		for _, attribute := range attributes {
			name := fmt.Sprint("u", len(want))
			ldif += slapd.Person(name, "objectClass: extensibleObject", attribute)
			want[name] = err
		}
	}
	d := open(t, slapd.Start(t, ldif,
		"attributetype ( 1.3.6.1.4.1.42.2.27.8.1.17 NAME 'pwdAccountLockedTime' SUP name )",
		"attributetype ( 1.3.6.1.4.1.42.2.27.8.1.28 NAME 'pwdEndTime' SUP name )",
		"attributetype ( 2.16.840.1.113719.1.301.4.6.1 NAME 'krbPrincipalExpiration' SUP name )",
		"attributetype ( 2.16.840.1.113730.3.1.610 NAME 'nsAccountLock' SUP name )",
		"attributetype ( 1.2.840.113556.1.4.159 NAME 'accountExpires' SUP name )"))
	for name, err := range want {
		wantPerson(t, d, name, err)
	}
}

func TestPosixGroupsMatchEveryNameThatIsNotShared(t *testing.T) {
	t.Parallel()
	group := "dn: cn=own," + slapd.Groups + "\nobjectClass: posixGroup\ngidNumber: 2\nmemberUid: zed\n\n"
	d := open(t, slapd.Start(t, company()+slapd.Person("zed", "uid: abe", "uid: ann")+group))
	if got := strings.Join(wantPerson(t, d, "zed", nil).Groups, " "); got != "own" {
		t.Errorf("got the groups %q, want own", got)
	}
}

func TestCertificatesAreVerifiedBothWays(t *testing.T) {
	t.Parallel()
	s := slapd.Start(t, company(), "security tls=1")
	for _, url := range []string{"ldap://" + s.Addr, "ldaps://" + s.TLSAddr} {
		wantPerson(t, open(t, s, withURLs(url)), "ann", nil)
		wantUnavailable(t, open(t, s, withURLs(url), func(c *Config) { c.CAFile = "" }), "ann", "set auth.ldap.ca to the file")
		wantUnavailable(t, open(t, s, withURLs(strings.Replace(url, "127.0.0.1", "localhost", 1))), "ann", "match localhost")
	}
	wantUnavailable(t, open(t, s, plain), "ann", "Confidentiality Required")
}

func TestPasswordFileIsReloadedInAnyEncoding(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "password")
	save := func(text string) { must(t, os.WriteFile(file, []byte(text), 0o600)) }
	save("former")
	d := open(t, slapd.Start(t, company()), func(c *Config) { c.Password, c.PasswordFile = "", file })
	wantPerson(t, d, "ann", auth.ErrUnavailable)
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(slapd.ServicePassword + "\r\n")
	must(t, err)
	for _, text := range []string{slapd.ServicePassword, "\ufeff" + slapd.ServicePassword + "\n", wide} {
		save(text)
		wantPerson(t, d, "ann", nil)
	}
	save("\n")
	if wantPerson(t, d, "ann", nil); d.Unread() == nil {
		t.Error("nobody is told that the file is empty")
	}
}

func TestConfigValidation(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Config){
		"url: got 0":     withURLs(),
		"url: expected":  withURLs("ldap://ann:hunter2@127.0.0.1"),
		"plain":          func(c *Config) { c.Plain, c.URLs = true, []string{"ldap://ldap.invalid"} },
		"binddn: needs":  func(c *Config) { c.Password = "" },
		"binddn: is":     func(c *Config) { c.BindDN = "" },
		"passwordfile":   func(c *Config) { c.Password, c.PasswordFile = "", "." },
		"ca":             func(c *Config) { c.CAFile = "ldap.go" },
		"users.base":     func(c *Config) { c.Users.Base = "example.org" },
		"users.filter":   func(c *Config) { c.Users.Filter = "(uid=%s)" },
		"users.attr":     func(c *Config) { c.Users.Attribute = "uid,mail" },
		"groups.filter":  func(c *Config) { c.Groups.Filter = "cn=*" },
		"groups.base":    func(c *Config) { c.Groups = Groups{Require: "cn=staff," + slapd.Groups} },
		"groups.require": func(c *Config) { c.Groups.Require = "staff" },
	} {
		c := configOf(&slapd.Server{Addr: "127.0.0.1"})
		change(&c)
		if _, err := Open(c); !strings.HasPrefix(fmt.Sprint(err), "auth.ldap."+want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestAnIDFromADNDoesNotChangeWithUnicode(t *testing.T) {
	// U+A7CB has a lower case since Unicode 16.
	if got, want := idOf(&goldap.Entry{DN: "uid=Ä\uA7CB"}), auth.ByDN+"uid=ä\uA7CB"; got != want {
		t.Errorf("got %+q, want %+q", got, want)
	}
}
