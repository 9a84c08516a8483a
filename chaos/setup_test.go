package chaos

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	frontName = outsideAddr + ":8443"
	// The client has two addresses. Lists name the first one, and the balancer's.
	listedAddr   = shippedNet + ".20"
	unlistedAddr = shippedNet + ".21"
)

// fronted is three hosts with a shared /mnt, a balancer and a client, started by the steps that pontoon setup prints.
type fronted struct {
	t             *testing.T
	hosts         []*computer
	front, client *computer
	password      string
}

func newFronted(t *testing.T, kind string) *fronted {
	logs, s, layers, u := scratch(t), newBridge(t, shippedNet), t.TempDir(), readUnit(t)
	plug := func(name string, last int) *computer {
		m := newComputer(t, s, logs, name)
		s.readdress(name, last)
		s.run("sed", "-i", "$i mount --bind "+layers+" /mnt", filepath.Join(m.folder, "enter"))
		m.typed(addNodeUser)
		return m
	}
	f := &fronted{t: t, hosts: []*computer{plug("host1", 11), plug("host2", 12), plug("host3", 13)}, front: plug("front", 10), client: plug("client", 20)}
	s.in("client", "ip", "addr", "add", unlistedAddr+"/24", "dev", "eth0")

	command := pontoon(t) + " setup -o json --hosts 192.0.2.11,192.0.2.12,192.0.2.13 --mount /mnt --user ann --name " + frontName + " --balancer " + kind
	if kind == "nginx-http" {
		own := certify(t)
		f.hosts[0].write("lib/own.pem", own["tls.crt"]+own["tls.key"], 0o600)
		f.client.write("etc/docker/certs.d/"+frontName+"/ca.crt", own["tls.crt"], 0o644)
		command += " --certificate /var/lib/own.pem --key /var/lib/own.pem"
	}
	var told struct {
		Password string
		Steps    [6]struct{ Commands []string }
	}
	if err := json.Unmarshal([]byte(f.hosts[0].typed(command)), &told); err != nil {
		t.Fatal(err)
	}
	f.password = told.Password
	step := func(n int) string {
		return "set -e; systemctl() { :; }\n" + strings.Join(told.Steps[n-1].Commands, "\n")
	}
	f.overSSH(step(1), f.hosts[1:]...)
	for _, m := range f.hosts {
		m.typed(step(2))
		m.boot(u, []string{"REGISTRY_ADMIN_ALLOW=" + listedAddr + "," + outsideAddr})
	}
	for _, m := range f.hosts {
		m.typed(step(3))
	}
	f.overSSH(step(4), f.front)
	f.front.typed(step(5))
	f.startBalancer(kind)
	f.client.typed(fmt.Sprintf(`cd %s/etc/pontoon; docker() { skopeo "$@" --authfile /var/lib/config.json -p %s; }; %s`, f.hosts[0].folder, f.password, step(6)))
	return f
}

// overSSH runs a pipe whose first half is on the first host, and whose second is on others.
func (f *fronted) overSSH(command string, to ...*computer) {
	here, there, _ := strings.Cut(command, " | ssh root@HOST ")
	pipe := filepath.Join(f.t.TempDir(), "pipe")
	f.hosts[0].typed(here + " > " + pipe)
	for _, m := range to {
		m.typed("sh -c " + there + " < " + pipe)
	}
}

// startBalancer leaves nginx no room for a copy of a layer. Its workers end with their namespace.
func (f *fronted) startBalancer(kind string) {
	script := "exec " + need(f.t, "haproxy") + " -db -f /etc/haproxy/haproxy.cfg"
	if kind != "haproxy" {
		script = `for d in /run /var/log/nginx /var/lib/nginx; do mkdir -p $d; mount -t tmpfs -o size=1m tmpfs $d; done
			exec unshare --pid --kill-child ` + need(f.t, "nginx") + " -g 'daemon off; error_log stderr;'"
	}
	args := f.front.inside("sh", "-ec", script)
	p := start(f.t, f.front.logs, kind, nil, args[0], args[1:]...)
	eventually(f.t, time.Minute, kind+" to answer", func() error {
		if _, err := f.client.shell("curl -fsSk https://" + frontName + "/readyz"); err != nil {
			return fmt.Errorf("%w\n%s", err, tail(p.log.Name(), 10))
		}
		return nil
	})
}

// logOf is all that a host's node has logged.
func (f *fronted) logOf(m *computer) string {
	log, err := os.ReadFile(m.proc.log.Name())
	if err != nil {
		f.t.Fatal(err)
	}
	return string(log)
}
