package agents

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

const (
	repo, tag = "team/app", "v1"
	rules     = `
robots: [{name: agent}, {name: kubelet}]
rules:
  - {name: push, who: ["user:ann"], role: developer, repositories: [team/**]}
  - {name: pull, who: ["robot:kubelet"], role: viewer, repositories: [team/**]}
`
	// nodeConfig has an auth section for the commands that validate the file. The nodes' environment overrides its path.
	nodeConfig = harness.AgentsConfig + "cache: {size: 1GiB, minfree: 0}\nauth: {htpasswd: {realm: chaos, path: /dev/null}}\n"
	// firstHost is the last octet of the first host's address.
	firstHost = 20
	peerPort  = "5003"
)

// site is three nodes with TLS and logins, and hosts with agents. The nodes store an image with one layer, and have not cached it.
//
//	test, S3 server, HAProxy ─────────────┐
//	node1 to node3 ───── limited links ───┼── bridge
//	host1 to hostN ───── limited links ───┘
//
// A node has one link for all its traffic: with clients, with other nodes and with S3.
type site struct {
	t        *testing.T
	network  *testnet.Network
	cluster  *harness.AuthCluster
	registry string // URL of HAProxy
	caFile   string
	tls      *tls.Config
	kubelet  harness.Account
	agents   []*harness.Agent
	layer    harness.Descriptor
}

// newSite starts a site. If configure is not nil, it can change the options of each agent.
func newSite(t *testing.T, configure func(s *site, host int, o *harness.AgentOptions)) *site {
	t.Helper()
	if *hostCount < 10 || *hostCount > 230 || *layerMiB < 4 || *linkMbit < 1 {
		t.Fatal("expected -agents from 10 to 230, -mib of at least 4, and -mbit of at least 1")
	}
	if !testnet.Supported(t) {
		t.Fatal("cannot create network namespaces: run this test as root")
	}
	s := &site{t: t, network: testnet.NewConnected(t)}
	s.startCluster()
	s.startBalancer()
	s.push()
	secret := s.cluster.Nodes[0].RotateRobot("agent").Password
	// The agents need the CPU at the same moments. With equal priority they would delay the nodes' heartbeats and health checks.
	program := harness.RequireProgram(t, "nice") + " -n 10 " + harness.Binary(t)
	for i := range *hostCount {
		name := fmt.Sprint("host", i+1)
		o := harness.AgentOptions{
			Name: name, LogDir: s.cluster.LogDir, Registry: s.registry, CAFile: s.caFile, Secret: secret, Dial: s.network.Dialer(name),
			Binary: s.network.AddLimited(name, firstHost+i, program, linkRate()),
		}
		if o.PeerAddr = net.JoinHostPort(s.network.Addrs[name], peerPort); configure != nil {
			configure(s, i, &o)
		}
		s.agents = append(s.agents, harness.StartAgent(t, o))
	}
	s.network.SetNeighbors()
	for _, a := range s.agents {
		a.WaitEnrolled()
	}
	return s
}

// linkRate returns the rate of each link in bits per second.
func linkRate() int64 { return *linkMbit * 1e6 }

// lowerBound returns the time that the layer needs to cross one link, without any protocol overhead.
func (s *site) lowerBound() time.Duration {
	return time.Duration(float64(s.layer.Size) * 8 / float64(linkRate()) * float64(time.Second))
}

func (s *site) startCluster() {
	t, ca, bucket := s.t, harness.NewCA(s.t), harness.NewBucket(s.t)
	ca.Sign("registry", &x509.Certificate{
		SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.ParseIP(s.network.TestAddr())},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	s.caFile, s.tls = filepath.Join(ca.Dir, "ca.crt"), &tls.Config{RootCAs: x509.NewCertPool()}
	s.tls.RootCAs.AddCert(ca.Cert)
	s3, err := proxy.OpenLine(s.network.TestAddr()+":0", strings.TrimPrefix(bucket.Endpoint, "http://"))
	harness.Must(t, err)
	t.Cleanup(func() { s3.Close() })
	s.cluster = harness.NewAuthCluster(t, bucket, harness.Options{
		Certificate: filepath.Join(ca.Dir, "registry"), NoBalancer: true, ExtraYAML: nodeConfig,
		Storage: func(*harness.Node) string {
			return strings.ReplaceAll(bucket.YAML(), bucket.Endpoint, "http://"+s3.Addr())
		},
		BeforeStart: func(c *harness.Cluster) {
			for i, n := range c.Nodes {
				n.Binary = s.network.AddLimited(n.Name, 11+i, harness.Binary(t), linkRate())
				ip := s.network.Addrs[n.Name]
				n.Addr, n.DebugAddr, n.PeerAddr, n.GossipAddr = ip+":5000", ip+":5001", ip+":7000", ip+":7946"
				n.Env = append(n.Env, "REGISTRY_HTTP_PROXYPROTOCOL_TRUSTED=["+s.network.TestAddr()+"/32]")
			}
			for _, n := range c.Nodes {
				c.WriteConfig(n)
			}
		},
	}, "ann")
	s.cluster.MustApplyRules(rules)
	s.kubelet = s.cluster.Nodes[0].RotateRobot("kubelet")
}

// startBalancer starts HAProxy with the shipped configuration. It forwards TCP, so every byte still crosses a node's link.
func (s *site) startBalancer() {
	shipped, err := os.ReadFile(harness.ShippedBalancerConfig)
	harness.Must(s.t, err)
	addr := strings.Replace(harness.FreeAddr(s.t), "127.0.0.1", s.network.TestAddr(), 1)
	config, err := harness.BalancerConfig(string(shipped), addr, s.cluster.Addrs(), true)
	harness.Must(s.t, err)
	file := filepath.Join(s.cluster.LogDir, "haproxy.cfg")
	harness.ReplaceFile(s.t, file, config)
	harness.StartProcess(s.t, s.cluster.LogDir, "haproxy", nil, harness.RequireProgram(s.t, "haproxy"), "-db", "-f", file)
	s.registry = "https://" + addr
}

// push pushes the image. The nodes' links are faster meanwhile, to save time.
func (s *site) push() {
	client := harness.NewClient(s.registry)
	client.HTTP.Transport = &http.Transport{TLSClientConfig: s.tls, DisableKeepAlives: true}
	harness.Eventually(s.t, 30*time.Second, "HAProxy to forward requests", func() error {
		return client.Check(s.t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/")
	})
	for _, n := range s.cluster.Nodes {
		s.network.Limit(n.Name, 100*linkRate())
		defer s.network.Limit(n.Name, linkRate())
	}
	content := harness.RandomBytes("layer", *layerMiB*harness.MiB)
	_, err := harness.PushLayers(s.t.Context(), client.WithAuth(harness.User("ann").BasicAuth()), repo, tag, "", content)
	harness.Must(s.t, err)
	s.layer = harness.Describe(harness.MediaLayer, content)
}

// copiesSent returns how many times the layer's size the nodes have sent to clients and agents.
func (s *site) copiesSent(nodes ...*harness.Node) float64 {
	return s.copiesIn(`pontoon_blob_bytes_total{direction="sent"}`, nodes)
}

// copiesBetweenNodes returns how many times the layer's size the nodes have sent to fill each other's caches.
func (s *site) copiesBetweenNodes() float64 {
	return s.copiesIn("pontoon_cache_peer_sent_bytes_total", s.cluster.Nodes)
}

// copiesIn returns the sum of a series over the nodes, divided by the layer's size. It connects from inside each node's namespace,
// because the metrics would congest the node's link.
func (s *site) copiesIn(series string, nodes []*harness.Node) (copies float64) {
	for _, n := range nodes {
		client := harness.NewClient("http://" + n.DebugAddr)
		client.HTTP.Transport = &http.Transport{DialContext: s.network.Dialer(n.Name), DisableKeepAlives: true}
		res, err := client.Expect(s.t.Context(), http.StatusOK, http.MethodGet, "/metrics", nil, nil)
		harness.Must(s.t, err)
		_, value, _ := strings.Cut(string(res.Body), "\n"+series+" ")
		var bytes float64
		if _, err := fmt.Sscan(value, &bytes); err != nil {
			s.t.Fatalf("read %s of %s: %v", series, n.Name, err)
		}
		copies += bytes / float64(s.layer.Size)
	}
	return copies
}
