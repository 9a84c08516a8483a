package install

import (
	"runtime"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/releasecheck"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

const (
	nodeIsBack = "pontoon status --wait 5m --tolerance 1"
	// demoOnce fails unless the demo can push before and after it kills the leader.
	demoOnce = "pontoon demo --sample --once --addr 127.0.0.1:0"
	// nodeState prints whether the unit starts at boot and whether it runs.
	nodeState = "echo $(systemctl is-enabled pontoon) $(systemctl is-active pontoon)"
	nodePID   = "systemctl show --property MainPID --value pontoon"
)

// TestInstallsOnThreeBareHosts follows the installation documentation with real apt, systemd and HAProxy. It covers
// installing the package, a first push, the demo, an upgrade, systemd credentials, a purge, and installing from the archive
// instead.
func TestInstallsOnThreeBareHosts(t *testing.T) {
	first, next := t.TempDir(), t.TempDir()
	for dist, version := range map[string]string{first: "v1.0.0", next: "v1.1.0"} {
		releasecheck.Bash(t, harness.RepoPath("."), nil, `go run ./deploy/release -systems "linux/$1" -version "$2" -out "$3"`, runtime.GOARCH, version, dist)
	}
	hosts, client := bareHosts(t)
	pushed := runTutorial(t, hosts, client, first)
	pull := func() {
		t.Helper()
		client.prints("rm -rf back; skopeo copy -q "+pushed+" dir:back; tar -xzOf back/$(ls -S back | sed -n 1p) hello | cmp - hello", "")
	}
	pull()
	t.Log(hosts[0].run(demoOnce))

	for _, h := range hosts {
		h.prints("stat -c '%U:%G %a' /etc/pontoon /var/lib/pontoon", "root:pontoon 2750\npontoon:pontoon 700")
		h.prints("stat -c %U /proc/$("+nodePID+")", "pontoon")
		h.prints("dpkg --verify pontoon; systemd-analyze verify pontoon.service 2>&1", "")
		h.prints("systemctl reload pontoon; "+nodePID, h.run(nodePID))
		h.receive(next, "*.deb")
		h.run(docpage.BlockUnder(t, releasecheck.InstallPage, "Debian package"))
		h.run(nodeIsBack)
		h.prints("/proc/$("+nodePID+")/exe version | cut -d' ' -f2; "+nodeState, "v1.1.0\nenabled active")
	}
	pull()

	hosts[1].run(docpage.BlockUnder(t, docpage.SecretsPage, "systemd credentials"))
	hosts[1].run(nodeIsBack + "; ! runuser -u pontoon -- test -r /etc/credstore/pontoon.secret")

	purgeAndReinstall(t, hosts[2], next)
	hosts[0].run("systemctl stop pontoon") // the two modified hosts now form the quorum
	hosts[2].run("pontoon status --wait 5m")
	pull()
}

// bareHosts starts three hosts with the documented addresses, an S3 server, and a client with an image to push.
func bareHosts(t *testing.T) (hosts []*debianHost, client *debianHost) {
	logs, s := harness.LogDir(t), testnet.NewIsolated(t, "192.0.2")
	s.Plug("store")
	s.SetAddr("store", 10)
	releasecheck.Bash(t, logs, nil, `mkdir -p s3/my-layers
		head -c 1000000 /dev/urandom > hello; tar -cf hello.tar hello; "$1" append -f hello.tar -t hello -o image.tar`, harness.RequireProgram(t, "crane"))
	harness.StartProcess(t, logs, "versitygw", nil, harness.RequireProgram(t, "ip"), "netns", "exec", s.Prefix+"store", harness.RequireProgram(t, "versitygw"),
		"--port", "192.0.2.10:9000", "--access", harness.AccessKey, "--secret", harness.SecretKey, "--quiet", "posix", logs+"/s3")
	for i, name := range []string{"host1", "host2", "host3"} {
		h := bootDebian(t, s, logs, name, 11+i)
		h.prints("command -v go pontoon haproxy || getent passwd pontoon || echo bare", "bare")
		hosts = append(hosts, h)
	}
	client = bootDebian(t, s, logs, "client", 20)
	client.receive(logs, "hello image.tar")
	return hosts, client
}

// purgeAndReinstall verifies that purging the package removes its own files and nothing else, and then reinstalls the node
// from the archive.
func purgeAndReinstall(t *testing.T, h *debianHost, dist string) {
	const kept = "find /etc/pontoon /var/lib/pontoon -type f -printf '%u:%g %m ' -exec cksum {} ';' | sort"
	purge := docpage.BlockUnder(t, releasecheck.InstallPage, "Remove the package")
	h.run(purge + "; test ! -e /proc/" + h.run(nodePID))
	h.prints("find /usr /etc/systemd -name 'pontoon*'", "")
	before := h.run("test -s /etc/pontoon/secret; test -s /var/lib/pontoon/peers.json; " + kept)
	h.run(docpage.BlockUnder(t, releasecheck.InstallPage, "Debian package"))
	h.prints(nodeState, "disabled inactive")
	h.run(purge)
	h.prints(kept, before)

	h.receive(dist, "*.tar.gz")
	h.run(docpage.BlockUnder(t, releasecheck.InstallPage, "Archive") + "\nsystemctl enable --now pontoon; " + nodeIsBack)
	h.prints("readlink /proc/$("+nodePID+")/exe", "/usr/local/bin/pontoon")
}
