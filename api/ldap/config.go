package ldap

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/pontoon-registry/pontoon/api/reread"
)

// The values of Config.Profile and Groups.Nested.
const (
	OpenLDAP        = "openldap"
	ActiveDirectory = "activedirectory"
	NestedOff       = "off"
	NestedWalk      = "walk"
)

const maxServers = 8

// Config is section auth.ldap.
type Config struct {
	// URLs are replicas of one directory, asked in this order: ldaps://HOST[:PORT], or ldap:// for StartTLS.
	URLs []string
	// Plain leaves StartTLS out. It is refused beyond loopback.
	Plain bool
	// CAFile has the authorities in PEM, and is read for each connection. Default: the system's.
	CAFile string
	// BindDN is who searches; empty: anonymous. It needs Password, or PasswordFile, which is read for each call.
	BindDN, Password, PasswordFile string
	// Profile gives the defaults of filters and attributes: OpenLDAP (the default) or ActiveDirectory.
	Profile string
	Users   Entries
	Groups  Groups
	// Timeout bounds a call with all servers, dials and handshakes. Default 5 s.
	Timeout time.Duration
	// Log gets the causes of failures. Default: none.
	Log *slog.Logger

	secret *reread.File[string]
	roots  *reread.File[*x509.CertPool]
}

// Entries are those below the DN Base that meet Filter. Attribute has their names.
type Entries struct{ Base, Filter, Attribute string }

// Groups says how groups are found. Without a Base nobody has any.
type Groups struct {
	Entries
	// Nested is NestedOff (the default), NestedWalk, or ActiveDirectory, which follows only chains of security groups.
	Nested string
	// Prefix is put before each name.
	Prefix string
	// Require is the DN of a group below Base. If it is set, all but its members are absent.
	Require string
}

func wrong(key, format string, args ...any) error {
	return fmt.Errorf("auth.ldap.%s: %s", key, fmt.Sprintf(format, args...))
}

// Validate names the first setting that is wrong, as "auth.ldap.KEY: why". It reads no file.
func (c Config) Validate() error {
	switch {
	case len(c.URLs) == 0 || len(c.URLs) > maxServers:
		return wrong("url", "got %d, expected 1 to %d such as ldaps://ldap.example.org", len(c.URLs), maxServers)
	case c.BindDN == "" && c.Password+c.PasswordFile != "":
		return wrong("binddn", "is missing: it is required with a password")
	case c.BindDN != "" && (c.Password == "") == (c.PasswordFile == ""):
		return wrong("binddn", "needs one of password and passwordfile")
	case !slices.Contains([]string{"", OpenLDAP, ActiveDirectory}, c.Profile):
		return wrong("profile", "got %q, expected %s or %s", c.Profile, OpenLDAP, ActiveDirectory)
	}
	for _, s := range c.URLs {
		if _, err := c.parse(s); err != nil {
			return err
		}
	}
	return cmp.Or(c.Users.validate("users"), c.Groups.validate())
}

// parse answers a URL with its port. Errors do not repeat one that may hold a password.
func (c Config) parse(s string) (*url.URL, error) {
	ports := map[string]string{"ldap": "389", "ldaps": "636"}
	u, err := url.Parse(s)
	if err != nil || ports[u.Scheme] == "" || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return nil, wrong("url", "expected ldaps://HOST[:PORT] or ldap://HOST[:PORT], without user, base or filter")
	}
	if c.Plain && u.Scheme == "ldap" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return nil, wrong("plain", "is for loopback only, since passwords would travel to %s in the clear: leave it out, or use ldaps://", u.Host)
	}
	return &url.URL{Scheme: u.Scheme, Host: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme]))}, nil
}

var (
	attributeName = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9-]*)?$`)
	// placeholder is how other programs put the name into a filter.
	placeholder = regexp.MustCompile(`%(\[1])?[su]|\{[\w.]+}`)
)

func (e Entries) validate(section string) error {
	if dn, err := goldap.ParseDN(e.Base); err != nil || len(dn.RDNs) == 0 {
		return wrong(section+".base", "got %q, expected a DN such as ou=%s,dc=example,dc=org", e.Base, section)
	}
	if _, err := goldap.CompileFilter(e.Filter); e.Filter != "" && err != nil || placeholder.MatchString(e.Filter) {
		return wrong(section+".filter", "got %q, expected a filter for all %s, in parentheses and without a place for the name", e.Filter, section)
	}
	if !attributeName.MatchString(e.Attribute) {
		return wrong(section+".attribute", "got %q, expected the name of one attribute", e.Attribute)
	}
	return nil
}

func (g Groups) validate() error {
	if g == (Groups{}) || g == (Groups{Nested: NestedOff}) {
		return nil
	}
	if !slices.Contains([]string{"", NestedOff, NestedWalk, ActiveDirectory}, g.Nested) {
		return wrong("groups.nested", "got %q, expected %s, %s or %s", g.Nested, NestedOff, NestedWalk, ActiveDirectory)
	}
	if err := g.Entries.validate("groups"); err != nil || g.Require == "" {
		return err
	}
	if base, group := parsed(g.Base), parsed(g.Require); !base.AncestorOfFold(group) && !base.EqualFold(group) {
		return wrong("groups.require", "got %q, expected the DN of a group below %s", g.Require, g.Base)
	}
	return nil
}

// parsed is the empty DN for what is none.
func parsed(s string) *goldap.DN {
	if dn, err := goldap.ParseDN(s); err == nil {
		return dn
	}
	return &goldap.DN{}
}

func (c Config) withDefaults() Config {
	u, g := &c.Users, &c.Groups
	if c.Profile == ActiveDirectory {
		// Disabled accounts stay out whatever the filter says. Lists for mail, which people often join by themselves, are no groups.
		u.Filter = "(&" + cmp.Or(u.Filter, "(objectCategory=person)(objectClass=user)") + "(!(userAccountControl:1.2.840.113556.1.4.803:=2)))"
		u.Attribute = cmp.Or(u.Attribute, "sAMAccountName")
		g.Filter = cmp.Or(g.Filter, securityGroup)
		g.Attribute = cmp.Or(g.Attribute, "sAMAccountName") // unlike cn it is unique in a domain
	}
	u.Filter, u.Attribute = cmp.Or(u.Filter, "(|(objectClass=person)(objectClass=posixAccount))"), cmp.Or(u.Attribute, "uid")
	g.Filter = cmp.Or(g.Filter, "(|(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=posixGroup))")
	g.Attribute = cmp.Or(g.Attribute, "cn")
	c.Timeout, c.Log = cmp.Or(c.Timeout, 5*time.Second), cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	return c
}

// load reads the files for the first time.
func (c *Config) load() (err error) {
	if c.secret, err = reread.Load(c.PasswordFile, reread.Secret, 0, c.Log); err != nil {
		return wrong("passwordfile", "%v", err)
	}
	if c.roots, err = reread.Load(c.CAFile, reread.Authorities, 0, c.Log); err != nil {
		return wrong("ca", "%v", err)
	}
	return nil
}
