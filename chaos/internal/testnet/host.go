package testnet

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// AddUserCommand creates the user pontoon, as the Debian package does.
const AddUserCommand = "useradd --system --user-group --home-dir /var/lib/pontoon pontoon"

// Host looks like a separate machine to the programs on it: it has its own network, /etc, /usr/local and /var/lib. Users
// come from its own /etc/passwd.
type Host struct {
	T      testing.TB
	net    *Network
	Name   string
	Dir    string
	LogDir string
	Proc   *harness.Process
}

// NewHost adds a host to the network. It has pontoon in /usr/local/bin, and the hidden programs are unusable on it.
func NewHost(t testing.TB, s *Network, logs, name string, hidden ...string) *Host {
	t.Helper()
	m := &Host{T: t, net: s, Name: name, Dir: t.TempDir(), LogDir: logs}
	s.Plug(name)
	for _, dir := range []string{"local/bin", "lib"} {
		if err := os.MkdirAll(filepath.Join(m.Dir, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	s.Run("cp", "-a", "/etc", m.Dir)
	m.WriteFile("local/bin/pontoon", "", 0o755)
	enter := []string{
		"#!/bin/sh", "set -e", // runs in the mount namespace that "ip netns exec" creates
		"mount --bind " + m.Dir + "/etc /etc",
		"mount --bind " + m.Dir + "/lib /var/lib",
		"mount --bind " + m.Dir + "/local /usr/local",
		"mount --bind " + harness.Binary(t) + " /usr/local/bin/pontoon",
	}
	for _, program := range hidden {
		path, err := filepath.EvalSymlinks(harness.RequireProgram(t, program))
		if err != nil {
			t.Fatal(err)
		}
		enter = append(enter, "mount --bind /dev/null "+path)
	}
	m.WriteFile("enter", strings.Join(append(enter, `exec "$@"`), "\n")+"\n", 0o755)
	return m
}

// WriteFile writes a file below the host's directory, which contains its etc/, lib/ and local/.
func (m *Host) WriteFile(name, content string, mode os.FileMode) {
	m.T.Helper()
	path := filepath.Join(m.Dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		m.T.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), mode); err != nil {
		m.T.Fatal(err)
	}
}

// Command returns a command line that runs args on the host.
func (m *Host) Command(args ...string) []string {
	return append([]string{harness.RequireProgram(m.T, "ip"), "netns", "exec", m.net.Prefix + m.Name, filepath.Join(m.Dir, "enter")}, args...)
}

// Shell runs a shell line as root and returns its combined output.
func (m *Host) Shell(line string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	args := m.Command("sh", "-c", line)
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("%s: %s: %w: %s", m.Name, line, err, out)
	}
	return string(out), nil
}

// MustShell is Shell for a line that must succeed.
func (m *Host) MustShell(line string) string {
	m.T.Helper()
	out, err := m.Shell(line)
	if err != nil {
		m.T.Fatal(err)
	}
	return out
}

// StartUnit starts the service of a unit, with additional environment variables.
func (m *Host) StartUnit(u Unit, variables []string) {
	m.T.Helper()
	args := m.Command("sh", "-c", ServiceScript(u, variables))
	m.Proc = harness.StartProcess(m.T, m.LogDir, m.Name, nil, args[0], args[1:]...)
}

// SelfSignedCertificate returns tls.crt and tls.key for registry.example.com and the addresses 192.0.2.10 to 192.0.2.13.
func SelfSignedCertificate(t *testing.T) map[string]string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "registry.example.com"}, DNSNames: []string{"registry.example.com"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	for _, last := range []byte{10, 11, 12, 13} {
		leaf.IPAddresses = append(leaf.IPAddresses, net.IPv4(192, 0, 2, last))
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, leaf, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for name, block := range map[string]*pem.Block{"tls.crt": {Type: "CERTIFICATE", Bytes: der}, "tls.key": {Type: "PRIVATE KEY", Bytes: pkcs8}} {
		files[name] = string(pem.EncodeToMemory(block))
	}
	return files
}
