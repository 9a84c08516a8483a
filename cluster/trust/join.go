package trust

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/cluster/transport"
)

// CAPin is the SHA-256 of the public key of the CA that is derived from a cluster secret. A joining host verifies this CA even
// if the nodes use an operator's CA, because only a holder of the secret can sign with it.
type CAPin [sha256.Size]byte

// ErrOtherCA reports that a server did not prove that it belongs to the pinned CA.
var ErrOtherCA = errors.New("the server does not have the CA that the join token names")

func pinOf(ca *x509.Certificate) CAPin { return sha256.Sum256(ca.RawSubjectPublicKeyInfo) }

// serverName selects the CA, of which a node has several during a rotation of the secret.
func (p CAPin) serverName() string { return hex.EncodeToString(p[:8]) + ".join.pontoon.internal" }

// CAPins returns the pin of each secret. The first secret is used to sign.
func (t *Trust) CAPins() (pins []CAPin) {
	for _, ca := range t.state.Load().nodes {
		pins = append(pins, pinOf(ca.cert))
	}
	return pins
}

// JoinCertificate issues a server certificate from the CA that a joining host asks for. For an unknown CA it uses the first
// one, so that the host can report the mismatch.
func (t *Trust) JoinCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	all := t.state.Load().nodes
	requested := slices.IndexFunc(all, func(ca *authority) bool { return pinOf(ca.cert).serverName() == hello.ServerName })
	ca := all[max(0, requested)]
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("certificate for a joining host: %w", err)
	}
	return ca.issue(key, t.now(), nodeLeafLife, &x509.Certificate{
		DNSNames:    []string{pinOf(ca.cert).serverName()},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
}

// JoinTLS returns the TLS configuration of a joining host. The handshake fails unless the pinned CA has signed the server's
// certificate.
func (p CAPin) JoinTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		ServerName: p.serverName(),
		NextProtos: []string{transport.JoinProtocol},
		// The CA's certificate is not known before the handshake, so VerifyConnection replaces the standard verification.
		InsecureSkipVerify: true,
		VerifyConnection: func(cs tls.ConnectionState) error {
			chain := cs.PeerCertificates
			if len(chain) != 2 || pinOf(chain[1]) != p {
				return ErrOtherCA
			}
			if chain[0].CheckSignatureFrom(chain[1]) != nil {
				return ErrOtherCA
			}
			roots := x509.NewCertPool()
			roots.AddCert(chain[1])
			_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: p.serverName()})
			return err
		},
	}
}
