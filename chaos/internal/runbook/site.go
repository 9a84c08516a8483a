package runbook

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

const (
	// ConfigPath is the path of the configuration file on each host.
	ConfigPath = "/etc/pontoon/config.yml"
	// registryName is the address under which clients know the registry.
	registryName = testnet.Subnet + ".10:5000"
	// Password is the password of the user ann.
	Password = "the password of ann"
	// Repo is the repository that ExpectServing pushes to.
	Repo = "team/kept"
)

// Site is the installation that a runbook assumes: three hosts configured by "pontoon setup" with TLS and a login, and a
// front host with HAProxy and the S3 server. Its network is isolated.
type Site struct {
	T         *testing.T
	net       *testnet.Network
	LogDir    string
	sshDir    string   // holds each host's entry script under its address, for ssh
	Env       []string // environment of every node
	Unit      testnet.Unit
	Front     *Host
	Hosts     []*Host
	Balancer  string            // the address that clients connect to
	trustedCA string            // the PEM certificate that clients trust
	images    map[string]string // digests of the pushed images, by tag
}

// RunAtSite runs a parallel subtest at a new site, whose nodes are neither configured nor started.
func RunAtSite(t *testing.T, name string, test func(*Site)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		if !testnet.Supported(t) {
			t.Log("NOT RUN: no network namespaces here, or no iptables in them (root and CAP_NET_ADMIN)")
			return
		}
		s := &Site{T: t, LogDir: harness.LogDir(t), net: testnet.NewIsolated(t, testnet.Subnet), sshDir: t.TempDir(), Balancer: registryName, images: map[string]string{},
			Unit: testnet.ReadUnit(t), Env: []string{"AWS_EC2_METADATA_DISABLED=true", "REGISTRY_CLUSTER_DISK_BALLAST=0"}}
		s.Front = s.addHost(10)
		s.RestartStore("")
		s.Hosts = []*Host{s.addHost(11), s.addHost(12), s.addHost(13)}
		test(s)
	})
}

// Must fails the test immediately if err is not nil.
func (s *Site) Must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// Eventually is harness.Eventually with a slower poll rate, for conditions that start a process.
func (s *Site) Eventually(description string, condition func() error) {
	s.T.Helper()
	harness.Eventually(s.T, timeout, description, func() error {
		err := condition()
		if err != nil {
			harness.Sleep(s.T.Context(), 250*time.Millisecond)
		}
		return err
	})
}

// RestartStore restarts the S3 server with the flags, on the directory s3 of the front host.
func (s *Site) RestartStore(flags string) {
	s.T.Helper()
	s.Front.AddUnit("store", fmt.Sprintf("exec %s --port %s:9000 --access %s --secret %s --quiet %s posix ~/s3",
		harness.RequireProgram(s.T, "versitygw"), s.Front.Addr, harness.AccessKey, harness.SecretKey, flags))
	s.Front.MustRun("mkdir -p s3/my-layers s3/other && systemctl restart store")
	s.Front.WaitForOutput("curl -s http://"+s.Front.Addr+":9000", "<Error>")
}

// Configure runs "pontoon setup" with the flags, copies its files to all hosts, and starts the load balancer.
func (s *Site) Configure(flags string) {
	s.T.Helper()
	first := s.Hosts[0]
	first.WriteFile("home/key", harness.SecretKey, 0o600)
	first.MustRun(fmt.Sprintf("pontoon setup --hosts %s,%s,%s --name %s --user ann --password-file password.txt "+
		"--bucket my-layers --region us-east-1 --endpoint http://%s:9000 --access-key %s --secret-key-file key %s",
		first.Addr, s.Hosts[1].Addr, s.Hosts[2].Addr, registryName, s.Front.Addr, harness.AccessKey, flags))
	if s.trustedCA == "" {
		s.trustedCA = first.MustRun("cat /etc/pontoon/ca.crt")
	}
	for _, h := range []*Host{s.Hosts[1], s.Hosts[2], s.Front} {
		h.copyConfig()
	}
	s.Front.AddUnit("haproxy", "exec "+harness.RequireProgram(s.T, "haproxy")+" -db -f /etc/pontoon/haproxy.cfg")
	s.Front.MustRun("systemctl start haproxy")
}

// copyConfig copies /etc/pontoon from the first host.
func (h *Host) copyConfig() {
	h.T.Helper()
	h.MustRun("ssh " + h.Site.Hosts[0].Addr + " tar -cC /etc/pontoon . | tar -xC /etc/pontoon")
}

// RunOnAll runs shell lines on each node's host in turn.
func (s *Site) RunOnAll(lines string) {
	s.T.Helper()
	for _, h := range s.Hosts {
		h.MustRun(lines)
	}
}

// Start starts the configured nodes and pushes a first image.
func (s *Site) Start() {
	s.T.Helper()
	s.RunOnAll("systemctl start pontoon")
	s.ExpectServing(3, s.Hosts...)
}

// bootstrap configures and starts the nodes, with a certificate from the cluster's CA.
func (s *Site) bootstrap() {
	s.T.Helper()
	s.Configure("")
	s.Start()
}

// ownCertificateFlags are the flags of "pontoon setup" for the files that IssueCertificate writes.
const ownCertificateFlags = "--certificate tls.crt --key tls.key"

// IssueCertificate writes tls.crt and tls.key to the home directory of each host. They come from a new CA, which becomes
// the only one that clients trust.
func (s *Site) IssueCertificate(until time.Time) {
	s.T.Helper()
	ca := harness.NewCA(s.T)
	ca.Sign("tls", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.ParseIP(s.Front.Addr)}, NotAfter: until})
	s.RunOnAll("cp " + ca.Dir + "/tls.* .")
	s.trustedCA = s.Front.MustRun("cat " + ca.Dir + "/ca.crt")
}

// client returns a client that logs in as ann, connects to addr from the front host, and verifies the certificate.
func (s *Site) client(addr string) *harness.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.trustedCA))
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return s.dial(ctx, addr) },
	}
	return &harness.Client{BaseURL: "https://" + registryName, HTTP: &http.Client{Timeout: time.Minute, Transport: harness.AuthTransport{Authorization: harness.Account{Name: "ann", Password: Password}.BasicAuth(), Next: transport}}}
}

// dial connects from the front host's network namespace. It switches the thread back instead of discarding it, because
// child processes die with the thread that started them.
func (s *Site) dial(ctx context.Context, addr string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	here, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer here.Close()
	there, err := os.Open(filepath.Join("/run/netns", s.net.Prefix+s.Front.Name))
	if err != nil {
		return nil, err
	}
	defer there.Close()
	if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, "tcp", addr)
	return conn, errors.Join(err, unix.Setns(int(here.Fd()), unix.CLONE_NEWNET))
}

// Push pushes a new image through the load balancer and returns its digest.
func (s *Site) Push(repo, tag string) (digest string) {
	s.T.Helper()
	s.Eventually("a push through the balancer", func() (err error) {
		r := s.client(s.Balancer)
		if err = harness.PushSmall(s.T.Context(), r, repo, tag); err == nil {
			digest, err = r.Resolve(s.T.Context(), repo, tag)
		}
		return err
	})
	return digest
}

func (h *Host) membership() (m harness.Membership, err error) {
	out, err := h.run("pontoon cluster members -o json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &m)
	}
	return m, err
}

// nodeID returns the ID of the host's node.
func (h *Host) nodeID() string {
	h.T.Helper()
	var status struct{ Node struct{ ID string } }
	h.Site.Must(json.Unmarshal([]byte(h.MustRun("pontoon status --wait 2m -o json")), &status))
	return status.Node.ID
}

// Leader returns the leader's host and the other hosts.
func (s *Site) Leader() (*Host, []*Host) {
	s.T.Helper()
	var i int
	s.Eventually("a leader", func() error {
		m, err := s.Hosts[0].membership()
		if i = slices.IndexFunc(s.Hosts, func(h *Host) bool { return h.nodeID() == m.Cluster.Leader }); i < 0 {
			return errors.Join(errors.New("no node is the leader"), err)
		}
		return nil
	})
	return s.Hosts[i], slices.Delete(slices.Clone(s.Hosts), i, i+1)
}

// ExpectServing checks that exactly these hosts are members, that the given number vote, that a push succeeds, and that
// each host serves all images that earlier calls pushed.
func (s *Site) ExpectServing(voters int, hosts ...*Host) {
	s.T.Helper()
	s.Eventually(fmt.Sprintf("%d members, of which %d vote", len(hosts), voters), func() error {
		m, err := hosts[0].membership()
		absent := slices.ContainsFunc(hosts, func(h *Host) bool {
			return !slices.ContainsFunc(m.Members, func(m harness.Member) bool { return m.Name == h.Name && m.Reachable })
		})
		if err == nil && (absent || len(m.Members) != len(hosts) || m.Cluster.Voters != voters || m.Cluster.FailureTolerance != voters/2) {
			return fmt.Errorf("they are %+v", m)
		}
		return err
	})
	tag := "v" + strconv.Itoa(len(s.images))
	s.images[tag] = s.Push(Repo, tag)
	for _, h := range hosts {
		for tag, digest := range s.images {
			s.expectImage(h.Addr+":5000", Repo, tag, digest)
		}
	}
}

// expectImage pulls a whole image from an address and checks its digest.
func (s *Site) expectImage(addr, repo, reference, digest string) {
	s.T.Helper()
	s.Eventually(fmt.Sprintf("%s:%s from %s", repo, reference, addr), func() error {
		got, err := s.client(addr).PullImage(s.T.Context(), repo, reference)
		if statusErr := (*harness.StatusError)(nil); err == nil && got != digest || errors.As(err, &statusErr) && statusErr.Status == http.StatusNotFound {
			s.T.Fatalf("%s has %s:%s as %q, %v; want %s", addr, repo, reference, got, err, digest)
		}
		return err
	})
}

// expectPushError waits until a push fails with an error that contains the words.
func (s *Site) expectPushError(words string) {
	s.T.Helper()
	s.Eventually("a push to fail with "+words, func() error {
		if err := harness.PushSmall(s.T.Context(), s.client(s.Balancer), "team/refused", fmt.Sprint(time.Now().UnixNano())); err == nil || !strings.Contains(err.Error(), words) {
			return errors.Join(errors.New("it does not"), err)
		}
		return nil
	})
}

// pushSlowly pushes to the first host while the S3 server is paused for longer than log.slowrequest.
func (s *Site) pushSlowly() {
	s.T.Helper()
	s.Front.MustRun("systemctl kill --signal=STOP store; (sleep 8; systemctl kill --signal=CONT store) >/dev/null 2>&1 &")
	s.Must(harness.PushSmall(s.T.Context(), s.client(s.Hosts[0].Addr+":5000"), "team/slow", "v1"))
}
