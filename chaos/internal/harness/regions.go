package harness

import (
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// Round trips between regions: NearTrip between regions 0 and 1, and FarTrip between those and region 2.
const (
	NearTrip = 80 * time.Millisecond
	FarTrip  = 150 * time.Millisecond
)

// RegionalCluster is a cluster in three regions, with TLS and logins. Node i is in region i%3. The first three nodes vote, and
// the first one leads initially. Clients, gossip and the store are neither delayed nor cut off.
type RegionalCluster struct {
	*AuthCluster
	Mesh  *proxy.Mesh
	roots *x509.CertPool
}

// NewRegionalCluster starts perRegion nodes in each region, with the access rules and users. It replaces the options for TLS,
// the balancer and BeforeStart.
func NewRegionalCluster(t *testing.T, store Store, perRegion int, o Options, rules string, people ...string) *RegionalCluster {
	t.Helper()
	c := &RegionalCluster{Mesh: proxy.NewMesh(), roots: x509.NewCertPool()}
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
		for _, n := range slices.Concat(d.Nodes, nonVoters) {
			n.Env = append(n.Env, "REGISTRY_CLUSTER_REGION=region"+strconv.Itoa(n.Slot%3))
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
	c.set(proxy.Apart(c.names(0), c.names(1)), proxy.Slow(NearTrip/2, 0))
	c.set(proxy.Apart(c.names(0, 1), c.names(2)), proxy.Slow(FarTrip/2, 0))
	return c
}

// CutOff drops the traffic between a region and the others until heal is called.
func (c *RegionalCluster) CutOff(region int) (heal func()) {
	return c.set(proxy.Apart(c.names(region), c.names((region+1)%3, (region+2)%3)), proxy.Hole())
}

// Client returns a client of one node that keeps its connections open.
func (c *RegionalCluster) Client(n *Node) *Client {
	client := NewClient("https://" + n.Addr)
	client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: c.roots}, MaxIdleConnsPerHost: 64}
	c.T.Cleanup(client.HTTP.CloseIdleConnections)
	return client
}

func (c *RegionalCluster) names(regions ...int) (names []string) {
	for _, n := range c.Nodes {
		if slices.Contains(regions, n.Slot%3) {
			names = append(names, n.Name)
		}
	}
	return names
}

func (c *RegionalCluster) set(pairs []proxy.Pair, mode proxy.Mode) (heal func()) {
	heal, err := c.Mesh.Set(pairs, mode)
	Must(c.T, err)
	return heal
}
