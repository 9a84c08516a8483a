package chaos

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	shippedConfig = "../deploy/config.yml"
	// The addresses that the shipped files name.
	shippedNet  = "192.0.2"
	outsideAddr = shippedNet + ".10"
)

// TestThreeHostsStartWithTheShippedFiles starts configuration, unit and balancer of deploy/ on three hosts with the addresses that
// they name: no key is changed, and a store that is not Amazon's is said by variables alone.
func TestThreeHostsStartWithTheShippedFiles(t *testing.T) {
	t.Parallel()
	if !mayIsolate(t) {
		t.Log("NOT RUN: no network namespaces here, or no iptables in them (root and CAP_NET_ADMIN): the shipped files are only checked")
		return
	}
	logs, s := scratch(t), newBridge(t, shippedNet)
	// Beside each is a container bridge, with a network that is larger and the same everywhere.
	hosts := []*computer{newComputer(t, s, logs, "host1"), newComputer(t, s, logs, "host2"), newComputer(t, s, logs, "host3", "ip")}
	var metadata []func() int
	for i, m := range hosts {
		s.in(m.name, "ip", "link", "add", "docker0", "type", "bridge")
		s.in(m.name, "ip", "addr", "add", "172.17.0.1/16", "dev", "docker0")
		s.in(m.name, "ip", "link", "set", "docker0", "up")
		s.readdress(m.name, 11+i)
		if m.name != "host2" { // which has no way out
			s.in(m.name, "ip", "route", "add", "default", "via", outsideAddr)
			metadata = append(metadata, s.stop("OUTPUT", m.name, "-d", "169.254.169.254"))
		}
	}
	client := newOutside(t, s, logs)
	variables := []string{
		"REGISTRY_STORAGE_S3_REGIONENDPOINT=http://" + outsideAddr + ":9000",
		"REGISTRY_STORAGE_S3_ACCESSKEY=" + accessKey, "REGISTRY_STORAGE_S3_SECRETKEY=" + secretKey, "AWS_EC2_METADATA_DISABLED=true",
	}
	u := readUnit(t)
	install(t, hosts, u, client.certificate, variables)
	s.in("host3", "ip", "addr", "flush", "dev", "eth0") // its interface is late at boot
	for _, m := range hosts {
		m.boot(u, variables)
	}
	eventually(t, 20*time.Second, "host3 to wait for its address", func() error {
		if log := tail(hosts[2].proc.log.Name(), 20); !strings.Contains(log, "waiting for an address") {
			return errors.New(log)
		}
		return nil
	})
	s.readdress("host3", 13)
	s.in("host3", "ip", "route", "add", "default", "via", outsideAddr)
	for _, m := range hosts {
		if _, err := m.shell("pontoon status --wait 1m"); err != nil {
			t.Fatalf("%v; the end of its log:\n%s", err, tail(m.proc.log.Name(), 20))
		}
	}
	for _, m := range hosts {
		eventually(t, 20*time.Second, m.name+" to know where all are", m.knowsAll)
	}

	_, digest, _ := strings.Cut(client.crane("append", "-f", client.layer, "-t", shippedNet+".11:5000/hello/world:v1"), "@")
	for _, place := range []string{".12", ".13", ".10"} { // the last is the balancer's, as shipped
		image := filepath.Join(client.home, "image"+place)
		client.crane("pull", "--format=oci", shippedNet+place+":5000/hello/world:v1", image)
		if index, err := os.ReadFile(filepath.Join(image, "index.json")); err != nil || digest == "" || !strings.Contains(string(index), strings.TrimSpace(digest)) {
			t.Errorf("%s%s:5000 gave %s, %v; pushed was %s", shippedNet, place, index, err, digest)
		}
	}
	for _, count := range metadata {
		if n := count(); n > 0 {
			t.Errorf("%d packets were for the metadata service of a cloud", n)
		}
	}
}

// install gives each host the shipped configuration, and beside it the files that pontoon setup writes on the first.
func install(t *testing.T, hosts []*computer, u unit, certificate map[string]string, variables []string) {
	t.Helper()
	config, err := os.ReadFile(shippedConfig)
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range certificate {
		hosts[0].write("lib/"+name, content, 0o600)
	}
	hosts[0].typed("echo secret | pontoon setup --hosts 192.0.2.11,192.0.2.12,192.0.2.13 --name 192.0.2.10:5000 --user ann " +
		"--password-file /dev/stdin --bucket my-layers --region us-east-1 --certificate /var/lib/tls.crt --key /var/lib/tls.key")
	hosts[0].write("etc/pontoon/config.yml", string(config), 0o644)
	hosts[0].typed("chmod 0644 /etc/pontoon/config.yml")
	for _, m := range hosts[1:] {
		m.typed("cp -a " + hosts[0].folder + "/etc/pontoon /etc/")
	}
	for _, m := range hosts {
		m.typed(addNodeUser) // after setup, which so has left the files to root
		if out, err := m.shell(serviceOf(u, variables)); err == nil || !strings.Contains(out, "/etc/pontoon/secret") || !strings.Contains(out, "is not readable by") {
			t.Errorf("%s, with a secret that %s may not read, ended with %v and said %s", m.name, u.user, err, out)
		}
		m.typed(regexp.MustCompile(`chgrp .*`).FindString(string(config)))
		m.typed(strings.Join(variables, " ") + " runuser -u pontoon -- pontoon config check")
	}
}

// addNodeUser does what the package does.
const addNodeUser = "useradd --system --user-group --home-dir /var/lib/pontoon pontoon"

// typed runs a line that must succeed.
func (m *computer) typed(line string) string {
	m.t.Helper()
	out, err := m.shell(line)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// knowsAll is nil once the host has all three where the join list names them.
func (m *computer) knowsAll() error {
	content, err := os.ReadFile(filepath.Join(m.folder, "lib/pontoon/peers.json"))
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
		want = append(want, shippedNet+last+":7946", shippedNet+last+":7947")
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		return fmt.Errorf("it has %v", got)
	}
	return nil
}

// outside is the host before the three: the shipped balancer, a store, and a client.
type outside struct {
	t           *testing.T
	s           *namespaces
	home, layer string
	certificate map[string]string // tls.crt and tls.key, of an authority that the client trusts
}

func newOutside(t *testing.T, s *namespaces, logs string) *outside {
	t.Helper()
	o := &outside{t: t, s: s, home: t.TempDir()}
	s.plug("out")
	s.readdress("out", 10)
	run := func(name string, args ...string) {
		start(t, logs, name, nil, need(t, "ip"), append([]string{"netns", "exec", s.name + "out"}, args...)...)
	}
	if err := os.MkdirAll(filepath.Join(o.home, "s3", "my-layers"), 0o755); err != nil {
		t.Fatal(err)
	}
	run("versitygw", need(t, "versitygw"), "--port", outsideAddr+":9000", "--access", accessKey, "--secret", secretKey, "--quiet",
		"posix", filepath.Join(o.home, "s3"))
	balancer, err := filepath.Abs("../deploy/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	run("haproxy", need(t, "haproxy"), "-db", "-f", balancer)

	o.certificate = certify(t)
	o.layer = filepath.Join(o.home, "hello.tar")
	login := base64.StdEncoding.EncodeToString([]byte("ann:secret"))
	var auths []string
	for _, last := range []string{".10", ".11", ".12", ".13"} {
		auths = append(auths, fmt.Sprintf("%q: {\"auth\": %q}", shippedNet+last+":5000", login))
	}
	for name, content := range map[string]string{
		"hello.tar": string(tarOf(t, "hello", noise("hosts", 10_000))), "ca.crt": o.certificate["tls.crt"],
		"config.json": `{"auths": {` + strings.Join(auths, ", ") + `}}`,
	} {
		if err := os.WriteFile(filepath.Join(o.home, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return o
}

func (o *outside) crane(args ...string) string {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, need(o.t, "ip"), append([]string{"netns", "exec", o.s.name + "out", need(o.t, "crane")}, args...)...)
	cmd.Env = append(os.Environ(), "DOCKER_CONFIG="+o.home, "SSL_CERT_FILE="+filepath.Join(o.home, "ca.crt"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		o.t.Errorf("crane %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// certify makes a certificate for the hosts' addresses.
func certify(t *testing.T) map[string]string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "registry.example.com"}, DNSNames: []string{"registry.example.com"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	for _, last := range []byte{10, 11, 12, 13} {
		leaf.IPAddresses = append(leaf.IPAddresses, net.IPv4(192, 0, 2, last))
	}
	der, err := x509.CreateCertificate(rand.Reader, leaf, leaf, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for name, block := range map[string]*pem.Block{"tls.crt": {Type: "CERTIFICATE", Bytes: der}, "tls.key": {Type: "PRIVATE KEY", Bytes: pkcs8}} {
		files[name] = string(pem.EncodeToMemory(block))
	}
	return files
}
