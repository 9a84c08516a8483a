package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

const (
	frontName = testnet.FrontAddr + ":8443"
	// The client has two addresses. Allowlists contain the first one and the balancer's address.
	listedAddr   = testnet.Subnet + ".20"
	unlistedAddr = testnet.Subnet + ".21"
)

// balancedHosts is three hosts with a shared /mnt, a balancer and a client, started by the steps that pontoon setup prints.
type balancedHosts struct {
	t             *testing.T
	hosts         []*testnet.Host
	front, client *testnet.Host
	password      string
}

func newBalancedHosts(t *testing.T, kind string) *balancedHosts {
	logs, s, layers, u := harness.LogDir(t), testnet.NewIsolated(t, testnet.Subnet), t.TempDir(), testnet.ReadUnit(t)
	plug := func(name string, last int) *testnet.Host {
		m := testnet.NewHost(t, s, logs, name)
		s.SetAddr(name, last)
		s.Run("sed", "-i", "$i mount --bind "+layers+" /mnt", filepath.Join(m.Dir, "enter"))
		m.MustShell(testnet.AddUserCommand)
		return m
	}
	f := &balancedHosts{t: t, hosts: []*testnet.Host{plug("host1", 11), plug("host2", 12), plug("host3", 13)}, front: plug("front", 10), client: plug("client", 20)}
	s.RunIn("client", "ip", "addr", "add", unlistedAddr+"/24", "dev", "eth0")

	command := harness.Binary(t) + " setup -o json --hosts 192.0.2.11,192.0.2.12,192.0.2.13 --mount /mnt --user ann --name " + frontName + " --balancer " + kind
	if kind == "nginx-http" {
		own := testnet.SelfSignedCertificate(t)
		f.hosts[0].WriteFile("lib/own.pem", own["tls.crt"]+own["tls.key"], 0o600)
		f.client.WriteFile("etc/docker/certs.d/"+frontName+"/ca.crt", own["tls.crt"], 0o644)
		command += " --certificate /var/lib/own.pem --key /var/lib/own.pem"
	}
	var told struct {
		Password string
		Steps    [6]struct{ Commands []string }
	}
	if err := json.Unmarshal([]byte(f.hosts[0].MustShell(command)), &told); err != nil {
		t.Fatal(err)
	}
	f.password = told.Password
	step := func(n int) string {
		return "set -e; systemctl() { :; }\n" + strings.Join(told.Steps[n-1].Commands, "\n")
	}
	f.overSSH(step(1), f.hosts[1:]...)
	for _, m := range f.hosts {
		m.MustShell(step(2))
		m.StartUnit(u, []string{"REGISTRY_ADMIN_ALLOW=" + listedAddr + "," + testnet.FrontAddr})
	}
	for _, m := range f.hosts {
		m.MustShell(step(3))
	}
	f.overSSH(step(4), f.front)
	f.front.MustShell(step(5))
	f.startBalancer(kind)
	f.client.MustShell(fmt.Sprintf(`cd %s/etc/pontoon; docker() { skopeo "$@" --authfile /var/lib/config.json -p %s; }; %s`, f.hosts[0].Dir, f.password, step(6)))
	return f
}

// overSSH simulates a pipeline through ssh: its first half runs on the first host, and its second half on each target.
func (f *balancedHosts) overSSH(command string, to ...*testnet.Host) {
	here, there, _ := strings.Cut(command, " | ssh root@HOST ")
	pipe := filepath.Join(f.t.TempDir(), "pipe")
	f.hosts[0].MustShell(here + " > " + pipe)
	for _, m := range to {
		m.MustShell("sh -c " + there + " < " + pipe)
	}
}

// startBalancer starts HAProxy or nginx. nginx gets too little space to buffer a layer, and its workers end with their
// PID namespace.
func (f *balancedHosts) startBalancer(kind string) {
	script := "exec " + harness.RequireProgram(f.t, "haproxy") + " -db -f /etc/haproxy/haproxy.cfg"
	if kind != "haproxy" {
		script = `for d in /run /var/log/nginx /var/lib/nginx; do mkdir -p $d; mount -t tmpfs -o size=1m tmpfs $d; done
			exec unshare --pid --kill-child ` + harness.RequireProgram(f.t, "nginx") + " -g 'daemon off; error_log stderr;'"
	}
	args := f.front.Command("sh", "-ec", script)
	p := harness.StartProcess(f.t, f.front.LogDir, kind, nil, args[0], args[1:]...)
	harness.Eventually(f.t, time.Minute, kind+" to answer", func() error {
		if _, err := f.client.Shell("curl -fsSk https://" + frontName + "/readyz"); err != nil {
			return fmt.Errorf("%w\n%s", err, harness.Tail(p.Log.Name(), 10))
		}
		return nil
	})
}

// logOf returns the whole log of a host's node.
func (f *balancedHosts) logOf(m *testnet.Host) string {
	log, err := os.ReadFile(m.Proc.Log.Name())
	if err != nil {
		f.t.Fatal(err)
	}
	return string(log)
}
