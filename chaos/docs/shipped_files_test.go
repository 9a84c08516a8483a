package docs

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

func TestTheShippedBalancerConfigIsValid(t *testing.T) {
	shipped, err := os.ReadFile(harness.ShippedBalancerConfig)
	if err != nil {
		t.Fatal(err)
	}
	local, err := harness.BalancerConfig(string(shipped), "127.0.0.1:25000", []string{"127.0.0.1:25001", "127.0.0.1:25002"}, false)
	if err != nil {
		t.Fatal(err)
	}
	for name, config := range map[string]string{"shipped": string(shipped), "local": local} {
		file := filepath.Join(t.TempDir(), "haproxy.cfg")
		if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		if out, err := exec.CommandContext(ctx, harness.RequireProgram(t, "haproxy"), "-c", "-f", file).CombinedOutput(); err != nil {
			t.Errorf("%s config is rejected: %v\n%s\n%s", name, err, out, config)
		}
		if strings.Contains(config, "stick-table") || strings.Contains(config, "cookie") || !strings.Contains(config, "balance roundrobin") {
			t.Errorf("%s config is sticky or not round robin:\n%s", name, config)
		}
	}
}

// TestThreeHostsStartWithTheShippedFiles verifies that the configuration, systemd unit and balancer file in deploy/ work
// unchanged on three hosts with the addresses that they name. Only environment variables select the non-AWS store.
func TestThreeHostsStartWithTheShippedFiles(t *testing.T) {
	t.Parallel()
	if !testnet.Supported(t) {
		t.Log("NOT RUN: no network namespaces here, or no iptables in them (root and CAP_NET_ADMIN): the shipped files are only checked")
		return
	}
	logs, s := harness.LogDir(t), testnet.NewIsolated(t, testnet.Subnet)
	// Each host also has a container bridge, whose network is larger and the same on all hosts.
	hosts := []*testnet.Host{testnet.NewHost(t, s, logs, "host1"), testnet.NewHost(t, s, logs, "host2"), testnet.NewHost(t, s, logs, "host3", "ip")}
	var metadata []func() int
	for i, m := range hosts {
		s.RunIn(m.Name, "ip", "link", "add", "docker0", "type", "bridge")
		s.RunIn(m.Name, "ip", "addr", "add", "172.17.0.1/16", "dev", "docker0")
		s.RunIn(m.Name, "ip", "link", "set", "docker0", "up")
		s.SetAddr(m.Name, 11+i)
		if m.Name != "host2" { // host2 has no default route
			s.RunIn(m.Name, "ip", "route", "add", "default", "via", testnet.FrontAddr)
			metadata = append(metadata, s.DropInChain("OUTPUT", m.Name, "-d", "169.254.169.254"))
		}
	}
	client := newFrontHost(t, s, logs)
	variables := []string{
		"REGISTRY_STORAGE_S3_REGIONENDPOINT=http://" + testnet.FrontAddr + ":9000",
		"REGISTRY_STORAGE_S3_ACCESSKEY=" + harness.AccessKey, "REGISTRY_STORAGE_S3_SECRETKEY=" + harness.SecretKey, "AWS_EC2_METADATA_DISABLED=true",
	}
	u := testnet.ReadUnit(t)
	install(t, hosts, u, client.certificate, variables)
	s.RunIn("host3", "ip", "addr", "flush", "dev", "eth0") // simulate an interface that comes up late at boot
	for _, m := range hosts {
		m.StartUnit(u, variables)
	}
	harness.Eventually(t, 20*time.Second, "host3 to wait for its address", func() error {
		if log := harness.Tail(hosts[2].Proc.Log.Name(), 20); !strings.Contains(log, "waiting for an address") {
			return errors.New(log)
		}
		return nil
	})
	s.SetAddr("host3", 13)
	s.RunIn("host3", "ip", "route", "add", "default", "via", testnet.FrontAddr)
	for _, m := range hosts {
		if _, err := m.Shell("pontoon status --wait 1m"); err != nil {
			t.Fatalf("%v; the end of its log:\n%s", err, harness.Tail(m.Proc.Log.Name(), 20))
		}
	}
	for _, m := range hosts {
		harness.Eventually(t, 20*time.Second, m.Name+" to discover all peers", func() error { return checkPeersKnown(m) })
	}

	_, digest, _ := strings.Cut(client.crane("append", "-f", client.layer, "-t", testnet.Subnet+".11:5000/hello/world:v1"), "@")
	for _, place := range []string{".12", ".13", ".10"} { // .10 is the balancer's shipped address
		image := filepath.Join(client.home, "image"+place)
		client.crane("pull", "--format=oci", testnet.Subnet+place+":5000/hello/world:v1", image)
		if index, err := os.ReadFile(filepath.Join(image, "index.json")); err != nil || digest == "" || !strings.Contains(string(index), strings.TrimSpace(digest)) {
			t.Errorf("%s%s:5000 returned %s, %v; want %s", testnet.Subnet, place, index, err, digest)
		}
	}
	for _, count := range metadata {
		if n := count(); n > 0 {
			t.Errorf("%d packets were for the metadata service of a cloud", n)
		}
	}
}

// install copies the shipped configuration to each host, along with the files that pontoon setup generates on the first
// host.
func install(t *testing.T, hosts []*testnet.Host, u testnet.Unit, certificate map[string]string, variables []string) {
	t.Helper()
	config, err := os.ReadFile(harness.RepoPath("deploy/config.yml"))
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range certificate {
		hosts[0].WriteFile("lib/"+name, content, 0o600)
	}
	hosts[0].MustShell("echo secret | pontoon setup --hosts 192.0.2.11,192.0.2.12,192.0.2.13 --name 192.0.2.10:5000 --user ann " +
		"--password-file /dev/stdin --bucket my-layers --region us-east-1 --certificate /var/lib/tls.crt --key /var/lib/tls.key")
	hosts[0].WriteFile("etc/pontoon/config.yml", string(config), 0o644)
	hosts[0].MustShell("chmod 0644 /etc/pontoon/config.yml")
	for _, m := range hosts[1:] {
		m.MustShell("cp -a " + hosts[0].Dir + "/etc/pontoon /etc/")
	}
	for _, m := range hosts {
		m.MustShell(testnet.AddUserCommand) // after setup, so the files still belong to root
		if out, err := m.Shell(testnet.ServiceScript(u, variables)); err == nil || !strings.Contains(out, "/etc/pontoon/secret") || !strings.Contains(out, "is not readable by") {
			t.Errorf("%s, with a secret that %s may not read, exited with %v and printed %s", m.Name, u.User, err, out)
		}
		m.MustShell(regexp.MustCompile(`chgrp .*`).FindString(string(config)))
		m.MustShell(strings.Join(variables, " ") + " runuser -u pontoon -- pontoon config check")
	}
}

// checkPeersKnown returns nil once the host knows all three nodes at the addresses in the join list.
func checkPeersKnown(m *testnet.Host) error {
	content, err := os.ReadFile(filepath.Join(m.Dir, "lib/pontoon/peers.json"))
	if err != nil {
		return err
	}
	var peers map[string]struct{ Node, Gossip string }
	if err := json.Unmarshal(content, &peers); err != nil {
		return err
	}
	var got, want []string
	for _, p := range peers {
		got = append(got, p.Node, p.Gossip)
	}
	for _, last := range []string{".11", ".12", ".13"} {
		want = append(want, testnet.Subnet+last+":7946", testnet.Subnet+last+":7947")
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		return fmt.Errorf("it has %v", got)
	}
	return nil
}

// frontHost is the host in front of the three nodes, with the shipped balancer, a store and a client.
type frontHost struct {
	t           *testing.T
	s           *testnet.Network
	home, layer string
	certificate map[string]string // tls.crt and tls.key, trusted by the client
}

func newFrontHost(t *testing.T, s *testnet.Network, logs string) *frontHost {
	t.Helper()
	o := &frontHost{t: t, s: s, home: t.TempDir()}
	s.Plug("out")
	s.SetAddr("out", 10)
	run := func(name string, args ...string) {
		harness.StartProcess(t, logs, name, nil, harness.RequireProgram(t, "ip"), append([]string{"netns", "exec", s.Prefix + "out"}, args...)...)
	}
	if err := os.MkdirAll(filepath.Join(o.home, "s3", "my-layers"), 0o755); err != nil {
		t.Fatal(err)
	}
	run("versitygw", harness.RequireProgram(t, "versitygw"), "--port", testnet.FrontAddr+":9000", "--access", harness.AccessKey, "--secret", harness.SecretKey, "--quiet",
		"posix", filepath.Join(o.home, "s3"))
	balancer, err := filepath.Abs(harness.RepoPath("deploy/haproxy.cfg"))
	if err != nil {
		t.Fatal(err)
	}
	run("haproxy", harness.RequireProgram(t, "haproxy"), "-db", "-f", balancer)

	o.certificate = testnet.SelfSignedCertificate(t)
	o.layer = filepath.Join(o.home, "hello.tar")
	login := base64.StdEncoding.EncodeToString([]byte("ann:secret"))
	var auths []string
	for _, last := range []string{".10", ".11", ".12", ".13"} {
		auths = append(auths, fmt.Sprintf("%q: {\"auth\": %q}", testnet.Subnet+last+":5000", login))
	}
	for name, content := range map[string]string{
		"hello.tar": string(harness.TarOf(t, "hello", harness.RandomBytes("hosts", 10_000))), "ca.crt": o.certificate["tls.crt"],
		"config.json": `{"auths": {` + strings.Join(auths, ", ") + `}}`,
	} {
		if err := os.WriteFile(filepath.Join(o.home, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return o
}

func (o *frontHost) crane(args ...string) string {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.RequireProgram(o.t, "ip"), append([]string{"netns", "exec", o.s.Prefix + "out", harness.RequireProgram(o.t, "crane")}, args...)...)
	cmd.Env = append(os.Environ(), "DOCKER_CONFIG="+o.home, "SSL_CERT_FILE="+filepath.Join(o.home, "ca.crt"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		o.t.Errorf("crane %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}
