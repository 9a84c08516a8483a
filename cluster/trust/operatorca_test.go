package trust

import (
	"crypto/x509"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cluster/trusttest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const day = 24 * time.Hour

func filesIn(dir string) *OperatorCA {
	return &OperatorCA{
		Certificate: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), CA: filepath.Join(dir, "ca.crt"),
		Names: []string{"pontoon-*.example.com"},
	}
}

// operatorTrust returns a Trust with a certificate for name that is signed by ca.
func operatorTrust(ca *trusttest.CA, nodeID, name string) (*Trust, error) {
	dir := ca.T.TempDir()
	ca.Issue(dir, name)
	ca.Trust(dir)
	tr := newTrust(ca.T, nodeID, firstSecret)
	return tr, tr.LoadOperatorCA(*filesIn(dir))
}

// testBook holds node records for a Book.
type testBook []*metav1.Node

func (b testBook) nodes() []*metav1.Node { return b }

func (b testBook) node(id string) (*metav1.Node, error) {
	for _, n := range b {
		if n.GetId() == id {
			return n, nil
		}
	}
	return nil, nil
}

func TestPeerCertificateMustMatchRecordedName(t *testing.T) {
	ca := trusttest.New(t, "root", nil)
	a, err := operatorTrust(ca, "node-a", "pontoon-a.example.com")
	if err != nil {
		t.Fatal(err)
	}
	b, err := operatorTrust(ca, "node-b", "pontoon-b.example.com")
	if err != nil {
		t.Fatal(err)
	}
	cs, ss, cerr, serr := handshake(t, a.ClientTLS("node-b"), b.ServerTLS())
	if cerr != nil || serr != nil {
		t.Fatalf("client %v, server %v", cerr, serr)
	}
	recorded := []*metav1.Node{
		{Id: "node-a", CertificateName: "pontoon-a.example.com"},
		{Id: "node-b", CertificateName: "pontoon-b.example.com"},
		{Id: "node-d", CertificateName: "node-d"}, // joined with the derived CA
	}
	for _, c := range []struct {
		name             string
		book             []*metav1.Node
		dialled, claimed string
		wantErr          []string // parts of the error; empty: accepted
	}{
		{"nobody has joined yet", nil, "node-b", "node-b", nil},
		{"as recorded", recorded, "node-b", "node-b", nil},
		{"dialled by address", recorded, "", "node-b", nil},
		{"a new node", recorded, "", "node-c", nil},
		{"another node answers", recorded, "node-a", "node-b", []string{"dialled node node-a, but node node-b responded"}},
		{"swapped", recorded, "node-a", "node-a",
			[]string{"node node-a", `"pontoon-a.example.com"`, `"pontoon-b.example.com"`, "recorded for node node-b", "swapped"}},
		{"the derived CA's node", recorded, "", "node-d", []string{`node node-d joined with the certificate name "node-d"`}},
		{"says no id", recorded, "", "", []string{`node "", which is not a valid node id`}},
		{"says rubbish", recorded, "", "A\x00b", []string{"not a valid node id"}},
	} {
		a.SetBook(Book{Node: testBook(c.book).node, Nodes: testBook(c.book).nodes})
		j, err := a.Judge(cs, transport.End{Dialled: c.dialled, Claimed: c.claimed})
		if len(c.wantErr) == 0 && (err != nil || j.NodeID != c.claimed || j.Name != "pontoon-b.example.com" || j.By != ca.ID()) {
			t.Errorf("%s: %+v, %v", c.name, j, err)
		}
		for _, part := range c.wantErr {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%s: %v lacks %q", c.name, err, part)
			}
		}
	}
	if _, err := b.Judge(ss, transport.End{Accepted: true, Claimed: "node-a"}); err != nil {
		t.Errorf("the server: %v", err)
	}
}

func TestInvalidOperatorCAFilesAreRejected(t *testing.T) {
	ca, other := trusttest.New(t, "root", nil), trusttest.New(t, "other", nil)
	for _, c := range []struct {
		name    string
		corrupt func(dir string, o *OperatorCA)
		expect  string
	}{
		{"no certificate", func(dir string, o *OperatorCA) { o.Certificate = filepath.Join(dir, "none") }, "no such file"},
		{"key of another", func(dir string, _ *OperatorCA) {
			spare := t.TempDir()
			ca.Issue(spare, "pontoon-a.example.com")
			if err := os.Rename(filepath.Join(spare, "tls.key"), filepath.Join(dir, "tls.key")); err != nil {
				t.Fatal(err)
			}
		}, "private key does not match"},
		{"another authority", func(dir string, _ *OperatorCA) { other.Trust(dir) }, "not signed by an authority in cluster.tls.ca"},
		{"no authority", func(_ string, o *OperatorCA) { o.CA = o.Certificate }, "is not a certificate authority"},
		{"no PEM", func(dir string, o *OperatorCA) { trusttest.WritePEM(t, o.CA, "RUBBISH") }, "holds no certificate in PEM"},
		{"another name", func(dir string, _ *OperatorCA) { ca.Issue(dir, "db-1.example.com") }, "none of which is in cluster.tls.names (pontoon-*.example.com)"},
		{"a deeper name", func(dir string, _ *OperatorCA) { ca.Issue(dir, "pontoon-a.b.example.com") }, "none of which is in"},
		{"a wildcard", func(dir string, _ *OperatorCA) { ca.Issue(dir, "*.example.com") }, "none of which is in"},
		{"expired", func(dir string, _ *OperatorCA) {
			ca.Issue(dir, "pontoon-a.example.com", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) })
		}, "expired"},
		{"for servers only", func(dir string, _ *OperatorCA) {
			ca.Issue(dir, "pontoon-a.example.com", func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] })
		}, "for both serverAuth and clientAuth"},
		{"no names", func(_ string, o *OperatorCA) { o.Names = nil }, "0 Names, must be 1 to 64"},
		{"any name", func(_ string, o *OperatorCA) { o.Names = []string{"*.*"} }, `name "*.*"`},
		{"strange name", func(_ string, o *OperatorCA) { o.Names = []string{"[a-z].example.com"} }, `name "[a-z].example.com"`},
	} {
		dir := t.TempDir()
		ca.Issue(dir, "pontoon-a.example.com")
		ca.Trust(dir)
		files := filesIn(dir)
		tr := newTrust(t, "node-a", firstSecret)
		if err := tr.LoadOperatorCA(*files); err != nil {
			t.Fatalf("%s: before: %v", c.name, err)
		}
		shown := tr.Shown()
		c.corrupt(dir, files)
		if err := tr.LoadOperatorCA(*files); err == nil || !strings.Contains(err.Error(), c.expect) {
			t.Errorf("%s: %v", c.name, err)
		}
		if tr.Shown() != shown {
			t.Errorf("%s: what was refused is shown", c.name)
		}
	}
}

// TestReissuedIntermediateIsPresented checks that peers see a reissued intermediate certificate although the leaf is
// unchanged.
func TestReissuedIntermediateIsPresented(t *testing.T) {
	root, next := trusttest.New(t, "root", nil), trusttest.New(t, "next root", nil)
	intermediate := trusttest.New(t, "between", root)
	dir := t.TempDir()
	intermediate.Issue(dir, "pontoon-a.example.com")
	root.Trust(dir, next)
	tr := newTrust(t, "node-a", firstSecret)
	if err := tr.LoadOperatorCA(*filesIn(dir)); err != nil {
		t.Fatal(err)
	}
	leaf, shown := tr.operator.Load().leaf.Leaf, tr.Shown()
	intermediate.Parent = next
	intermediate.Cert = next.Sign(&x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: intermediate.Cert.Subject, NotBefore: intermediate.Cert.NotBefore, NotAfter: intermediate.Cert.NotAfter,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, intermediate.Key)
	trusttest.WritePEM(t, filepath.Join(dir, "tls.crt"), "CERTIFICATE", leaf.Raw, intermediate.Cert.Raw)
	if err := tr.LoadOperatorCA(*filesIn(dir)); err != nil {
		t.Fatal(err)
	}
	if o := tr.operator.Load(); o.issuerID != next.ID() {
		t.Fatalf("%s signs, want the next root", o.issuerID)
	}
	if tr.Shown() == shown {
		t.Error("the other nodes would go on by the old intermediate")
	}
}

// TestAnAuthorityIsCountedOnce uses a file that contains two certificates for the same CA.
func TestAnAuthorityIsCountedOnce(t *testing.T) {
	root := trusttest.New(t, "root", nil)
	dir := t.TempDir()
	root.Issue(dir, "pontoon-a.example.com")
	root.Trust(dir, root)
	tr := newTrust(t, "node-a", firstSecret)
	if err := tr.LoadOperatorCA(*filesIn(dir)); err != nil {
		t.Fatal(err)
	}
	if ids := tr.operator.Load().ids; len(ids) != 1 {
		t.Errorf("%v are trusted", ids)
	}
}

func TestCertificateExpiryWarnings(t *testing.T) {
	ca := trusttest.New(t, "root", nil)
	tr, err := operatorTrust(ca, "node-a", "pontoon-a.example.com") // valid for 91 days
	if err != nil {
		t.Fatal(err)
	}
	o := tr.operator.Load()
	for _, c := range []struct {
		left  time.Duration
		level slog.Level
		text  string
	}{{89 * day, 0, ""}, {31 * day, 0, ""}, {29 * day, slog.LevelWarn, "expires in 696h"}, {-time.Hour, slog.LevelError, "expired at"}} {
		level, text := expiryWarning(o, o.leaf.Leaf.NotAfter.Add(-c.left))
		if level != c.level || (c.text == "") != (text == "") || !strings.Contains(text, c.text) {
			t.Errorf("%v before: %v %q", c.left, level, text)
		}
	}

	// A CA in the chain expires before the certificate.
	root := trusttest.New(t, "root", nil)
	root.Cert.NotAfter = time.Now().Add(40 * day)
	short := root.Sign(root.Cert, root.Key)
	dir := t.TempDir()
	root.Cert = short
	root.Issue(dir, "pontoon-a.example.com")
	root.Trust(dir)
	if err := tr.LoadOperatorCA(*filesIn(dir)); err != nil {
		t.Fatal(err)
	}
	if at, err := tr.Expires(); err != nil || !at.Equal(short.NotAfter) {
		t.Errorf("accepted until %v, %v; its root ends at %v", at, err, short.NotAfter)
	}
	o = tr.operator.Load()
	for left, want := range map[time.Duration]string{31 * day: "", 29 * day: "a CA in the chain of", -time.Hour: "replace that file"} {
		if _, text := expiryWarning(o, short.NotAfter.Add(-left)); (want == "") != (text == "") || !strings.Contains(text, want) {
			t.Errorf("%v before the root's end: %q", left, text)
		}
	}
}
