package api

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// TLSConfig configures TLS for the registry listener. Names in parentheses are keys in the configuration file, below
// http.tls unless they are given in full. They are the same as in distribution.
type TLSConfig struct {
	// CertFile and KeyFile are the paths of PEM files (certificate, key), and must be set together. CertFile contains the
	// leaf followed by the intermediates. The files are read again when they change, and on Reload.
	CertFile, KeyFile string
	// GetCertificate returns a certificate that the cluster has issued. It is used if no files are configured.
	GetCertificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Ordered, if set, provides an ACME certificate. For the names that it covers, it takes precedence over
	// GetCertificate.
	Ordered Ordered
	// ClientCAs lists PEM files of CAs that issue client certificates (clientcas). If it is not empty, clients are
	// verified as ClientAuth specifies.
	ClientCAs []string
	// ClientAuth is require-and-verify-client-cert or verify-client-cert-if-given. The former is the default if ClientCAs
	// is set.
	ClientAuth string
	// LoginCAs, if set, returns the CAs whose client certificates can log in. Unless ClientCAs is set, the listener then asks
	// clients for such a certificate, but neither requires nor verifies it: the handler must.
	LoginCAs func() *x509.CertPool
	// MinVersion is tls1.2 or tls1.3 (minimumtls). The default is tls1.2.
	MinVersion string
	// CipherSuites lists cipher suites by their Go names (ciphersuites). Suites that are known to be insecure are
	// rejected. The list applies only to TLS 1.2, because all TLS 1.3 suites are secure and Go does not make them
	// configurable. The default is Go's list.
	CipherSuites []string
	// HTTP1Only disables HTTP/2 (http.http2.disabled).
	HTTP1Only bool
	// ReloadInterval is how often the files are checked for changes. The default is 10s, and the range is 1s to 1h.
	ReloadInterval time.Duration
}

const (
	clientRequired = "require-and-verify-client-cert"
	clientIfGiven  = "verify-client-cert-if-given"
)

// Validate returns an error that lists each invalid field. It does not open any file.
func (c TLSConfig) Validate() error {
	var errs []error
	switch files := c.CertFile != "" && c.KeyFile != ""; {
	case !files && (c.CertFile != "" || c.KeyFile != ""):
		errs = append(errs, field.Errorf("http.tls", "certificate and key are given together or not at all"))
	case !files && c.GetCertificate == nil:
		errs = append(errs, field.Errorf("http.tls", "no certificate: set http.tls.certificate and http.tls.key"))
	}
	switch c.ClientAuth {
	case "":
	case clientRequired, clientIfGiven:
		if len(c.ClientCAs) == 0 {
			errs = append(errs, field.Sentencef("http.tls.clientauth", "%s: needs http.tls.clientcas", c.ClientAuth))
		}
	default:
		errs = append(errs, field.Sentencef("http.tls.clientauth", "%q: expected %s or %s", c.ClientAuth, clientRequired, clientIfGiven))
	}
	if _, err := c.minVersion(); err != nil {
		errs = append(errs, err)
	}
	if _, err := c.suites(); err != nil {
		errs = append(errs, err)
	}
	errs = append(errs, checkRange("http.tls.reloadinterval", orDefault(c.ReloadInterval, defaultReloadInterval), time.Second, time.Hour))
	return errors.Join(errs...)
}

const defaultReloadInterval = 10 * time.Second

func (c TLSConfig) minVersion() (uint16, error) {
	switch c.MinVersion {
	case "", "tls1.2":
		return tls.VersionTLS12, nil
	case "tls1.3":
		return tls.VersionTLS13, nil
	case "tls1.0", "tls1.1":
		return 0, field.Sentencef("http.tls.minimumtls", "%s: is insecure (RFC 8996); expected tls1.2 or tls1.3", c.MinVersion)
	}
	return 0, field.Sentencef("http.tls.minimumtls", "%q: expected tls1.2 or tls1.3", c.MinVersion)
}

func (c TLSConfig) suites() ([]uint16, error) {
	var ids []uint16
	for _, name := range c.CipherSuites {
		byName := func(s *tls.CipherSuite) bool { return s.Name == strings.TrimSpace(name) }
		if i := slices.IndexFunc(tls.CipherSuites(), byName); i >= 0 {
			ids = append(ids, tls.CipherSuites()[i].ID)
			continue
		}
		if slices.ContainsFunc(tls.InsecureCipherSuites(), byName) {
			return nil, field.Errorf("http.tls.ciphersuites", "%s is known to be insecure", name)
		}
		return nil, field.Errorf("http.tls.ciphersuites", "%q is not a suite that this release supports", name)
	}
	return ids, nil
}

func (c TLSConfig) clientAuth() tls.ClientAuthType {
	switch {
	case len(c.ClientCAs) == 0:
		return tls.NoClientCert
	case c.ClientAuth == clientIfGiven:
		return tls.VerifyClientCertIfGiven
	}
	return tls.RequireAndVerifyClientCert
}

// withLoginCAs returns conf, changed to ask for a certificate from LoginCAs. Naming the CAs keeps clients from sending
// unrelated certificates, and browsers from prompting for them.
func (c TLSConfig) withLoginCAs(conf *tls.Config) *tls.Config {
	if c.LoginCAs == nil || len(c.ClientCAs) > 0 {
		return conf
	}
	conf = conf.Clone()
	conf.ClientAuth, conf.ClientCAs = tls.RequestClientCert, c.LoginCAs()
	return conf
}

// protocols returns the ALPN protocols in order of preference.
func (c TLSConfig) protocols() []string {
	if c.HTTP1Only {
		return []string{"http/1.1"}
	}
	return []string{"h2", "http/1.1"}
}

// load reads the key pair and returns the configuration for new connections.
func (c TLSConfig) load(clientCAs *x509.CertPool) (*tls.Config, error) {
	minimum, err := c.minVersion()
	if err != nil {
		return nil, err
	}
	suites, err := c.suites()
	if err != nil {
		return nil, err
	}
	conf := &tls.Config{
		MinVersion:     minimum,
		CipherSuites:   suites,
		NextProtos:     c.protocols(),
		GetCertificate: c.certificate,
		ClientAuth:     c.clientAuth(),
		ClientCAs:      clientCAs,
		// A resumed session would not be verified against the current client CAs.
		SessionTicketsDisabled: len(c.ClientCAs) > 0,
	}
	if c.CertFile != "" {
		pair, err := pemfile.LoadKeyPair(c.CertFile, c.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("load certificate %s with key %s: %w", c.CertFile, c.KeyFile, err)
		}
		conf.Certificates, conf.GetCertificate = []tls.Certificate{pair}, nil
	}
	return conf, nil
}

func (c TLSConfig) loadCAs() (pool *x509.CertPool, all []*x509.Certificate, _ error) {
	if len(c.ClientCAs) == 0 {
		return nil, nil, nil
	}
	pool = x509.NewCertPool()
	for _, name := range c.ClientCAs {
		pem, err := os.ReadFile(name)
		if err != nil {
			return nil, nil, fmt.Errorf("read client CA: %w", err)
		}
		if err := pemfile.AddTo(pool, pem); err != nil {
			return nil, nil, fmt.Errorf("read client CA %s: %w", name, err)
		}
		certificates, _ := pemfile.Certificates(pem)
		all = append(all, certificates...)
	}
	return pool, all, nil
}

func (c TLSConfig) files() []string {
	var names []string
	if c.CertFile != "" {
		names = append(names, c.CertFile, c.KeyFile)
	}
	return append(names, c.ClientCAs...)
}
