package remotes

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// expiryNotice is how long before its expiry a client certificate is reported. A short-lived certificate is reported
	// in the last third of its lifetime.
	expiryNotice = 30 * 24 * time.Hour
	// maxPEM limits an uploaded certificate or key file, in bytes.
	maxPEM = 32 << 10
)

// keyPurpose binds an encrypted client key to the remote's name, URL and certificate (REMOTES-5).
func keyPurpose(row *metav1.Remote) string {
	return fmt.Sprintf("remote client key %q %q %x",
		row.GetName(), row.GetUrl(), sha256.Sum256([]byte(row.GetClientCertificate().GetChain())))
}

// setCertificate applies the client certificate settings to row, which is a copy of current with a normalized URL.
func (r *Remotes) setCertificate(row, current *metav1.Remote, s *adminv1.RemoteSettings) error {
	switch {
	case s.GetClientCertificate() == "" && s.GetClientKey() != "":
		return field.See(errors.New("a client key requires a client certificate"), "client_certificate")
	case s.ClientCertificate == nil && row.GetClientCertificate() != nil && row.GetUrl() != current.GetUrl():
		return field.See(errors.New("the stored client key is not reused for a different URL: "+
			"give the certificate and its key again, or remove the certificate"), "client_certificate", "client_key")
	case s.ClientCertificate == nil:
		return nil
	case s.GetClientCertificate() == "":
		row.ClientCertificate = nil
		return nil
	case !strings.HasPrefix(row.GetUrl(), "https://"):
		return errors.New("a client certificate requires an https:// URL")
	}
	chain, key, err := parseKeyPair(s.GetClientCertificate(), cmp.Or(s.GetClientKey(), s.GetClientCertificate()))
	if err != nil {
		return err
	}
	leaf, encoded := chain[0], string(encodeCertificates(chain...))
	// Repeating the stored certificate is accepted, so that its expiry does not block other changes. Problem reports it.
	if time.Now().After(leaf.NotAfter) && encoded != current.GetClientCertificate().GetChain() {
		return fmt.Errorf("the client certificate expired at %s: use a current one", leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	subject := cmp.Or(leaf.Subject.String(), strings.Join(leaf.DNSNames, ","), "without a subject")
	row.ClientCertificate = &metav1.RemoteCertificate{
		Chain: encoded, Subject: fmt.Sprintf("%.200s", subject), NotAfter: leaf.NotAfter.Unix(),
	}
	if r.HasSecret(current, "client_key", string(key)) {
		row.ClientCertificate.KeyIssuers = current.GetClientCertificate().GetKeyIssuers()
	}
	row.ClientCertificate.SealedKey, err = r.cfg.Keys.Seal(keyPurpose(row), key)
	return err
}

// parseKeyPair returns the certificates of one file, starting with the one that matches the key, and the private key of
// another file in PEM. Other blocks are dropped. Its errors quote nothing from the files.
func parseKeyPair(certificateFile, keyFile string) (chain []*x509.Certificate, key []byte, err error) {
	if max(len(certificateFile), len(keyFile)) > maxPEM {
		return nil, nil, fmt.Errorf("the client certificate and its key may have %d bytes each", maxPEM)
	}
	chain, damaged := pemfile.Certificates([]byte(certificateFile))
	switch {
	case damaged > 0:
		return nil, nil, errors.New("the client certificate is truncated or damaged: copy the file again")
	case len(chain) == 0:
		return nil, nil, field.Prefixf("client_certificate", "the client certificate ",
			"has no -----BEGIN CERTIFICATE-----: expected a PEM certificate")
	}
	if key, err = extractKey(keyFile); err != nil {
		return nil, nil, err
	}
	for i, leaf := range chain {
		if _, err = pemfile.KeyPair(encodeCertificates(leaf), key); err == nil {
			return slices.Concat(chain[i:i+1], chain[:i], chain[i+1:]), key, nil
		}
	}
	return nil, nil, fmt.Errorf("the client key is damaged or does not belong to the client certificate (%w): "+
		"check that both files are from the same pair", err)
}

func extractKey(file string) ([]byte, error) {
	text := pemfile.Normalize([]byte(file))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY", strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return nil, field.See(errors.New("the client key is encrypted with a passphrase: "+
				"decrypt it with `openssl pkey -in FILE`"), "client_key")
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			return pem.EncodeToMemory(block), nil
		}
	}
	if strings.Contains(string(text), "PRIVATE KEY-----") {
		return nil, errors.New("the client key is truncated or damaged: copy the file again")
	}
	// The message must not quote the PEM header, because the API would redact it as the start of a key.
	return nil, field.See(errors.New("found no private key for the client certificate: give the PEM key as the client key"), "client_key")
}

func encodeCertificates(all ...*x509.Certificate) (text []byte) {
	for _, c := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

// clientKey returns the decrypted client key, or nil if the remote has none.
func (r *Remotes) clientKey(row *metav1.Remote) ([]byte, error) {
	if meta.RemoteKeyRevoked(row) {
		return nil, fmt.Errorf("the client key of remote %s was revoked with the user who stored it: upload a different key", row.GetName())
	}
	return r.decryptClientKey(row)
}

func (r *Remotes) decryptClientKey(row *metav1.Remote) ([]byte, error) {
	if row.GetClientCertificate() == nil {
		return nil, nil
	}
	key, _, err := r.cfg.Keys.Unseal(keyPurpose(row), row.GetClientCertificate().GetSealedKey())
	if err != nil {
		return nil, fmt.Errorf("the client key of remote %s is encrypted with another cluster secret: upload it again, "+
			"or add that secret as a line of cluster.secretfile", row.GetName())
	}
	return key, nil
}

// expiryProblem returns a warning if the remote's client certificate has expired or expires soon, and otherwise "".
func expiryProblem(row *metav1.Remote) string {
	c := row.GetClientCertificate()
	expires := time.Unix(c.GetNotAfter(), 0)
	left, verb := time.Until(expires), "expires"
	if c == nil || left > expiryNotice {
		return ""
	}
	if chain, _ := pemfile.Certificates([]byte(c.GetChain())); len(chain) > 0 && left > expires.Sub(chain[0].NotBefore)/3 {
		return ""
	}
	if left < 0 {
		verb = "expired"
	}
	return fmt.Sprintf("the client certificate of remote %s %s at %s: replace it",
		row.GetName(), verb, expires.UTC().Format(time.RFC3339))
}

// transport is the http.RoundTripper of a stored remote.
type transport interface {
	http.RoundTripper
	CloseIdleConnections()
}

// withCertificate adds the remote's client certificate, if it has one, to a transport.
func (r *Remotes) withCertificate(row *metav1.Remote, anonymous *http.Transport) (transport, error) {
	key, err := r.clientKey(row)
	if err != nil || key == nil {
		return anonymous, err
	}
	pair, err := pemfile.KeyPair([]byte(row.GetClientCertificate().GetChain()), key)
	registry, urlErr := url.Parse(row.GetUrl())
	if err := cmp.Or(err, urlErr); err != nil {
		return nil, fmt.Errorf("load the client certificate of remote %s: %w", row.GetName(), err)
	}
	identified := r.newTransport(row)
	identified.TLSClientConfig = cmp.Or(identified.TLSClientConfig, &tls.Config{})
	// With Certificates, crypto/tls would send nothing unless the server names the issuer, and the error would mislead.
	identified.TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	return &certificateTransport{anonymous: anonymous, identified: identified, registry: origin(registry)}, nil
}

// certificateTransport presents a client certificate only to the registry and to the token server that the registry
// names (REMOTES-5).
type certificateTransport struct {
	anonymous, identified *http.Transport
	// registry and tokenServer are results of origin.
	registry    string
	tokenServer atomic.Pointer[string]
}

var realmPattern = regexp.MustCompile(`(?i)\brealm\s*=\s*"?(https://[^\s",]+)`)

func (t *certificateTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	to := origin(req.URL)
	if server := t.tokenServer.Load(); to != t.registry && (server == nil || to != *server) {
		return t.anonymous.RoundTrip(req)
	}
	res, err := t.identified.RoundTrip(req)
	if err != nil || to != t.registry {
		return res, err
	}
	challenges := strings.ToLower(strings.Join(res.Header.Values("Www-Authenticate"), ","))
	_, bearer, _ := strings.Cut(challenges, "bearer ")
	if found := realmPattern.FindStringSubmatch(bearer); found != nil {
		if realm, err := url.Parse(found[1]); err == nil {
			t.tokenServer.Store(new(origin(realm)))
		}
	}
	return res, nil
}

func (t *certificateTransport) CloseIdleConnections() {
	t.anonymous.CloseIdleConnections()
	t.identified.CloseIdleConnections()
}

func origin(u *url.URL) string {
	return u.Scheme + "://" + net.JoinHostPort(strings.ToLower(u.Hostname()), cmp.Or(u.Port(), "443"))
}

// isCertificateAlert reports whether err is a TLS alert with which a server rejects or demands a client certificate.
// crypto/tls does not export the type of received alerts.
func isCertificateAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error" &&
		(strings.Contains(op.Err.Error(), "certificate") || strings.Contains(op.Err.Error(), "handshake failure"))
}
