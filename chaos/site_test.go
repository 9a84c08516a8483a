package chaos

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
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	siteConfig   = "/etc/pontoon/config.yml"
	siteName     = shippedNet + ".10:5000" // what clients call the registry
	sitePassword = "the password of ann"
	siteRepo     = "team/kept"
)

// site is what a reader of the runbook has: three hosts with the files of pontoon setup, TLS and a login, and a host
// before them with HAProxy and the store. Its network has no way out.
type site struct {
	t         *testing.T
	net       *namespaces
	logs      string
	doors     string   // has the way into each host under its address, for ssh
	variables []string // of every node
	unit      unit
	front     *siteHost
	hosts     []*siteHost
	balancer  string            // where clients connect
	authority string            // whom they trust, as PEM
	images    map[string]string // tag in siteRepo → digest
}

// atSite runs a subtest at a site of its own, whose nodes are neither configured nor started.
func atSite(t *testing.T, name string, test func(*site)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		if !mayIsolate(t) {
			t.Log("NOT RUN: no network namespaces here, or no iptables in them (root and CAP_NET_ADMIN)")
			return
		}
		s := &site{t: t, logs: scratch(t), net: newBridge(t, shippedNet), doors: t.TempDir(), balancer: siteName, images: map[string]string{},
			unit: readUnit(t), variables: []string{"AWS_EC2_METADATA_DISABLED=true", "REGISTRY_CLUSTER_DISK_BALLAST=0"}}
		s.front = s.host(10)
		s.store("")
		s.hosts = []*siteHost{s.host(11), s.host(12), s.host(13)}
		test(s)
	})
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// await is eventually for conditions that cost a process.
func (s *site) await(what string, holds func() error) {
	s.t.Helper()
	eventually(s.t, siteWait, what, func() error {
		err := holds()
		if err != nil {
			pause(s.t.Context(), 250*time.Millisecond)
		}
		return err
	})
}

// store starts the S3 server anew, over the folder s3 of the front host.
func (s *site) store(flags string) {
	s.t.Helper()
	s.front.unit("store", fmt.Sprintf("exec %s --port %s:9000 --access %s --secret %s --quiet %s posix ~/s3",
		need(s.t, "versitygw"), s.front.addr, accessKey, secretKey, flags))
	s.front.must("mkdir -p s3/my-layers s3/other && systemctl restart store")
	s.front.says("curl -s http://"+s.front.addr+":9000", "<Error>")
}

// configure writes the files of all hosts, and starts the balancer.
func (s *site) configure(flags string) {
	s.t.Helper()
	first := s.hosts[0]
	first.write("home/key", secretKey, 0o600)
	first.must(fmt.Sprintf("pontoon setup --hosts %s,%s,%s --name %s --user ann --password-file password.txt "+
		"--bucket my-layers --region us-east-1 --endpoint http://%s:9000 --access-key %s --secret-key-file key %s",
		first.addr, s.hosts[1].addr, s.hosts[2].addr, siteName, s.front.addr, accessKey, flags))
	if s.authority == "" {
		s.authority = first.must("cat /etc/pontoon/ca.crt")
	}
	for _, h := range []*siteHost{s.hosts[1], s.hosts[2], s.front} {
		h.copyFiles()
	}
	s.front.unit("haproxy", "exec "+need(s.t, "haproxy")+" -db -f /etc/pontoon/haproxy.cfg")
	s.front.must("systemctl start haproxy")
}

// copyFiles gives a host the files of the first.
func (h *siteHost) copyFiles() {
	h.t.Helper()
	h.must("ssh " + h.site.hosts[0].addr + " tar -cC /etc/pontoon . | tar -xC /etc/pontoon")
}

// each types lines on one host after the other.
func (s *site) each(lines string) {
	s.t.Helper()
	for _, h := range s.hosts {
		h.must(lines)
	}
}

// start starts the nodes that are configured, and pushes a first image.
func (s *site) start() {
	s.t.Helper()
	s.each("systemctl start pontoon")
	s.serves(3, s.hosts...)
}

// found is configure and start, with the certificate of the cluster.
func (s *site) found() {
	s.t.Helper()
	s.configure("")
	s.start()
}

// ownCertificate are the flags of setup for the files of certify.
const ownCertificate = "--certificate tls.crt --key tls.key"

// certify puts tls.crt and tls.key into the home of each host. They are of a new authority, and clients trust no other from now on.
func (s *site) certify(until time.Time) {
	s.t.Helper()
	ca := newOperatorsCA(s.t)
	ca.sign("tls", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.ParseIP(s.front.addr)}, NotAfter: until})
	s.each("cp " + ca.dir + "/tls.* .")
	s.authority = s.front.must("cat " + ca.dir + "/ca.crt")
}

// client is ann, who connects to an address from the front host and verifies the certificate.
func (s *site) client(addr string) *registry {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.authority))
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return s.dial(ctx, addr) },
	}
	return &registry{base: "https://" + siteName, client: &http.Client{Timeout: time.Minute, Transport: login{account{name: "ann", password: sitePassword}.basic(), transport}}}
}

// dial makes its socket in the network of the front host. The thread comes back and lives on: processes that it started die with it.
func (s *site) dial(ctx context.Context, addr string) (net.Conn, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	here, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer here.Close()
	there, err := os.Open(filepath.Join("/run/netns", s.net.name+s.front.name))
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

// push puts an image of its own layers through the balancer, and returns its digest.
func (s *site) push(repo, tag string) (digest string) {
	s.t.Helper()
	s.await("a push through the balancer", func() (err error) {
		r := s.client(s.balancer)
		if err = pushSmall(s.t.Context(), r, repo, tag); err == nil {
			digest, err = r.resolve(s.t.Context(), repo, tag)
		}
		return err
	})
	return digest
}

func (h *siteHost) membership() (m membership, err error) {
	out, err := h.try("pontoon cluster members -o json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &m)
	}
	return m, err
}

// id is that of the host's node.
func (h *siteHost) id() string {
	h.t.Helper()
	var status struct{ Node struct{ ID string } }
	h.site.check(json.Unmarshal([]byte(h.must("pontoon status --wait 2m -o json")), &status))
	return status.Node.ID
}

// leader returns the host that leads, and the others.
func (s *site) leader() (*siteHost, []*siteHost) {
	s.t.Helper()
	var i int
	s.await("a leader", func() error {
		m, err := s.hosts[0].membership()
		if i = slices.IndexFunc(s.hosts, func(h *siteHost) bool { return h.id() == m.Cluster.Leader }); i < 0 {
			return errors.Join(errors.New("none leads"), err)
		}
		return nil
	})
	return s.hosts[i], slices.Delete(slices.Clone(s.hosts), i, i+1)
}

// serves demands that exactly these hosts are members, that so many vote, that a push succeeds, and that each gives every image so far.
func (s *site) serves(voters int, hosts ...*siteHost) {
	s.t.Helper()
	s.await(fmt.Sprintf("%d members, of which %d vote", len(hosts), voters), func() error {
		m, err := hosts[0].membership()
		absent := slices.ContainsFunc(hosts, func(h *siteHost) bool {
			return !slices.ContainsFunc(m.Members, func(m member) bool { return m.Name == h.name && m.Reachable })
		})
		if err == nil && (absent || len(m.Members) != len(hosts) || m.Cluster.Voters != voters || m.Cluster.FailureTolerance != voters/2) {
			return fmt.Errorf("they are %+v", m)
		}
		return err
	})
	tag := "v" + strconv.Itoa(len(s.images))
	s.images[tag] = s.push(siteRepo, tag)
	for _, h := range hosts {
		for tag, digest := range s.images {
			s.pulls(h.addr+":5000", siteRepo, tag, digest)
		}
	}
}

// pulls demands every byte of an image from an address.
func (s *site) pulls(addr, repo, reference, digest string) {
	s.t.Helper()
	s.await(fmt.Sprintf("%s:%s from %s", repo, reference, addr), func() error {
		got, err := s.client(addr).image(s.t.Context(), repo, reference)
		if no := (*refused)(nil); err == nil && got != digest || errors.As(err, &no) && no.status == http.StatusNotFound {
			s.t.Fatalf("%s has %s:%s as %q, %v; pushed was %s", addr, repo, reference, got, err, digest)
		}
		return err
	})
}
