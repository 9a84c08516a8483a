package docs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Each of these texts selects a configuration of the page "Choose a setup".
const (
	oneNode      = "storage:"
	withReplica  = "replica:"
	threeRegions = "regions:"
)

const (
	setupPassword   = "walnut ferry orbit candle"
	setupRepository = "shop/app"
)

// setupHost is an example host of the page.
type setupHost struct{ address, region string }

var (
	hostEU1 = setupHost{"192.0.2.11", "eu"}
	hostEU2 = setupHost{"192.0.2.12", "eu"}
	hostEU3 = setupHost{"192.0.2.13", "eu"}
	hostUS  = setupHost{"198.51.100.11", "us"}
	hostAP  = setupHost{"203.0.113.11", "ap"}
)

func TestSetupGrowsFromOneNodeToThree(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	s.start(oneNode, hostEU1)
	s.createAdmin()
	s.push(hostEU1, "one-node")

	s.restart(withReplica, hostEU1)
	s.start(withReplica, hostEU2, hostEU3)
	s.MustRun(s.Block("pontoon storage status"))
	s.pull(hostEU3, "one-node")
	s.push(hostEU2, "three-nodes")
}

func TestSetupGrowsFromThreeNodesToThreeRegions(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	s.start(withReplica, hostEU1, hostEU2, hostEU3)
	s.createAdmin()
	s.push(hostEU1, "three-nodes")
	s.MustRun(s.Block("pontoon storage status"))

	s.restart(threeRegions, hostEU1, hostEU2, hostEU3)
	s.MustRun(s.Code("pontoon region add"))
	s.start(threeRegions, hostUS, hostAP)
	s.waitForRegionalProtection()
	for _, host := range []setupHost{hostEU1, hostEU2, hostEU3} {
		s.nodes[host].Proc.Kill()
	}
	s.pull(hostAP, "three-nodes")
	s.push(hostUS, "three-regions")
}

func TestSetupWithAReplicaSurvivesANodeAndTheBucket(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	s.start(withReplica, hostEU1, hostEU2, hostEU3)
	s.createAdmin()
	s.push(hostEU1, "v1")
	s.MustRun(s.Block("pontoon storage status"))

	s.loseFirstNodeAndBucket()
	s.pull(hostEU2, "v1")
}

func TestSetupInThreeRegionsSurvivesARegion(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	s.start(threeRegions, hostEU1, hostUS, hostAP)
	for _, host := range []setupHost{hostEU1, hostUS, hostAP} {
		s.nodes[hostEU1].WaitForOutput(s.nodes[host].Name, "cluster", "members")
	}
	s.MustRun(s.Code("pontoon region add"))
	s.createAdmin()
	s.push(hostEU1, "v1")
	s.waitForRegionalProtection()

	s.loseFirstNodeAndBucket()
	s.pull(hostAP, "v1")
	s.push(hostUS, "v2")
}

// setup runs the hosts of the page on loopback, with all buckets on one S3 server. Its shell is on the first host.
type setup struct {
	*docpage.Guide
	s3    *harness.Bucket
	nodes map[setupHost]*harness.Node
}

func newSetup(t *testing.T) *setup {
	t.Helper()
	s := &setup{Guide: docpage.ReadGuide(t, "admin/setups"), s3: harness.NewBucket(t), nodes: map[setupHost]*harness.Node{}}
	s.UnusedBlocks = nil // each test follows only a part of the page
	for _, bucket := range []string{"layers-eu", "layers-replica", "layers-us", "layers-ap"} {
		harness.Must(t, os.Mkdir(filepath.Join(s.s3.Root, bucket), 0o755))
	}
	logs := harness.LogDir(t)
	for i, host := range []setupHost{hostEU1, hostEU2, hostEU3, hostUS, hostAP} {
		name := fmt.Sprintf("node%d", i+1)
		n := &harness.Node{T: t, Name: name, LogDir: logs, ConfigFile: filepath.Join(logs, name+".yml")}
		n.Env = []string{"REGISTRY_BACKUP_VERIFY_SEPARATESITES=true"}
		n.AssignAddrs()
		s.nodes[host] = n
		s.Values = append(s.Values, host.address, n.GossipAddr)
	}
	s.Export("REGISTRY_CONFIGURATION_PATH=" + s.nodes[hostEU1].ConfigFile)
	s.MustRun(s.Code("pontoon cluster secret", "/etc/pontoon", s.Shell.Home))
	return s
}

// render returns a configuration of the page with the host's paths and addresses, and with the test's S3 server.
func (s *setup) render(configuration string, host setupHost) string {
	s.T.Helper()
	n := s.nodes[host]
	cluster := "cluster:\n  node: " + n.Name + "\n"
	if configuration != oneNode { // a single node does not listen for peers
		cluster += fmt.Sprintf("  addr: %s\n  gossip: {addr: %q}\n", n.PeerAddr, n.GossipAddr)
	}
	listeners := fmt.Sprintf("addr: %s\n  debug: {addr: %q}\n  drain: {delay: 0s}", n.Addr, n.DebugAddr)
	values := []string{
		"cluster:\n", cluster,
		"addr: :5000", listeners,
		"registry.example.com:5000", n.Addr,
		"registry.example.com", "127.0.0.1",
		"region: eu ", "region: " + host.region + " ",
		"/var/lib/pontoon", filepath.Join(s.Shell.Home, n.Name),
		"/etc/pontoon", s.Shell.Home,
	}
	server := fmt.Sprintf("us-east-1, regionendpoint: %q, accesskey: %s, secretkey: %s", s.s3.Endpoint, harness.AccessKey, harness.SecretKey)
	for _, region := range []string{"eu-west-1", "eu-north-1", "us-east-1", "ap-southeast-1"} {
		values = append(values, region, server)
	}
	text := s.Block(configuration, values...)
	if strings.Count(text, "bucket:") != strings.Count(text, server) {
		s.T.Fatalf("a bucket is not on the test's S3 server:\n%s", text)
	}
	return text
}

func (s *setup) start(configuration string, hosts ...setupHost) {
	s.T.Helper()
	for _, host := range hosts {
		harness.ReplaceFile(s.T, s.nodes[host].ConfigFile, s.render(configuration, host))
		s.nodes[host].Start()
	}
}

// restart gives one host at a time another configuration.
func (s *setup) restart(configuration string, hosts ...setupHost) {
	s.T.Helper()
	for _, host := range hosts {
		harness.Must(s.T, s.nodes[host].Proc.Terminate(time.Minute))
		s.start(configuration, host)
		s.nodes[host].WaitReady()
	}
}

func (s *setup) createAdmin() {
	s.T.Helper()
	s.MustRun(s.Block("pontoon user create", "--set-password", "--set-password <<<'"+setupPassword+"'"))
}

func (s *setup) waitForRegionalProtection() {
	s.T.Helper()
	s.nodes[hostUS].WaitReady()
	s.nodes[hostAP].WaitReady()
	s.MustRun(s.Code("pontoon storage verify"))
	s.nodes[hostEU1].WaitForOutput(s.Code("survives"), "status")
}

func (s *setup) loseFirstNodeAndBucket() {
	s.T.Helper()
	s.nodes[hostEU1].Proc.Kill()
	harness.Must(s.T, os.Rename(filepath.Join(s.s3.Root, "layers-eu"), filepath.Join(s.s3.Root, "lost")))
}

// client returns a client that logs in as the admin, and trusts only the CA that createAdmin saved.
func (s *setup) client(host setupHost) *harness.Client {
	s.T.Helper()
	ca, err := os.ReadFile(filepath.Join(s.Shell.Home, "ca.crt"))
	harness.Must(s.T, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	client := harness.NewClient("https://" + s.nodes[host].Addr)
	client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	return client.WithAuth("Basic " + base64.StdEncoding.EncodeToString([]byte("ann:"+setupPassword)))
}

// push and pull retry, because an election may be in progress.
func (s *setup) push(host setupHost, tag string) {
	s.T.Helper()
	client := s.client(host)
	harness.Eventually(s.T, time.Minute, "a push of "+tag, func() error { return harness.PushSmall(s.T.Context(), client, setupRepository, tag) })
}

func (s *setup) pull(host setupHost, tag string) {
	s.T.Helper()
	client := s.client(host)
	harness.Eventually(s.T, time.Minute, "a pull of "+tag, func() error {
		_, err := client.PullImage(s.T.Context(), setupRepository, tag)
		return err
	})
}
