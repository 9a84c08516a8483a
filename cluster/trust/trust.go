// Package trust authenticates the nodes of a cluster. It derives CAs, certificates and keys from the cluster secret, or
// loads the operator's own certificates, and verifies the peers of TLS connections.
//
// # Guarantees
//
//   - Nodes with the same secret accept each other, regardless of their release.
//   - A node is rejected once its secret or CA has been removed.
//   - A node ID stays bound to the certificate name that it joined with.
//
// # Non-guarantees
//
//   - There is no protection against a malicious holder of the secret.
//   - There is no certificate revocation list.
package trust

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// The cluster secret is the only value that nodes share. All keys are derived from it with HKDF-SHA256 (RFC 5869) and one
// of these labels:
//
//	secret ─┬─ gossip key       32 bytes, AES-256 for memberlist
//	        ├─ cluster CA seed  Ed25519: certificates between nodes
//	        ├─ public CA key    P-256: certificates of the registry listener
//	        ├─ token key        32 bytes, HMAC of the registry's tokens
//	        └─ sealing key      32 bytes, encrypts secrets in the state
//
// HKDF does not slow down brute-force attacks, so the secret must be random, like those from GenerateSecret. Never change
// the meaning of a label. A new derivation needs a new version.
const (
	secretSalt = "pontoon cluster secret v1"

	labelGossip   = "pontoon gossip key v1"
	labelNodeCA   = "pontoon cluster ca ed25519 v1"
	labelPublicCA = "pontoon public ca p256 v1"
	labelToken    = "pontoon token key v1"
	labelSealing  = "pontoon sealing key v1"
	labelSealID   = "pontoon sealing key id v1"

	nodeSuffix = ".node.pontoon.internal"
)

// Trust holds a node's certificates, keys and trusted CAs. All methods are safe for concurrent use. Their results reflect
// the latest Reload, but keys and certificates that were already returned do not change.
type Trust struct {
	nodeID string
	now    func() time.Time
	// book is nil until SetBook is called. Until then, certificate names are not checked against node IDs.
	book *Book
	// reloading serializes reloads. state and operator are replaced atomically.
	reloading sync.Mutex
	state     atomic.Pointer[derivedKeys]
	// operator is nil unless the operator's CA replaces the derived one.
	operator atomic.Pointer[operatorCerts]
}

// derivedKeys holds the CAs and keys derived from one list of secrets.
type derivedKeys struct {
	nodes   []*authority // one per secret; the first signs
	public  []*authority
	gossip  [][]byte
	sealing []SealingKey
	tokens  []TokenKey
	leaf    *renewingCert
}

// SealingKey encrypts secrets in the replicated state. Its ID is stored with each encrypted value and reveals nothing
// about the key.
type SealingKey struct {
	ID  string
	Key []byte // 32 bytes
}

// TokenKey signs the registry's tokens. Its ID is the ID of its secret, as listed by SecretIDs.
type TokenKey = struct {
	ID  string
	Key []byte // 32 bytes
}

// New derives a node's credentials from the secrets. nodeID must be a DNS label: 1 to 63 characters from a-z, 0-9 and
// inner hyphens. now is the clock for certificate validity; nil means time.Now.
func New(secrets []string, nodeID string, now func() time.Time) (*Trust, error) {
	if !IsNodeID(nodeID) {
		return nil, fmt.Errorf("node id %q: must be 1 to 63 of a-z, 0-9 and inner hyphens", nodeID)
	}
	if now == nil {
		now = time.Now
	}
	t := &Trust{nodeID: nodeID, now: now}
	if err := t.Reload(secrets); err != nil {
		return nil, err
	}
	return t, nil
}

// Reload replaces the secrets. They apply to new connections immediately, and to open connections when the transport next
// verifies them. After an error, the previous secrets remain in use.
func (t *Trust) Reload(secrets []string) error {
	t.reloading.Lock()
	defer t.reloading.Unlock()
	if err := checkSecrets(secrets); err != nil {
		return fmt.Errorf("cluster secret: %w", err)
	}
	s := &derivedKeys{}
	for i, secret := range secrets {
		if err := s.derive(secret); err != nil {
			return fmt.Errorf("cluster secret %d: %w", i+1, err)
		}
	}
	if old := t.state.Load(); old != nil && old.nodes[0].id == s.nodes[0].id {
		s.leaf = old.leaf // a new certificate would force all connections to be replaced
		t.state.Store(s)
		return nil
	}
	s.leaf = &renewingCert{
		now:   func() time.Time { return t.now() },
		issue: func(now time.Time) (*tls.Certificate, error) { return s.nodes[0].issueNode(t.nodeID, now) },
	}
	if _, err := s.leaf.get(); err != nil {
		return err
	}
	t.state.Store(s)
	return nil
}

func (s *derivedKeys) derive(secret string) error {
	node, err := deriveNodeCA(secret)
	if err != nil {
		return err
	}
	public, err := derivePublicCA(secret)
	if err != nil {
		return err
	}
	gossip, err := deriveKey(secret, labelGossip, 32)
	if err != nil {
		return err
	}
	seal, err := deriveKey(secret, labelSealing, 32)
	if err != nil {
		return err
	}
	sealID, err := deriveKey(secret, labelSealID, 8)
	if err != nil {
		return err
	}
	token, err := deriveKey(secret, labelToken, 32)
	if err != nil {
		return err
	}
	s.tokens = append(s.tokens, TokenKey{ID: node.id, Key: token})
	s.nodes, s.public = append(s.nodes, node), append(s.public, public)
	s.gossip = append(s.gossip, gossip)
	s.sealing = append(s.sealing, SealingKey{ID: hex.EncodeToString(sealID), Key: seal})
	return nil
}

func deriveKey(secret, label string, n int) ([]byte, error) {
	b, err := hkdf.Key(sha256.New, []byte(secret), []byte(secretSalt), label, n)
	if err != nil {
		return nil, fmt.Errorf("derive %q: %w", label, err)
	}
	return b, nil
}

// GossipKeys returns the gossip keys, of 32 bytes each. The first is used to encrypt.
func (t *Trust) GossipKeys() [][]byte { return t.state.Load().gossip }

// TokenKeys returns the keys for the registry's tokens. The first is used to sign.
func (t *Trust) TokenKeys() []TokenKey { return t.state.Load().tokens }

// SealingKeys returns the keys for sealed values. The first is used to encrypt.
func (t *Trust) SealingKeys() []SealingKey { return t.state.Load().sealing }

// CA returns the derived CA certificates for nodes, in PEM. They are the same on every node with the same secrets.
func (t *Trust) CA() []byte { return pemBundle(t.state.Load().nodes) }

// PublicCA returns the CA certificates for the registry listener, in PEM, which clients should trust. They are the same
// on every node.
func (t *Trust) PublicCA() []byte { return pemBundle(t.state.Load().public) }

func pemBundle(cas []*authority) []byte {
	var b bytes.Buffer
	for _, ca := range cas {
		_ = pem.Encode(&b, &pem.Block{Type: "CERTIFICATE", Bytes: ca.cert.Raw}) // writing to a buffer cannot fail
	}
	return b.Bytes()
}

// Expires returns when peers will start to reject this node's certificate. A derived certificate is renewed after two
// thirds of its lifetime, by this call or by a handshake. An operator-provided one expires with the earliest certificate
// in its chain.
func (t *Trust) Expires() (time.Time, error) {
	if o := t.operator.Load(); o != nil {
		return o.expires, nil
	}
	c, err := t.leaf()
	if err != nil {
		return time.Time{}, err
	}
	return c.Leaf.NotAfter, nil
}

// PublicCertificate issues a 90-day certificate with a new P-256 key for the registry listener. names may contain DNS
// names and IP addresses.
func (t *Trust) PublicCertificate(names []string) (*tls.Certificate, error) {
	return t.state.Load().public[0].issuePublic(names, t.now())
}

// RenewedPublicCertificate returns a function for tls.Config.GetCertificate that serves a PublicCertificate. It reissues
// the certificate after two thirds of its lifetime and after a Reload.
func (t *Trust) RenewedPublicCertificate(names []string) (func(*tls.ClientHelloInfo) (*tls.Certificate, error), error) {
	var mu sync.Mutex
	var source *derivedKeys // guarded by mu, as is leaf
	var leaf *renewingCert
	get := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		if s := t.state.Load(); source != s {
			source = s
			leaf = &renewingCert{
				now:   t.now,
				issue: func(now time.Time) (*tls.Certificate, error) { return s.public[0].issuePublic(names, now) },
			}
		}
		return leaf.get()
	}
	_, err := get(nil)
	return get, err
}

// SecretIDs returns IDs that identify the secrets without revealing them. The first secret is used to sign.
func (t *Trust) SecretIDs() []string {
	var ids []string
	for _, a := range t.state.Load().nodes {
		ids = append(ids, a.id)
	}
	return ids
}

// CertificateName returns the name in this node's certificate.
func (t *Trust) CertificateName() string {
	if o := t.operator.Load(); o != nil {
		return o.name
	}
	return t.nodeID
}

// AuthorityIDs returns the IDs of the operator's CAs and of the one that signed this node's certificate. Both are empty
// if certificates are derived from the secrets.
func (t *Trust) AuthorityIDs() (ids []string, signs string) {
	if o := t.operator.Load(); o != nil {
		return o.ids, o.issuerID
	}
	return nil, ""
}
