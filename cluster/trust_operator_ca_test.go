package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/cluster/trusttest"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

func operatorFiles(dir string) *trust.OperatorCA {
	return &trust.OperatorCA{
		Certificate: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), CA: filepath.Join(dir, "ca.crt"),
		Names: []string{"pontoon-*.example.com"},
	}
}

// formWithOperatorCA forms a cluster of three nodes with certificates for pontoon-0 to pontoon-2 from an intermediate CA.
func formWithOperatorCA(t testing.TB) (nodes []*testNode, root, ca *trusttest.CA, dirs []string) {
	t.Helper()
	root = trusttest.New(t, "root", nil)
	ca = trusttest.New(t, "between", root)
	nodes, _ = formWith(t, 3, &testMark{}, func(i int, c *Config) {
		dirs = append(dirs, t.TempDir())
		ca.Issue(dirs[i], fmt.Sprintf("pontoon-%d.example.com", i))
		root.Trust(dirs[i])
		c.OperatorCA = operatorFiles(dirs[i])
	}, func(*Node) {})
	return nodes, root, ca, dirs
}

// awaitCertificateFrom waits until every connection that n has dialed presents a certificate from the authority.
func awaitCertificateFrom(t testing.TB, nodes []*testNode, n *testNode, authority string) {
	t.Helper()
	eventually(t, "node "+n.id+" shows its new certificate", func() error {
		for _, peer := range nodes {
			for _, s := range peer.host.Standing() {
				if s.Accepted && s.Peer == n.id && s.By != authority {
					return fmt.Errorf("one with %s stands by %s", peer.id, s.By)
				}
			}
		}
		return nil
	})
}

func TestAClusterFormsWithTheOperatorsCertificates(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, root, ca, dirs := formWithOperatorCA(t)
		eventually(t, "the address book has the pairs", func() error {
			names := map[string]string{}
			for _, m := range nodes[1].roster.nodes() {
				names[m.GetId()] = m.GetCertificateName()
			}
			for i, n := range nodes {
				if want := fmt.Sprintf("pontoon-%d.example.com", i); names[n.id] != want {
					return fmt.Errorf("node %s: %q", n.id, names[n.id])
				}
			}
			return nil
		})
		awaitTrustedBy(t, nodes[0], root.ID(), 3)

		// Rotate the root under load, like the secret: trust the new one everywhere, use it, then remove the old one.
		stop := load(t, nodes)
		next := trusttest.New(t, "next root", nil)
		for step, change := range []func(i int){
			func(i int) { root.Trust(dirs[i], next) },
			func(i int) { next.Issue(dirs[i], fmt.Sprintf("pontoon-%d.example.com", i)) },
			func(i int) { next.Trust(dirs[i]) },
		} {
			for i, n := range nodes {
				change(i)
				if err := n.ReloadOperatorCA(); err != nil {
					t.Fatalf("step %d: %v", step, err)
				}
				if step == 1 { // one node at a time, as operators do, so it reconnects to peers that still present old certificates
					awaitCertificateFrom(t, nodes, n, next.ID())
				}
			}
			if step > 0 {
				awaitTrustedBy(t, nodes[0], next.ID(), 3)
			}
		}
		stop()

		// A node rejects certificates that the cluster would not accept.
		ca.Issue(dirs[1], "pontoon-1.example.com")
		if err := nodes[1].ReloadOperatorCA(); err == nil || !strings.Contains(err.Error(), "not signed by an authority in cluster.tls.ca") {
			t.Errorf("a certificate of the removed authority: %v", err)
		}
		next.Issue(dirs[1], "pontoon-0.example.com")
		if err := nodes[1].ReloadOperatorCA(); err == nil || !strings.Contains(err.Error(), nodes[0].id) || !strings.Contains(err.Error(), nodes[1].id) {
			t.Errorf("the certificate of another node: %v", err)
		}
		if at, err := nodes[1].trust.Expires(); err != nil || time.Until(at) < 80*days {
			t.Errorf("after refused reloads: %v, %v", at, err)
		}

		// A fourth node can join, but not with a certificate from another authority.
		join := func(by *trusttest.CA, name string) (*testNode, error) {
			dir := t.TempDir()
			by.Issue(dir, name)
			by.Trust(dir)
			cfg := testConfig(t, nil)
			_, gossip := nodes[0].Addresses()
			cfg.Join, cfg.OperatorCA = []string{gossip}, operatorFiles(dir)
			return tryStart(t, cfg)
		}
		fourth, err := join(next, "pontoon-3.example.com")
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the fourth is ready", func() error { return fourth.Ready(t.Context()) })
		stranger, err := join(root, "pontoon-4.example.com")
		if err != nil {
			t.Fatal(err)
		}
		err = describeAs(t, stranger.trust, "other", nodes[0].advertise)
		if err == nil || !strings.Contains(err.Error(), "not signed by an authority") {
			t.Errorf("a node of another authority asks: %v", err)
		}
		if stranger.ClusterID() != "" {
			t.Error("a node of another authority joined")
		}
	})
}

// TestSwappedCertificatesAreRefused covers a node that restarts with another node's certificate. The node itself must fail with
// an error that names both nodes, and its peers must reject it if it skips that check.
func TestSwappedCertificatesAreRefused(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes, root, ca, dirs := formWithOperatorCA(t)
		eventually(t, "the address book has the pairs", func() error {
			for _, n := range nodes {
				for _, m := range n.roster.nodes() {
					if m.GetCertificateName() == "" {
						return errors.New("not yet")
					}
				}
				if len(n.roster.nodes()) != 3 {
					return errors.New("not yet")
				}
			}
			return nil
		})
		victim := nodes[2]
		cfg := victim.cfg
		victim.halt(t)
		ca.Issue(dirs[2], "pontoon-1.example.com")
		_, err := Open(t.Context(), cfg)
		for _, part := range []string{victim.id, nodes[1].id, "pontoon-2.example.com", "pontoon-1.example.com", "swapped"} {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Fatalf("%v lacks %q", err, part)
			}
		}
		root.Trust(dirs[2])
		for name, accepted := range map[string]bool{"pontoon-1.example.com": false, "pontoon-2.example.com": true} {
			liar := mustTrust(t, victim.id, secretA)
			ca.Issue(dirs[2], name)
			if err := liar.LoadOperatorCA(*operatorFiles(dirs[2])); err != nil {
				t.Fatal(err)
			}
			if err := describeAs(t, liar, victim.id, nodes[0].advertise); (err == nil) != accepted {
				t.Errorf("as node %s with the certificate for %s: %v", victim.id, name, err)
			}
		}
	})
}

// describeAs calls Describe at addr with the given credentials. It retries after a timeout, which a busy machine can
// cause.
func describeAs(t testing.TB, creds *trust.Trust, nodeID, addr string) error {
	t.Helper()
	h := hostOf(t, creds, nodeID)
	conn, err := h.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	eventually(t, "an answer", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err = clusterv1.NewNodeServiceClient(conn).Describe(ctx, &clusterv1.DescribeRequest{}); status.Code(err) == codes.DeadlineExceeded {
			return err
		}
		return nil
	})
	return err
}
