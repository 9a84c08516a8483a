package trust

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"github.com/pontoon-registry/pontoon/cluster/transport"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ServerTLS returns a TLS 1.3 configuration that accepts any node of the cluster. It remains valid when certificates are
// renewed or secrets are reloaded.
func (t *Trust) ServerTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		// VerifyConnection verifies the certificate against the current roots.
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return t.leaf() },
		VerifyConnection: func(cs tls.ConnectionState) error {
			_, err := t.verify(cs, x509.ExtKeyUsageClientAuth)
			return err
		},
	}
}

// ClientTLS returns a configuration that accepts only the given node, or any node of the cluster if nodeID is empty. It
// remains valid like that of ServerTLS.
func (t *Trust) ClientTLS(nodeID string) *tls.Config {
	name := nodeID + nodeSuffix
	if nodeID == "" {
		name = strings.TrimPrefix(nodeSuffix, ".")
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		ServerName: name,
		// Standard verification uses a fixed set of roots. VerifyConnection, which always runs, verifies against the
		// current roots instead.
		InsecureSkipVerify:   true, //nolint:gosec // see above
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return t.leaf() },
		VerifyConnection: func(cs tls.ConnectionState) error {
			j, err := t.verify(cs, x509.ExtKeyUsageServerAuth)
			if err != nil || t.Claims() { // the peer sends its ID after the handshake
				return err
			}
			return checkDialedNode(nodeID, j.NodeID)
		},
	}
}

func checkDialedNode(want, got string) error {
	if want != "" && got != want {
		return fmt.Errorf("dialled node %s, but node %s responded at its address", want, got)
	}
	return nil
}

// Claims reports whether nodes must send their IDs after the handshake. That is the case with an operator's CA, whose
// certificates contain only DNS names.
func (t *Trust) Claims() bool { return t.operator.Load() != nil }

// Shown returns a value that identifies this node's current certificate chain. It includes the intermediates, because
// peers must also see a reissued intermediate.
func (t *Trust) Shown() string {
	c, err := t.leaf()
	if err != nil {
		return "" // the handshake reports the error
	}
	return string(bytes.Join(c.Certificate, nil))
}

func (t *Trust) leaf() (*tls.Certificate, error) {
	if o := t.operator.Load(); o != nil {
		return o.leaf, nil
	}
	return t.state.Load().leaf.get()
}

// Judge verifies the peer of a connection made with ServerTLS or ClientTLS against the current trust configuration, and
// returns its identity.
func (t *Trust) Judge(cs tls.ConnectionState, end transport.End) (transport.Judgement, error) {
	usage := x509.ExtKeyUsageServerAuth
	if end.Accepted {
		usage = x509.ExtKeyUsageClientAuth
	}
	j, err := t.verify(cs, usage)
	if err != nil {
		return j, err
	}
	if t.Claims() {
		if !IsNodeID(end.Claimed) {
			return j, fmt.Errorf("the peer claims to be node %q, which is not a valid node id", end.Claimed)
		}
		j.NodeID = end.Claimed
	}
	if err := checkDialedNode(end.Dialled, j.NodeID); err != nil {
		return j, err
	}
	return j, t.checkRecordedName(j.NodeID, cs.PeerCertificates[0].DNSNames, j.Name)
}

// checkRecordedName checks that a node's certificate has the name that was recorded when the node joined. Until a name is
// recorded, any holder of a valid certificate may claim that node ID.
func (t *Trust) checkRecordedName(nodeID string, names []string, name string) error {
	if t.book == nil {
		return nil
	}
	row, err := t.book.Node(nodeID)
	if err != nil {
		return fmt.Errorf("the name that node %s joined with: %w", nodeID, err)
	}
	recorded := row.GetCertificateName()
	if recorded == "" || recorded == name {
		return nil
	}
	for _, n := range names { // a certificate may have several names
		if t.Claims() && n == recorded {
			return nil
		}
	}
	advice := "; a node keeps the name that it joined with: give it a certificate for that name, or let it leave and join as a new node"
	if owner := t.ownerOf(name); owner != "" {
		advice = fmt.Sprintf(", which is recorded for node %s: were the certificates of these two nodes swapped?", owner)
	}
	return fmt.Errorf("node %s joined with the certificate name %q, its certificate is for %q%s", nodeID, recorded, name, advice)
}

// Book gives access to the cluster's node records, which pair node IDs with certificate names.
type Book struct {
	// Node returns one record, or nil for an unknown ID. Nodes returns all records.
	Node  func(id string) (*metav1.Node, error)
	Nodes func() []*metav1.Node
}

// ownerOf returns the ID of the node that joined with a certificate name, or "" if there is none.
func (t *Trust) ownerOf(name string) string {
	for _, n := range t.book.Nodes() {
		if n.GetCertificateName() == name {
			return n.GetId()
		}
	}
	return ""
}

// SetBook sets the node records. Call it once, before any connection is made.
func (t *Trust) SetBook(b Book) { t.book = &b }

// CheckDerived returns an error if this node joined with an operator-provided certificate, and so cannot use a derived
// one.
func (t *Trust) CheckDerived() error {
	if err := t.checkRecordedName(t.nodeID, nil, t.nodeID); err != nil {
		return fmt.Errorf("this node has no cluster.tls but its cluster does: %w", err)
	}
	return nil
}

// verify verifies the peer's certificate and returns the identity in it.
func (t *Trust) verify(cs tls.ConnectionState, usage x509.ExtKeyUsage) (transport.Judgement, error) {
	if len(cs.PeerCertificates) == 0 {
		return transport.Judgement{}, errors.New("the peer presented no certificate")
	}
	if o := t.operator.Load(); o != nil {
		j, _, err := o.verify(cs.PeerCertificates, usage, t.now())
		return j, err
	}
	leaf := cs.PeerCertificates[0]
	for i, ca := range t.state.Load().nodes {
		err := ca.verify(leaf, usage, t.now())
		var unknown x509.UnknownAuthorityError
		if errors.As(err, &unknown) {
			continue
		}
		if err != nil {
			return transport.Judgement{}, fmt.Errorf("the peer's certificate: %w (are the clocks right?)", err)
		}
		id, err := certifiedNode(leaf)
		return transport.Judgement{NodeID: id, Name: id, By: ca.id, Outgoing: i > 0 || expiresSoon(leaf, t.now())}, err
	}
	return transport.Judgement{}, errors.New("the peer does not have this cluster's secret: " +
		"its certificate is signed with a different secret")
}

// certifiedNode returns the node ID in a derived certificate.
func certifiedNode(leaf *x509.Certificate) (string, error) {
	if len(leaf.DNSNames) == 1 {
		if id, ok := strings.CutSuffix(leaf.DNSNames[0], nodeSuffix); ok && IsNodeID(id) {
			return id, nil
		}
	}
	return "", fmt.Errorf("the peer's certificate is for %q, not for one node", leaf.DNSNames)
}

// IsNodeID reports whether s is a valid node ID, which must be usable as a DNS label.
func IsNodeID(s string) bool {
	if len(s) < 1 || len(s) > 63 || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for _, c := range s {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return false
		}
	}
	return true
}
