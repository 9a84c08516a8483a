package setup

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	nodePort  = 5000
	httpsPort = 443
)

// Plan describes the cluster to set up. The flags of "pontoon setup" fill it in, and the templates read it.
type Plan struct {
	// Hosts are the addresses or names that the nodes use to reach each other.
	Hosts []string
	// Names are the HOST[:PORT] names that clients use.
	Names []string
	// Port is the port that clients use. Run derives it from Names.
	Port int
	// Balancer is the kind of load balancer, one of BalancerKinds. From lists the addresses that it connects from.
	Balancer string
	From     []string

	// Store is the primary store. Marker is the location of its ownership marker, and Replica is the replica. Both can be
	// the zero value.
	Store
	Marker, Replica Store
	// Standby sets up a standby site, whose Store is the replica of the primary site. ClusterSecretFile and HtpasswdFile are
	// then copies of that site's files.
	Standby                         bool
	ClusterSecretFile, HtpasswdFile string

	// CertificateFile and KeyFile are the operator's own certificate. Without them, the cluster issues one.
	CertificateFile, KeyFile string
	// User is the first user. Without PasswordFile, the password is prompted for or generated.
	User, PasswordFile string
	// Admins are the first registry-wide admins. If there are any, the cluster starts without the rule "initial".
	Admins []string
	// ProjectCreators may create projects, in addition to the admins.
	ProjectCreators []string
	// AdminAllow lists the networks that can reach the admin API.
	AdminAllow []string
	// Console enables the web console. If ConsoleAllow is not empty, only those networks can reach it.
	Console      bool
	ConsoleAllow []string
	// URL is the public URL of the registry.
	URL  string
	LDAP LDAP
	OIDC OIDC
	// Dir is the directory of the generated files on every host.
	Dir string
	// Start means that the first node starts on this host, and the others join with tokens. The first user is then stored in
	// the cluster instead of an htpasswd file, and Run sets PasswordHash.
	Start        bool
	PasswordHash string

	password          string
	passwordGenerated bool
}

// missingFlags returns the required flags that have no value.
func (p *Plan) missingFlags() (flags []string) {
	required := map[string]bool{
		"--hosts":               len(p.Hosts) == 0,
		"--name":                len(p.Names) == 0,
		"--user":                !p.Standby && p.User == "",
		"--cluster-secret-file": p.Standby && p.ClusterSecretFile == "",
		"--balancer-from":       len(p.Names) > 0 && p.Balancer != none && len(p.From) == 0 && p.namedAddress() == "",
		"--certificate":         p.CertificateFile == "" && (p.KeyFile != "" || p.EndsTLS()),
		"--key":                 p.KeyFile == "" && (p.CertificateFile != "" || p.EndsTLS()),
	}
	for _, s := range p.Stores() {
		maps.Copy(required, s.requirements())
	}
	maps.Copy(required, p.loginRequirements())
	for flag, missing := range required {
		if missing {
			flags = append(flags, flag)
		}
	}
	slices.Sort(flags)
	return flags
}

// namedAddress returns the first client-facing name if it is an IP address, which is then the load balancer's. Otherwise
// it returns "".
func (p *Plan) namedAddress() string {
	if len(p.Names) > 0 {
		if host, _, _ := splitName(p.Names[0]); isAddress(host) {
			return host
		}
	}
	return ""
}

// validate checks the plan and fills in the derived values.
func (p *Plan) validate() (err error) {
	if flags := p.missingFlags(); len(flags) > 0 {
		return fmt.Errorf("missing: %s", strings.Join(flags, ", "))
	}
	if len(p.Hosts) == 1 {
		return errors.New("--hosts: got one host, expected all hosts of a cluster; for a single node, just run `pontoon serve`")
	}
	if p.Dir == "" {
		return errors.New("--dir is empty: give it a value, or omit it")
	}
	if p.Dir, err = filepath.Abs(p.Dir); err != nil {
		return flagError("--dir", err)
	}
	if err := errors.Join(
		flagError("--hosts", checkEach(p.Hosts, checkHost)), flagError("--name", checkEach(p.Names, checkName)),
		flagError("--balancer", checkKind(p.Balancer)), flagError("--balancer-from", checkEach(p.From, checkRange)),
		p.checkFirstUser(), flagError("--dir", checkPath(p.Dir)), p.checkStores(), p.checkStandby(), p.checkAccess(),
	); err != nil {
		return err
	}
	p.Console = p.Console || len(p.ConsoleAllow) > 0
	if len(p.From) == 0 && p.Balancer != none {
		p.From = []string{p.namedAddress()}
	}
	return flagError("--name", p.derivePort())
}

func (p *Plan) checkFirstUser() error {
	if p.Standby {
		return nil
	}
	return flagError("--user", checkUser(p.User))
}

func (p *Plan) derivePort() error {
	for i, name := range p.Names {
		host, port, _ := splitName(name) // validated by the caller
		if port != 0 && p.Port != 0 && port != p.Port {
			return fmt.Errorf("got the ports %d and %d, expected one", p.Port, port)
		}
		p.Names[i], p.Port = host, max(p.Port, port)
	}
	switch {
	case p.Port == 0 && p.Balancer == none && len(p.From) == 0:
		p.Port = nodePort
	case p.Port == 0:
		p.Port = httpsPort
	case p.Port == nodePort && p.Balancer != none &&
		slices.ContainsFunc(p.From, func(a string) bool { return slices.Contains(p.Hosts, a) }):
		return fmt.Errorf("the load balancer shares its host with a node that uses port %d: choose another port", nodePort)
	}
	return nil
}

// flagError prefixes err with the name of a flag. It returns nil if err is nil.
func flagError(flag string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	return nil
}

func checkEach(list []string, check func(string) error) error {
	for i, entry := range list {
		if err := check(entry); err != nil {
			return err
		}
		if slices.ContainsFunc(list[:i], func(other string) bool { return strings.EqualFold(other, entry) }) {
			return fmt.Errorf("got %q twice", entry)
		}
	}
	return nil
}

var (
	// The last label must contain a letter, so that a mistyped IP address is not accepted as a name.
	dnsName    = regexp.MustCompile(`^([a-zA-Z0-9][a-zA-Z0-9-]*\.)*([0-9][0-9-]*)?[a-zA-Z][a-zA-Z0-9-]*$`)
	bucketName = regexp.MustCompile(`^[\w.:-]+$`)
	// These characters are special within quotes for nginx or systemd, and nginx cannot escape $.
	notInPaths = regexp.MustCompile(`["\\$%\pC]`)
)

func isAddress(text string) bool {
	a, err := netip.ParseAddr(text)
	return err == nil && a.Zone() == "" && !a.IsUnspecified()
}

func checkHost(host string) error {
	if !isAddress(host) && (len(host) > 253 || !dnsName.MatchString(host)) {
		return fmt.Errorf("got %q, expected an address or a DNS name, without a port", host)
	}
	return nil
}

// splitName parses HOST[:PORT]. port is 0 if there is none.
func splitName(name string) (host string, port int, ok bool) {
	host, digits, err := net.SplitHostPort(name)
	if err != nil {
		return name, 0, checkHost(name) == nil
	}
	n, err := strconv.ParseUint(digits, 10, 16)
	return host, int(n), err == nil && n > 0 && checkHost(host) == nil
}

func checkName(name string) error {
	if _, _, ok := splitName(name); !ok {
		return fmt.Errorf("got %q, expected HOST or HOST:PORT, such as registry.example.com", name)
	}
	return nil
}

func checkRange(text string) error {
	if prefix, err := netip.ParsePrefix(text); (err != nil || prefix.Bits() == 0) && !isAddress(text) {
		return fmt.Errorf("got %q, expected an address, or a range that contains only load balancers, such as 192.0.2.8/30", text)
	}
	return nil
}

func checkBucket(name string) error {
	if !bucketName.MatchString(name) {
		return fmt.Errorf("got %q, expected the name of a bucket, such as my-layers", name)
	}
	return nil
}

func checkUser(name string) error {
	if strings.Contains(name, ":") || strings.HasPrefix(name, "#") || strings.TrimSpace(name) != name || !utf8.ValidString(name) {
		return fmt.Errorf("got %q, expected a name without a colon, a leading # or surrounding spaces", name)
	}
	return policy.CheckSubject(policy.KindUser + name)
}

func checkPath(path string) error {
	if !filepath.IsAbs(path) || notInPaths.MatchString(path) || strings.TrimSpace(path) != path || !utf8.ValidString(path) {
		return fmt.Errorf(`got %q, expected an absolute path without " \ $ %%, control characters or a space at its end`, path)
	}
	return nil
}
