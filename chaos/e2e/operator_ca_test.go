package e2e

import (
	"context"
	"crypto/x509"
	"fmt"
	"math/big"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// issueNodeCertificate writes NAME.crt and NAME.key for a node.
func issueNodeCertificate(ca *harness.CA, serial int64, name, dns string) {
	ca.T.Helper()
	ca.Sign(name, &x509.Certificate{
		SerialNumber: big.NewInt(serial), DNSNames: []string{dns}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
}

// TestNodesAuthenticateWithAnOperatorsCA verifies that a cluster forms and restarts with certificates from the
// operator's CA, configured as in deploy/docs/admin/tls-and-secrets.md.
func TestNodesAuthenticateWithAnOperatorsCA(t *testing.T) {
	t.Parallel()
	ca := harness.NewCA(t)
	for i := range 3 {
		issueNodeCertificate(ca, int64(i+2), fmt.Sprintf("node%d", i+1), fmt.Sprintf("node%d.pontoon.test", i+1))
	}
	in := func(file string) string { return filepath.Join(ca.Dir, file) }
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{DrainDelay: "0s", ClusterYAML: []string{
		"tls: {certificate: " + in("NODE.crt") + ", key: " + in("NODE.key") + ", ca: " + in("ca.crt") + ", names: ['*.pontoon.test']}"}})
	if err := harness.PushSmall(t.Context(), harness.NewClient(d.URL()), "chaos/operator", "v1"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, harness.Binary(t), "cluster", "trust", "--config", d.Nodes[0].ConfigFile).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, want := range []string{"node1.pontoon.test", "node2.pontoon.test", "node3.pontoon.test", "next for cluster.tls: no rotation is in progress"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("trust lacks %q:\n%s", want, out)
		}
	}
	if err := d.Nodes[2].Proc.Terminate(time.Minute); err != nil {
		t.Error(err)
	}
	d.Nodes[2].Start()
	d.Nodes[2].WaitReady()
	if _, err := harness.NewClient(d.Nodes[2].URL()).PullImage(t.Context(), "chaos/operator", "v1"); err != nil {
		t.Error(err)
	}
	d.WaitConverged()
}
