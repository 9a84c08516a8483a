package setup

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	ldapCAFile       = "ldap-ca.crt"
	ldapPasswordFile = "ldap-password"
	oidcCAFile       = "oidc-ca.crt"
	// oidcName is the name of the OIDC provider in access rules and in its redirect URI.
	oidcName = "sso"
)

// LDAP describes the directory that users log in with. It is not used if URLs is empty.
type LDAP struct {
	URLs                            []string
	Profile, CAFile                 string
	BindDN, PasswordFile            string
	UsersBase, GroupsBase, password string
}

// OIDC describes the provider for single sign-on. It is not used if Issuer is empty.
type OIDC struct {
	Issuer, ClientID, CAFile string
	// Allow lists the claims that a user must have, as CLAIM=VALUE.
	Allow, Scopes []string
}

// Name returns the name of the provider in the configuration.
func (OIDC) Name() string { return oidcName }

// Claims returns the values that Allow lists for each claim.
func (o OIDC) Claims() map[string][]string {
	claims := map[string][]string{}
	for _, entry := range o.Allow {
		claim, value, _ := strings.Cut(entry, "=")
		claims[claim] = append(claims[claim], value)
	}
	return claims
}

func (l LDAP) isUsed() bool {
	return len(l.URLs) > 0 || l.Profile+l.CAFile+l.BindDN+l.PasswordFile+l.UsersBase+l.GroupsBase != ""
}

func (o OIDC) isUsed() bool {
	return o.Issuer+o.ClientID+o.CAFile != "" || len(o.Allow)+len(o.Scopes) > 0
}

// loginRequirements maps each LDAP and OIDC flag that can be required to whether it is missing.
func (p *Plan) loginRequirements() map[string]bool {
	ldap, oidc := p.LDAP, p.OIDC
	return map[string]bool{
		"--ldap-url":           ldap.isUsed() && len(ldap.URLs) == 0,
		"--ldap-users-base":    ldap.isUsed() && ldap.UsersBase == "",
		"--ldap-bind-dn":       ldap.BindDN == "" && ldap.PasswordFile != "",
		"--ldap-password-file": ldap.BindDN != "" && ldap.PasswordFile+ldap.password == "",
		"--oidc-issuer":        oidc.isUsed() && oidc.Issuer == "",
		"--oidc-client-id":     oidc.isUsed() && oidc.ClientID == "",
		"--oidc-allow":         oidc.isUsed() && len(oidc.Allow) == 0,
	}
}

// deriveFirstUser makes the first admin the first user, unless the plan names one. An admin with a prefix may be a user or
// group of LDAP or OIDC, and gets no password.
func (p *Plan) deriveFirstUser() {
	if p.User == "" && !p.Standby && len(p.Admins) > 0 && !strings.Contains(p.Admins[0], ":") {
		p.User = p.Admins[0]
	}
}

// checkAccess validates the flags that the configuration's own validation would not report under their names.
func (p *Plan) checkAccess() error {
	var admins error
	switch {
	case p.Standby && len(p.Admins) > 0:
		admins = errors.New("a standby has the access rules of the primary site")
	case len(p.Admins) > 0 && !p.LDAP.isUsed() && !p.OIDC.isUsed() && !p.userIsAdmin():
		admins = fmt.Errorf("no admin could log in, because the only user is %s: add that name, or configure LDAP or OIDC", p.User)
	case len(p.Admins) > 0 && p.LDAP.GroupsBase == "" && !p.OIDC.isUsed() && !slices.ContainsFunc(p.Admins, isUser):
		admins = errors.New("no admin could log in, because LDAP users have no groups without --ldap-groups-base")
	}
	return errors.Join(
		flagError("--project-creators", checkEach(p.ProjectCreators, policy.CheckCreator)),
		flagError("--admin", admins), flagError("--admin-allow", checkEach(p.AdminAllow, checkNetwork)),
		flagError("--console-allow", checkEach(p.ConsoleAllow, checkNetwork)), flagError("--url", optional(checkURL)(p.URL)),
		flagError("--oidc-allow", checkEach(p.OIDC.Allow, checkClaim)))
}

func (p *Plan) userIsAdmin() bool {
	return slices.Contains(p.Admins, p.User) || slices.Contains(p.Admins, policy.KindUser+p.User)
}

func isUser(admin string) bool { return !strings.HasPrefix(admin, policy.KindGroup) }

// hasScheme returns a check that finds a forgotten scheme while the user can still correct the reply.
func hasScheme(schemes ...string) func(string) error {
	return func(text string) error {
		if u, err := url.Parse(text); err != nil || u.Host == "" || !slices.Contains(schemes, u.Scheme) {
			return fmt.Errorf("expected a URL such as %s://HOST", schemes[0])
		}
		return nil
	}
}

func checkNetwork(text string) error {
	if _, err := netip.ParsePrefix(text); err != nil && !isAddress(text) {
		return fmt.Errorf("got %q, expected an address or a range, such as 192.0.2.0/24", text)
	}
	return nil
}

func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || strings.TrimSuffix(text, "/") != "https://"+u.Host || (checkName(u.Host) != nil && !isAddress(u.Hostname())) {
		return fmt.Errorf("got %q, expected https://HOST or https://HOST:PORT", text)
	}
	return nil
}

func checkClaim(text string) error {
	if claim, value, _ := strings.Cut(text, "="); claim == "" || value == "" {
		return fmt.Errorf("got %q, expected CLAIM=VALUE, such as groups=staff", text)
	}
	return nil
}

// publicURL returns the URL at which clients reach the registry.
func (p *Plan) publicURL() string {
	return cmp.Or(strings.TrimSuffix(p.URL, "/"), "https://"+p.registry())
}

// defaultURL returns the URL of the first name, before the plan has been validated.
func (p *Plan) defaultURL() string {
	derived := Plan{Names: slices.Clone(p.Names), Hosts: p.Hosts, Balancer: p.Balancer, From: p.From}
	_ = derived.derivePort() // validate reports the error
	return "https://" + strings.TrimSuffix(net.JoinHostPort(derived.Names[0], strconv.Itoa(derived.Port)), ":"+strconv.Itoa(httpsPort))
}

// loginFiles returns the CA certificates of the identity providers, and the password of the LDAP service account.
func (p *Plan) loginFiles() (files []file, err error) {
	caFiles := []struct{ flag, path, name string }{
		{"--ldap-ca", p.LDAP.CAFile, ldapCAFile},
		{"--oidc-ca", p.OIDC.CAFile, oidcCAFile},
	}
	for _, ca := range caFiles {
		if ca.path == "" {
			continue
		}
		content, err := readAuthority(ca.path)
		if err != nil {
			return nil, flagError(ca.flag, err)
		}
		files = append(files, file{ca.name, content, true})
	}
	if p.LDAP.PasswordFile != "" {
		if p.LDAP.password, err = readLine(p.LDAP.PasswordFile); err != nil {
			return nil, flagError("--ldap-password-file", err)
		}
	}
	if p.LDAP.password != "" {
		files = append(files, file{ldapPasswordFile, []byte(p.LDAP.password + "\n"), true})
	}
	return files, nil
}

// readAuthority reads a file of CA certificates, and returns it as plain PEM.
func readAuthority(path string) ([]byte, error) {
	content, err := readFile(path)
	if err != nil {
		return nil, err
	}
	if err := pemfile.AddTo(x509.NewCertPool(), content); err != nil {
		return nil, fmt.Errorf("%s %w", path, err)
	}
	return pemfile.Normalize(content), nil
}
