package harness

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// StripePath is where agents download half of a layer from a node or a peer.
const StripePath = "/pontoon.agent.v1.Stripe"

// AgentID returns the ID of the agent that has the key.
func AgentID(key ed25519.PublicKey) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:16])
}

// Key returns the private key of an agent that has enrolled.
func (a *Agent) Key() ed25519.PrivateKey {
	a.T.Helper()
	seed, err := os.ReadFile(filepath.Join(a.DataDir, "agent.key"))
	Must(a.T, err)
	return ed25519.NewKeyFromSeed(seed)
}

// PeerTLS returns the configuration for either end of a connection between agents. It does not verify the other end.
func PeerTLS(t testing.TB, key ed25519.PrivateKey) *tls.Config {
	t.Helper()
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	Must(t, err)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		ClientAuth:   tls.RequireAnyClientCert, InsecureSkipVerify: true,
	}
}
