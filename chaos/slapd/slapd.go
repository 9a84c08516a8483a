// Package slapd runs Debian's OpenLDAP server on loopback for tests. It enables two behaviors that often break clients: a
// search without paging returns at most 5 entries, and a bind without a password succeeds. It does not emulate Active
// Directory.
package slapd

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

// The entries that every server has, and the service account's password. Only Service may search.
const (
	Suffix          = "dc=example,dc=org"
	People          = "ou=people," + Suffix
	Groups          = "ou=groups," + Suffix
	Service         = "cn=pontoon," + Suffix
	ServicePassword = "the service's pässword"
)

const configuration = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/nis.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
allow bind_anon_dn
TLSCertificateFile %[1]s/ca.crt
TLSCertificateKeyFile %[1]s/key
sizelimit size.soft=5 size.hard=5 size.prtotal=unlimited
database mdb
dbnosync
suffix ` + Suffix + `
directory %[1]s
%[2]s
access to * by dn.exact=` + Service + ` read by * auth
`

const baseEntries = "dn: " + Suffix + "\nobjectClass: domain\n\n" +
	"dn: " + People + "\nobjectClass: organizationalUnit\n\n" +
	"dn: " + Groups + "\nobjectClass: organizationalUnit\n\n" +
	"dn: " + Service + "\nobjectClass: person\nsn: -\nuserPassword: " + ServicePassword + "\n\n"

// Person returns the LDIF of a user with the password NAME-password, followed by additional lines.
func Person(name string, more ...string) string {
	return fmt.Sprintf("dn: uid=%[1]s,%[2]s\nobjectClass: inetOrgPerson\nuid: %[1]s\ncn: -\nsn: -\nuserPassword: %[1]s-password\n%[3]s\n\n",
		name, People, strings.Join(more, "\n"))
}

// Group returns the LDIF of a groupOfNames. Each member has the form uid=PERSON or cn=GROUP.
func Group(name string, members ...string) string {
	ldif := "dn: cn=" + name + "," + Groups + "\nobjectClass: groupOfNames\n"
	for _, m := range members {
		base := Groups
		if strings.HasPrefix(m, "uid=") {
			base = People
		}
		ldif += "member: " + m + "," + base + "\n"
	}
	return ldif + "\n"
}

// Server is a slapd process that stops when its test ends. It is not safe for concurrent use.
type Server struct {
	// Addr accepts plain LDAP and StartTLS, and TLSAddr accepts LDAPS. CA is the path of the certificate that verifies
	// both for 127.0.0.1.
	Addr, TLSAddr, CA string

	t   testing.TB
	dir string
	cmd *exec.Cmd
}

// Start starts a server with the given entries. Settings are added to the database section of slapd.conf.
func Start(t testing.TB, ldif string, settings ...string) *Server {
	t.Helper()
	s := &Server{Addr: testport.Borrow(t), TLSAddr: testport.Borrow(t), t: t, dir: t.TempDir()}
	s.CA = filepath.Join(s.dir, "ca.crt")
	s.writeCertificate()
	s.write("slapd.conf", fmt.Appendf(nil, configuration, s.dir, strings.Join(settings, "\n")))
	t.Cleanup(s.Kill)
	s.Serve(ldif)
	return s
}

// Serve restarts the server at the same addresses and replaces its entries with ldif.
func (s *Server) Serve(ldif string) {
	s.t.Helper()
	s.Kill()
	s.must(os.RemoveAll(filepath.Join(s.dir, "data.mdb")))
	fill := s.command("-T", "add")
	fill.Stdin = strings.NewReader(baseEntries + ldif)
	s.must(fill.Run())
	cmd := s.command("-d", "0", "-h", "ldap://"+s.Addr+" ldaps://"+s.TLSAddr)
	s.must(cmd.Start())
	s.cmd = cmd
	s.waitFor(s.Addr)
	s.waitFor(s.TLSAddr)
}

func (s *Server) waitFor(addr string) {
	s.t.Helper()
	for range 3000 {
		if c, err := new(net.Dialer).DialContext(s.t.Context(), "tcp", addr); err == nil {
			c.Close()
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	s.t.Fatal("slapd does not listen")
}

// Signal sends a signal to the running server.
func (s *Server) Signal(signal os.Signal) { s.must(s.cmd.Process.Signal(signal)) }

// Kill stops the server if it is running.
func (s *Server) Kill() {
	if s.cmd != nil {
		_, _ = s.cmd.Process.Kill(), s.cmd.Wait() // Wait only reports the kill
		s.cmd = nil
	}
}

func (s *Server) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), "/usr/sbin/slapd", append(args, "-f", filepath.Join(s.dir, "slapd.conf"))...)
	cmd.Stderr = s.t.Output()
	return cmd
}

func (s *Server) writeCertificate() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	s.must(err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "slapd"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	s.must(err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	s.must(err)
	s.write("ca.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}))
	s.write("key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
}

func (s *Server) write(name string, content []byte) {
	s.must(os.WriteFile(filepath.Join(s.dir, name), content, 0o600))
}

func (s *Server) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("slapd (apt-get install slapd): %v", err)
	}
}
