package trust

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// OperatorCA configures the operator's own CA (cluster.tls) in place of the derived CA for connections between nodes. It
// must be chosen for all nodes before the cluster first starts. Gossip and the encryption of stored secrets still use the
// cluster secret.
type OperatorCA struct {
	// Certificate is a PEM file with this node's certificate followed by any intermediates. It must allow both server and
	// client authentication. Required.
	Certificate string
	// Key is a PEM file with the certificate's private key. Required.
	Key string
	// CA is a PEM file with the trusted CAs of all nodes. Required.
	CA string
	// Names are the DNS names that nodes may have, such as "*.pontoon.example.com", where "*" matches any text within one
	// label. Required. Warning: any holder of a certificate from the CA with a matching name is accepted as a node.
	Names []string
}

const (
	maxNames      = 64
	maxCertFile   = 1 << 20 // bytes
	nameAlphabet  = "abcdefghijklmnopqrstuvwxyz0123456789-."
	maxNameLength = 253
)

// operatorCerts holds the parsed files of an OperatorCA.
type operatorCerts struct {
	leaf  *tls.Certificate
	name  string // the first name of leaf that matches names
	roots *x509.CertPool
	// ids identifies the roots, in file order. issuerID identifies the root of this node's certificate.
	ids      []string
	issuerID string
	names    []string
	// expires is when peers start to reject leaf, because it or a CA in its chain expires.
	expires time.Time
}

// Validate checks the configuration without reading any file.
func (c *OperatorCA) Validate() error {
	if c.Certificate == "" || c.Key == "" || c.CA == "" {
		return field.Errorf("cluster", "OperatorCA needs Certificate, Key and CA")
	}
	if n := len(c.Names); n < 1 || n > maxNames {
		return field.Errorf("cluster", "OperatorCA has %d Names, must be 1 to %d: the DNS names that nodes may have", n, maxNames)
	}
	for _, n := range c.Names {
		if n == "" || len(n) > maxNameLength || strings.Trim(n, nameAlphabet+"*") != "" || strings.Trim(n, "*.") == "" {
			return field.Errorf("cluster",
				"OperatorCA: name %q: must be a DNS name in lower case, where * matches any text within a label", n)
		}
	}
	return nil
}

// LoadOperatorCA loads or reloads the operator's files. It rejects a certificate that has expired, is not signed by the
// CA, or lacks the name that this node joined with. After an error, the previous files remain in use.
func (t *Trust) LoadOperatorCA(c OperatorCA) error {
	t.reloading.Lock()
	defer t.reloading.Unlock()
	o, err := readOperatorCA(c, t.now())
	if err != nil {
		return err
	}
	if err := t.checkRecordedName(t.nodeID, o.leaf.Leaf.DNSNames, o.name); err != nil {
		return field.Sentencef("cluster.tls.certificate", "%s: %w", c.Certificate, err)
	}
	t.operator.Store(o)
	return nil
}

// Examine reads and validates the files as a starting node would.
func (c OperatorCA) Examine(now time.Time) error {
	_, err := readOperatorCA(c, now)
	return err
}

func readOperatorCA(c OperatorCA, now time.Time) (*operatorCerts, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	o := &operatorCerts{names: c.Names, roots: x509.NewCertPool()}
	if err := o.readRoots(c.CA); err != nil {
		return nil, field.Errorf("cluster.tls.ca", "%w", err)
	}
	leaf, err := pemfile.LoadKeyPair(c.Certificate, c.Key)
	if err != nil {
		return nil, field.Sentencef("cluster.tls.certificate", "%s with key %s: %w", c.Certificate, c.Key, err)
	}
	o.leaf = &leaf
	chain := []*x509.Certificate{leaf.Leaf}
	for _, der := range leaf.Certificate[1:] {
		intermediate, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, field.Sentencef("cluster.tls.certificate", "%s: %w", c.Certificate, err)
		}
		chain = append(chain, intermediate)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		j, expires, err := o.verify(chain, usage, now)
		if err != nil {
			return nil, field.Sentencef("cluster.tls.certificate", "%s would be rejected by the other nodes: %w "+
				"(it must be signed by cluster.tls.ca, for both serverAuth and clientAuth, for a name in cluster.tls.names)",
				c.Certificate, err)
		}
		o.name, o.issuerID, o.expires = j.Name, j.By, expires
	}
	return o, nil
}

func (o *operatorCerts) readRoots(file string) error {
	info, err := os.Stat(file)
	if err == nil && info.Size() > maxCertFile {
		return fmt.Errorf("%s has %d bytes, the limit is %d", file, info.Size(), maxCertFile)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for text = pemfile.Normalize(text); ; {
		var block *pem.Block
		block, text = pem.Decode(text)
		if block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		if !cert.IsCA {
			return fmt.Errorf("%s: %q is not a certificate authority", file, cert.Subject)
		}
		o.roots.AddCert(cert)
		if id := authorityID(cert); !slices.Contains(o.ids, id) {
			o.ids = append(o.ids, id)
		}
	}
	if len(o.ids) == 0 {
		return fmt.Errorf("%s holds no certificate in PEM", file)
	}
	return nil
}

// authorityID derives a CA's ID from its public key, in the same way as for derived CAs.
func authorityID(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:4])
}

// verify verifies a node's certificate chain and returns when it expires. The result has no node ID, because these
// certificates do not contain one.
func (o *operatorCerts) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (transport.Judgement, time.Time, error) {
	leaf, intermediates := chain[0], x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	chains, err := leaf.Verify(x509.VerifyOptions{
		Roots:         o.roots,
		Intermediates: intermediates,
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{usage},
	})
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &unknown):
		return transport.Judgement{}, time.Time{}, fmt.Errorf(
			"the certificate for %q is not signed by an authority in cluster.tls.ca (%s), but by %q",
			leaf.DNSNames, strings.Join(o.ids, ", "), leaf.Issuer)
	case err != nil:
		return transport.Judgement{}, time.Time{}, fmt.Errorf("the certificate for %q: %w (are the clocks right?)", leaf.DNSNames, err)
	}
	for _, name := range leaf.DNSNames {
		if o.matches(strings.ToLower(name)) {
			found := chains[0]
			by := authorityID(found[len(found)-1])
			return transport.Judgement{
				Name:     strings.ToLower(name),
				By:       by,
				Outgoing: by != o.issuerID || expiresSoon(leaf, now),
			}, latestExpiry(chains), nil
		}
	}
	return transport.Judgement{}, time.Time{}, fmt.Errorf("the certificate is for %q, none of which is in cluster.tls.names (%s)",
		leaf.DNSNames, strings.Join(o.names, ", "))
}

// latestExpiry returns when the last of the chains expires. A chain expires with its earliest certificate.
func latestExpiry(paths [][]*x509.Certificate) (end time.Time) {
	for _, path := range paths {
		first := path[0].NotAfter
		for _, cert := range path[1:] {
			if cert.NotAfter.Before(first) {
				first = cert.NotAfter
			}
		}
		if first.After(end) {
			end = first
		}
	}
	return end
}

// expiresSoon reports whether a certificate is in the last sixth of its lifetime. By then its node should have a newer
// one, because derived certificates are renewed with a third left.
func expiresSoon(leaf *x509.Certificate, now time.Time) bool {
	return leaf.NotAfter.Sub(now) < leaf.NotAfter.Sub(leaf.NotBefore)/6
}

// matches reports whether name is allowed for a node. Wildcard names such as "*.example.com" are not.
func (o *operatorCerts) matches(name string) bool {
	return !strings.Contains(name, "*") && slices.ContainsFunc(o.names, func(pattern string) bool {
		// Convert dots to slashes, so that * in path.Match stays within one label.
		ok, err := path.Match(strings.ReplaceAll(pattern, ".", "/"), strings.ReplaceAll(name, ".", "/"))
		return ok && err == nil
	})
}
