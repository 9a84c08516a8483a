package install

import (
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/releasecheck"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

const (
	nodeIsBack = "pontoon status --wait 5m --tolerance 1"
	// nodeState prints whether the unit starts at boot and whether it runs.
	nodeState = "echo $(systemctl is-enabled pontoon) $(systemctl is-active pontoon)"
	nodePID   = "systemctl show --property MainPID --value pontoon"
)

// TestInstallsOnThreeBareHosts follows the installation documentation with real apt, ssh, systemd and HAProxy. It covers
// installing the package, a first push, an upgrade, systemd credentials, a purge, and installing from the archive
// instead.
func TestInstallsOnThreeBareHosts(t *testing.T) {
	first, next := t.TempDir(), t.TempDir()
	for dist, version := range map[string]string{first: "v1.0.0", next: "v1.1.0"} {
		releasecheck.Bash(t, harness.RepoPath("."), nil, `go run ./deploy/release -systems "linux/$1" -version "$2" -out "$3"`, runtime.GOARCH, version, dist)
	}
	hosts := bareHosts(t)
	hosts[0].receive(first, "*.deb")
	hosts[0].run("mv *.deb pontoon.deb")
	pushed := runTutorial(t, hosts[0])
	pull := func() {
		t.Helper()
		hosts[0].prints("rm -rf back; skopeo copy -q "+pushed+" dir:back; tar -xzOf back/$(ls -S back | sed -n 1p) hello | cmp - hello", "")
	}
	pull()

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

// bareHosts starts three hosts with the documented addresses, and an S3 server. The first host has SSH access to the
// others and an image to push.
func bareHosts(t *testing.T) (hosts []*debianHost) {
	logs, s := harness.LogDir(t), testnet.NewIsolated(t, "192.0.2")
	s.Plug("store")
	s.SetAddr("store", 10)
	releasecheck.Bash(t, logs, nil, `mkdir -p s3/my-layers; echo "$1" > key
		head -c 1000000 /dev/urandom > hello; tar -cf hello.tar hello; "$2" append -f hello.tar -t hello -o image.tar`, harness.SecretKey, harness.RequireProgram(t, "crane"))
	harness.StartProcess(t, logs, "versitygw", nil, harness.RequireProgram(t, "ip"), "netns", "exec", s.Prefix+"store", harness.RequireProgram(t, "versitygw"),
		"--port", "192.0.2.10:9000", "--access", harness.AccessKey, "--secret", harness.SecretKey, "--quiet", "posix", logs+"/s3")
	for i, name := range []string{"host1", "host2", "host3"} {
		h := bootDebian(t, s, logs, name, 11+i)
		h.prints("command -v go pontoon haproxy || getent passwd pontoon || echo bare", "bare")
		hosts = append(hosts, h)
	}
	hosts[0].receive(logs, "key hello image.tar")
	key := hosts[0].run("mkdir -p .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; echo StrictHostKeyChecking accept-new > .ssh/config; cat .ssh/*.pub")
	for _, h := range hosts[1:] {
		h.run("mkdir -p .ssh; echo '" + key + "' > .ssh/authorized_keys")
	}
	return hosts
}

// runTutorial runs the tutorial's commands and returns the destination of the final push. It adds the store's address
// and keys, and supplies the password.
func runTutorial(t *testing.T, h *debianHost) string {
	commands := docpage.Read(t, harness.RepoPath("deploy/docs/tutorials/production-cluster.md")).Commands
	if len(commands) > 10 {
		t.Errorf("the page has %d commands, want ten at most", len(commands))
	}
	began, password := time.Now(), ""
	for _, command := range commands {
		out := h.run(strings.NewReplacer(
			"pontoon setup", "pontoon setup --endpoint http://192.0.2.10:9000 --access-key "+harness.AccessKey+" --secret-key-file key",
			"skopeo login", "echo '"+password+"' | skopeo login --password-stdin",
		).Replace(command))
		if told := regexp.MustCompile(`password: +(\S+)`).FindStringSubmatch(out); told != nil {
			password = told[1]
		}
		t.Logf("%4.0f s  %s", time.Since(began).Seconds(), command)
	}
	t.Logf("from three bare hosts to a push through HAProxy: %d commands, %.1f minutes", len(commands), time.Since(began).Minutes())
	return regexp.MustCompile(`docker://\S+`).FindString(commands[len(commands)-1])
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
