package agent

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

// An agent's ID is the fingerprint of its TLS key. The registry names both ends of each connection between agents: the parent in
// an assignment, and the child in a pass. Certificates therefore need no CA, and only their keys are checked.

// LoadKey reads the agent's key from a file, and creates the file if it is missing.
func LoadKey(path string) (ed25519.PrivateKey, error) {
	seed, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		seed = make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(seed) // never fails
		err = disk.WriteFile(path, seed)
	}
	if err != nil {
		return nil, fmt.Errorf("load the agent's key: %w", err)
	}
	if len(seed) != ed25519.SeedSize {
		return nil, fmt.Errorf("the agent's key %s is damaged: delete the file, and the agent creates a new key", path)
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

// RemoveCopiedKey removes the key at path if a host with another name has used it, as in a cloned disk image, and then returns
// that name. It records the name of this host next to the key. Call it before LoadKey.
func RemoveCopiedKey(path, name string) (previous string, _ error) {
	record := path + ".host"
	owner, err := os.ReadFile(record)
	if err == nil && string(owner) == name {
		return "", nil
	}
	if err == nil {
		err = os.Remove(path)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = disk.WriteFile(record, []byte(name))
	}
	if err != nil {
		return "", fmt.Errorf("record the host of the agent's key: %w", err)
	}
	return string(owner), nil
}

func newCertificate(key ed25519.PrivateKey) (tls.Certificate, error) {
	template := &x509.Certificate{NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("create the agent's certificate: %w", err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

// peerID returns the ID of the agent at the other end of a connection, or "". The handshake has proved that it has the key.
func peerID(state *tls.ConnectionState) string {
	if state != nil && len(state.PeerCertificates) > 0 {
		if key, ok := state.PeerCertificates[0].PublicKey.(ed25519.PublicKey); ok {
			return grant.AgentID(key)
		}
	}
	return ""
}

func (a *Agent) serverTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{a.certificate}, ClientAuth: tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
	}
}

// clientTLS returns the configuration for a connection to the agent with the given ID.
func (a *Agent) clientTLS(id string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{a.certificate},
		InsecureSkipVerify: true, // VerifyConnection checks the key instead
		VerifyConnection: func(state tls.ConnectionState) error {
			if peerID(&state) != id {
				return errors.New("another agent or program has the peer's address")
			}
			return nil
		},
	}
}
