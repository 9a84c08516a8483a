package harness

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// RegionalCluster is a cluster in three regions, with TLS and logins. Node i is in region i%3. The first three nodes vote, and
// the first one leads initially.
type RegionalCluster struct {
	*AuthCluster
	*Regions
	roots *x509.CertPool
}

// NewRegionalCluster starts perRegion nodes in each region, with the access rules and users. It replaces the options for TLS,
// the balancer and BeforeStart. All regions share the store. If it is nil, each region gets its own S3 server.
func NewRegionalCluster(t *testing.T, store Store, perRegion int, o Options, rules string, people ...string) *RegionalCluster {
	t.Helper()
	c := &RegionalCluster{roots: x509.NewCertPool()}
	var buckets []*Bucket
	if store == nil {
		buckets = []*Bucket{NewBucket(t), NewBucket(t), NewBucket(t)}
		store, o.Storage, o.BeforeReady = buckets[0], c.storage, AddRegions
	}
	c.Regions, o.Regional = NewRegions(t, proxy.NewMesh(), buckets), true
	t.Cleanup(func() { Must(t, c.Mesh.Close()) })
	ca := NewCA(t)
	ca.Sign("registry", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	c.roots.AddCert(ca.Cert)
	o.TLS, o.Certificate, o.NoBalancer = true, filepath.Join(ca.Dir, "registry"), true
	o.ClusterYAML = append(o.ClusterYAML, "voters: 3")
	var nonVoters []*Node
	o.BeforeStart = func(d *Cluster) {
		for slot := 3; slot < 3*perRegion; slot++ {
			n := d.newNode(slot)
			n.AssignAddrs()
			nonVoters = append(nonVoters, n)
		}
		for range 2 { // the second pass gives every node all routes, so that no connection bypasses the mesh
			for _, n := range slices.Concat(d.Nodes, nonVoters) {
				JoinMesh(c.Mesh, n)
			}
		}
	}
	c.AuthCluster = NewAuthCluster(t, store, o, people...)
	c.MustApplyRules(rules)
	for _, n := range nonVoters {
		Must(t, os.Link(c.HtpasswdFile(c.Nodes[0]), c.HtpasswdFile(n)))
		c.Nodes = append(c.Nodes, n)
		c.Restart(n)
	}
	if first := c.Nodes[0]; c.Leader(SettleTimeout) != first {
		first.MustCLI("cluster", "transfer", first.Name)
	}
	c.Place(c.Nodes...)
	return c
}

// Client returns a client of one node that keeps its connections open.
func (c *RegionalCluster) Client(n *Node) *Client {
	client := NewClient("https://" + n.Addr)
	client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: c.roots}, MaxIdleConnsPerHost: 64}
	c.T.Cleanup(client.HTTP.CloseIdleConnections)
	return client
}

// storage returns the stores of a node. It reaches its own region's store directly, and the others through the mesh.
func (c *RegionalCluster) storage(n *Node) string {
	return c.StorageYAML(func(region int) string {
		if region == n.Region() {
			return c.Buckets[region].Addr()
		}
		if c.Mesh.Line(n.Name, RegionName(region)) == nil {
			_, err := c.Mesh.Connect(n.Name, RegionName(region), c.Buckets[region].Addr())
			Must(n.T, err)
		}
		return c.Mesh.Line(n.Name, RegionName(region)).Addr()
	})
}

// Clients returns a client of each region's last node, which sends the Authorization header.
func (c *RegionalCluster) Clients(authorization string) (clients []*Client) {
	for _, n := range c.Nodes[len(c.Nodes)-RegionCount:] {
		clients = append(clients, c.Client(n).WithAuth(authorization))
	}
	return clients
}

// Replace declares the store of a destroyed region lost, rebuilds the region, and waits until it is filled and votes.
func (c *RegionalCluster) Replace(region int, rebuild func()) {
	c.T.Helper()
	survivor := c.Nodes[(region+1)%RegionCount]
	survivor.MustCLI("region", "declare-lost", RegionName(region), "--yes")
	rebuild()
	for _, n := range c.InRegion(region) {
		n.Start()
	}
	for _, n := range c.InRegion(region) {
		n.WaitReady()
	}
	survivor.WaitFilled()
	c.WaitHealthy(SettleTimeout)
	Must(c.T, c.AwaitPlacement())
}

// WaitCopied waits until the bucket of every region holds each blob.
func (c *RegionalCluster) WaitCopied(blobs ...[]byte) {
	c.T.Helper()
	finder := CopyFinder{Buckets: c.Buckets}
	for _, blob := range blobs {
		digest := DigestOf(blob)
		Eventually(c.T, SettleTimeout, "every region to have "+digest, func() error {
			if copies := finder.Find()[digest]; CountRegions(copies) < RegionCount {
				return fmt.Errorf("its copies are %v", copies)
			}
			return nil
		})
	}
}
