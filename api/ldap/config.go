package ldap

import (
	"cmp"
	"crypto/x509"
	"log/slog"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// Values of Config.Profile and Groups.Nested.
const (
	OpenLDAP        = "openldap"
	ActiveDirectory = "activedirectory"
	NestedOff       = "off"
	NestedWalk      = "walk"
)

const maxServers = 8

// Config is the configuration section auth.ldap.
type Config struct {
	// URLs lists replicas of one directory, which are tried in order: ldaps://HOST[:PORT], or ldap:// for StartTLS.
	URLs []string
	// Plain disables StartTLS. It is allowed only for loopback hosts.
	Plain bool
	// RSAKeyExchange also offers the cipher suites with RSA key exchange, which has no forward secrecy.
	RSAKeyExchange bool
	// CAFile holds the CA certificates in PEM format, and is reread for each connection. The default is the system's
	// pool.
	CAFile string
	// BindDN is the service account for searches; if empty, they are anonymous. It needs either Password or PasswordFile,
	// which is reread for each call.
	BindDN, Password, PasswordFile string
	// Profile selects the default filters and attributes: OpenLDAP (the default) or ActiveDirectory.
	Profile string
	Users   Entries
	Groups  Groups
	// Timeout limits one call across all servers, including dials and handshakes. The default is 5 seconds.
	Timeout time.Duration
	// Log receives the causes of failures. By default they are discarded.
	Log *slog.Logger

	secret *reread.File[string]
	roots  *reread.File[*x509.CertPool]
	// disabledFilter selects the disabled users of Active Directory, which Users.Filter excludes.
	disabledFilter string
}

// Entries selects the entries below the DN Base that match Filter. Attribute holds their names.
type Entries struct{ Base, Filter, Attribute string }

// Groups configures group lookup. Without a Base, users have no groups.
type Groups struct {
	Entries
	// Nested is NestedOff (the default), NestedWalk, or ActiveDirectory, which follows only chains of security groups.
	Nested string
	// Prefix is prepended to each group name.
	Prefix string
	// Require is the DN of a group below Base. If it is set, users outside that group are treated as absent.
	Require string
}

func settingError(key, format string, args ...any) error {
	return field.Errorf("auth.ldap."+key, format, args...)
}

// Validate returns an error for the first invalid setting, in the form "auth.ldap.KEY: reason". It reads no file.
func (c Config) Validate() error {
	switch {
	case len(c.URLs) == 0 || len(c.URLs) > maxServers:
		return settingError("url", "got %d, expected 1 to %d such as ldaps://ldap.example.org", len(c.URLs), maxServers)
	case c.BindDN == "" && c.Password+c.PasswordFile != "":
		return settingError("binddn", "is missing: it is required with a password")
	case c.BindDN != "" && (c.Password == "") == (c.PasswordFile == ""):
		return settingError("binddn", "needs one of password and passwordfile")
	case !slices.Contains([]string{"", OpenLDAP, ActiveDirectory}, c.Profile):
		return settingError("profile", "got %q, expected %s or %s", c.Profile, OpenLDAP, ActiveDirectory)
	}
	for _, s := range c.URLs {
		if _, err := c.parseURL(s); err != nil {
			return err
		}
	}
	return cmp.Or(c.Users.validate("users"), c.Groups.validate())
}

// parseURL validates a server URL and adds the default port. Errors do not quote the URL, which may contain a password.
func (c Config) parseURL(s string) (*url.URL, error) {
	ports := map[string]string{"ldap": "389", "ldaps": "636"}
	u, err := url.Parse(s)
	if err != nil || ports[u.Scheme] == "" || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return nil, settingError("url", "expected ldaps://HOST[:PORT] or ldap://HOST[:PORT], without user, base or filter")
	}
	if c.Plain && u.Scheme == "ldap" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		return nil, settingError("plain",
			"is for loopback only, since passwords would travel to %s in the clear: leave it out, or use ldaps://", u.Host)
	}
	return &url.URL{Scheme: u.Scheme, Host: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme]))}, nil
}

var (
	attributeName = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9-]*)?$`)
	// placeholder matches the user name placeholders that other programs use in filters.
	placeholder = regexp.MustCompile(`%(\[1])?[su]|\{[\w.]+}`)
)

func (e Entries) validate(section string) error {
	if dn, err := goldap.ParseDN(e.Base); err != nil || len(dn.RDNs) == 0 {
		return settingError(section+".base", "got %q, expected a DN such as ou=%s,dc=example,dc=org", e.Base, section)
	}
	if _, err := goldap.CompileFilter(e.Filter); (e.Filter != "" && err != nil) || placeholder.MatchString(e.Filter) {
		return settingError(section+".filter", "got %q, expected a filter for all %s, in parentheses and without a place for the name",
			e.Filter, section)
	}
	if !attributeName.MatchString(e.Attribute) {
		return settingError(section+".attribute", "got %q, expected the name of one attribute", e.Attribute)
	}
	return nil
}

func (g Groups) validate() error {
	if g == (Groups{}) || g == (Groups{Nested: NestedOff}) {
		return nil
	}
	if !slices.Contains([]string{"", NestedOff, NestedWalk, ActiveDirectory}, g.Nested) {
		return settingError("groups.nested", "got %q, expected %s, %s or %s", g.Nested, NestedOff, NestedWalk, ActiveDirectory)
	}
	if err := g.Entries.validate("groups"); err != nil || g.Require == "" {
		return err
	}
	if base, group := parseDNOrEmpty(g.Base), parseDNOrEmpty(g.Require); !base.AncestorOfFold(group) && !base.EqualFold(group) {
		return settingError("groups.require", "got %q, expected the DN of a group below %s", g.Require, g.Base)
	}
	return nil
}

// parseDNOrEmpty parses a DN. It returns the empty DN if s is invalid.
func parseDNOrEmpty(s string) *goldap.DN {
	if dn, err := goldap.ParseDN(s); err == nil {
		return dn
	}
	return &goldap.DN{}
}

func (c Config) withDefaults() Config {
	u, g := &c.Users, &c.Groups
	if c.Profile == ActiveDirectory {
		// Disabled accounts are excluded regardless of the filter. Distribution lists, which users can often join
		// themselves, are not treated as groups by default.
		const disabled = "(userAccountControl:1.2.840.113556.1.4.803:=2)"
		users := cmp.Or(u.Filter, "(objectCategory=person)(objectClass=user)")
		u.Filter, c.disabledFilter = "(&"+users+"(!"+disabled+"))", users+disabled
		u.Attribute = cmp.Or(u.Attribute, "sAMAccountName")
		g.Filter = cmp.Or(g.Filter, securityGroup)
		g.Attribute = cmp.Or(g.Attribute, "sAMAccountName") // unlike cn, it is unique in a domain
	}
	u.Filter, u.Attribute = cmp.Or(u.Filter, "(|(objectClass=person)(objectClass=posixAccount))"), cmp.Or(u.Attribute, "uid")
	g.Filter = cmp.Or(g.Filter, "(|(objectClass=groupOfNames)(objectClass=groupOfUniqueNames)(objectClass=posixGroup))")
	g.Attribute = cmp.Or(g.Attribute, "cn")
	c.Timeout, c.Log = cmp.Or(c.Timeout, 5*time.Second), cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	return c
}

// load reads the password and CA files for the first time.
func (c *Config) load() (err error) {
	if c.secret, err = reread.Load(c.PasswordFile, reread.Secret, 0, c.Log); err != nil {
		return settingError("passwordfile", "%v", err)
	}
	if c.roots, err = reread.Load(c.CAFile, reread.Authorities, 0, c.Log); err != nil {
		return settingError("ca", "%v", err)
	}
	return nil
}
