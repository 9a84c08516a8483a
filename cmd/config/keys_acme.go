package config

import (
	"cmp"
	"encoding/base64"
	"errors"
	"log/slog"
	"net/mail"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/cluster/acme"
	"github.com/pontoon-registry/pontoon/meta/field"
)

const (
	acmePath = "http.tls.letsencrypt"
	hmacPath = acmePath + ".eab.hmackey"
	// maxHosts is Let's Encrypt's limit on the names in one certificate.
	maxHosts = 100
)

// hostName matches a DNS name. The last label must start with a letter, which excludes IP addresses.
var hostName = regexp.MustCompile(`^([a-z0-9][a-z0-9-]{0,62}\.)*[a-z][a-z0-9-]{0,62}$`)

// ACMEConfig holds the http.tls.letsencrypt section.
type ACMEConfig struct {
	Enabled                     bool
	Hosts                       []string
	Email, DirectoryURL, CAFile string
	KeyID, HMACKey              string
	cacheFile                   string
}

func acmeKeys(c *Config) []key {
	a := &c.HTTP.TLS.ACME
	return []key{
		{path: acmePath + ".enabled", into: flag{&a.Enabled}, def: "false",
			doc: "Obtains the TLS certificate through ACME, for example from Let's Encrypt, and accepts the CA's terms of service."},
		{
			path: acmePath + ".cachefile",
			into: text{&a.cacheFile, nil},
			doc:  "Any value turns on ACME, as in distribution. The file is not used.",
		},
		{path: acmePath + ".hosts", into: list{at: &a.Hosts},
			doc: "DNS names in the certificate. Port 443 of each name must reach the nodes. Default: the host of http.host."},
		{path: acmePath + ".email", into: text{&a.Email, nil}, doc: "Contact address for a new ACME account."},
		{path: acmePath + ".directoryurl", into: text{&a.DirectoryURL, noLogin}, def: "https://acme-v02.api.letsencrypt.org/directory",
			doc: "Directory URL of the ACME server."},
		{path: acmePath + ".cafile", into: text{&a.CAFile, nil}, file: fileCA,
			doc: "PEM file with the CA certificate that verifies the ACME server. Default: the system's CAs."},
		{
			path: acmePath + ".eab.keyid",
			into: text{&a.KeyID, nil},
			doc:  "Key ID for external account binding (EAB), if the CA requires it.",
		},
		{path: hmacPath, into: text{&a.HMACKey, nil}, secret: true, doc: "HMAC key for external account binding, in base64url."},
	}
}

// resolveACME must run after chooseTLS. The cluster-issued certificate is still used for other names, and until the first
// ACME certificate arrives.
func (c *Config) resolveACME(p *parser) {
	t, a := &c.HTTP.TLS, &c.HTTP.TLS.ACME
	if !p.named(acmePath + ".enabled") {
		a.Enabled = a.cacheFile != ""
	}
	switch {
	case !a.Enabled:
		return
	case t.Mode == "files":
		p.problem(acmePath, "conflicts with http.tls.certificate: remove one of them")
		return
	}
	t.Mode = "acme"
	if u, err := url.Parse(c.HTTP.Host); len(a.Hosts) == 0 && err == nil && u.Hostname() != "" {
		a.Hosts = []string{u.Hostname()}
	}
	for i, host := range a.Hosts {
		a.Hosts[i] = strings.ToLower(strings.TrimSuffix(host, "."))
	}
	slices.Sort(a.Hosts)
	a.Hosts = slices.Compact(a.Hosts)
	a.check(p)
}

func (a *ACMEConfig) check(p *parser) {
	if n := len(a.Hosts); n == 0 || n > maxHosts {
		p.problem(acmePath+".hosts", "got %d names, expected 1 to %d: list the DNS names that clients use", n, maxHosts)
	}
	for _, host := range a.Hosts {
		if !hostName.MatchString(host) || len(host) > 253 {
			p.problem(acmePath+".hosts", "got %q, expected a DNS name in ASCII: no port, wildcard or IP address", host)
		}
	}
	if to, err := mail.ParseAddress(a.Email); a.Email != "" && (err != nil || to.Address != a.Email) {
		p.problem(acmePath+".email", "got %q, expected one address such as ops@example.com", a.Email)
	}
	if u, err := url.Parse(a.DirectoryURL); err != nil || u.Scheme != "https" || u.Host == "" {
		p.problem(acmePath+".directoryurl", "got %q, expected a URL that begins with https://", a.DirectoryURL)
	}
	if (a.KeyID == "") != (a.HMACKey == "") {
		p.problem(acmePath+".eab", "requires both keyid and hmackey")
	} else if _, err := hmacKey(a.HMACKey); err != nil {
		p.problem(hmacPath, "%s", err)
	}
}

// hmacKey decodes base64 in either alphabet, with or without padding.
func hmacKey(text string) ([]byte, error) {
	key, err := base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(text))
	if err != nil {
		return nil, errors.New("is not base64url: copy it exactly as the CA shows it")
	}
	return key, nil
}

// ForACME returns the configuration of package acme, without the metadata store and the sealer. It reads files but does
// not contact the CA.
func (c *Config) ForACME(log *slog.Logger) (acme.Config, error) {
	a := c.HTTP.TLS.ACME
	if c.HTTP.TLS.Mode != "acme" {
		return acme.Config{Log: log}, nil
	}
	roots, err := reread.Load(a.CAFile, reread.Authorities, 0, log)
	if err != nil {
		return acme.Config{}, field.Errorf(acmePath+".cafile", "%w", err)
	}
	file, _ := reread.Load(c.valueFiles[hmacPath], reread.Secret, 0, log) // the file may be empty without external account binding
	return acme.Config{
		Directory: a.DirectoryURL, Email: a.Email, Hosts: a.Hosts, Roots: roots.Value, KeyID: a.KeyID, Log: log,
		HMACKey: func() ([]byte, error) { return hmacKey(strings.TrimSpace(cmp.Or(file.Value(), a.HMACKey))) },
	}, nil
}

func (v *validator) checkACME() {
	if a := v.HTTP.TLS.ACME; len(a.Hosts) > 0 && !a.Enabled && !v.keys.named(acmePath+".enabled") {
		v.notice(acmePath,
			"has hosts but is not enabled, so no certificate is ordered: set `enabled: true`, or `enabled: false` to confirm this")
	}
	if !v.skipFiles(acmePath) {
		_, err := v.ForACME(v.log)
		v.keys.addKeyedErrors(err)
	}
}
