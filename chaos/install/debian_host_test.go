package install

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/releasecheck"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

// debianHost simulates a freshly provisioned server: a minimal Debian with sshd and with systemd as PID 1.
type debianHost struct {
	t          *testing.T
	name, root string
	pid        string // PID of its systemd
}

// bootSystemd is a script that executes systemd with the root directory $0 and the host name $1, following
// https://systemd.io/CONTAINER_INTERFACE/. It hides the machine's devices and other cgroups, and makes kernel settings
// read-only.
const bootSystemd = `mount --bind "$0" "$0"; cd "$0"; echo "$1" > etc/hostname
mount -t proc proc proc; mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys; mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev; cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/pts; mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts; ln -s pts/ptmx dev/ptmx
PATH=/usr/sbin:/usr/bin:/sbin:/bin; pivot_root . mnt; umount -l /mnt; mount --make-rshared /
exec env -i container=test /usr/bin/setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-sys_boot,-syslog,-audit_control,-audit_read /sbin/init`

// bootDebian boots a host with the given address. It cannot reach a mirror, so the packages that the documentation
// installs are preloaded into apt's cache.
func bootDebian(t *testing.T, s *testnet.Network, logs, name string, last int) *debianHost {
	t.Helper()
	h := &debianHost{t: t, name: name, root: t.TempDir()}
	releasecheck.Bash(t, h.root, nil, `tar -xf "$1" --numeric-owner; : > etc/resolv.conf; echo "127.0.0.1 localhost $2" > etc/hosts
		ln -s /dev/null etc/systemd/system/timers.target`, clienttools.DebianRootFS(t, "server", "--include=systemd-sysv,dbus,openssh-server", "--skip=cleanup/apt",
		"--customize-hook=APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --download-only --install-recommends haproxy skopeo ca-certificates"), name)
	s.Plug(name)
	s.SetAddr(name, last)
	parent := harness.StartProcess(t, logs, name, nil, "sh", "-ec", `echo $$ > "$0/cgroup.procs"; exec "$@"`, controlGroup(t, s.Prefix+name),
		harness.RequireProgram(t, "ip"), "netns", "exec", s.Prefix+name, "unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--kill-child",
		"sh", "-ec", bootSystemd, h.root, name).Cmd.Process.Pid
	harness.Eventually(t, 3*time.Minute, name+" to boot", func() error {
		child, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", parent))
		if err != nil {
			t.Fatalf("%s: %v: %s", name, err, harness.Tail(filepath.Join(logs, name+".log"), 20))
		}
		h.pid = strings.TrimSpace(string(child))
		if is := harness.Tail("/proc/"+h.pid+"/comm", 1); is != "systemd" { // until then, its root is the real machine's
			return fmt.Errorf("PID 1 is %s", is)
		}
		_, err = h.try("systemctl is-system-running --wait || systemctl is-active multi-user.target")
		return err
	})
	t.Cleanup(func() {
		if t.Failed() {
			args := h.command("journalctl --no-pager -n 25 -u pontoon -u haproxy")
			out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
			t.Logf("%s: %v\n%s", name, err, out)
		}
	})
	return h
}

// controlGroup creates a cgroup below the test's own, and removes it after its processes have exited.
func controlGroup(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(releasecheck.Bash(t, ".", nil, `top=$(findmnt -fn -t cgroup2 -o TARGET); echo "$top$(sed -n 's/^0:://p' /proc/self/cgroup)"`), name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatalf("systemd needs a control group of version 2: %v", err)
	}
	t.Cleanup(func() {
		harness.Eventually(t, time.Minute, "the processes of "+name+" to end", func() error { return exec.Command("find", dir, "-type", "d", "-delete").Run() })
	})
	return dir
}

func (h *debianHost) command(script string) []string {
	return []string{
		"nsenter", "--all", "--root", "--target", h.pid, "/usr/bin/env", "-i", "-C", "/root", "HOME=/root", "DEBIAN_FRONTEND=noninteractive",
		"PATH=/usr/local/bin:/usr/sbin:/usr/bin", "timeout", "10m", "bash", "-eo", "pipefail", "-c", script,
	}
}

// try runs a script as root in root's home directory.
func (h *debianHost) try(script string) (string, error) {
	return releasecheck.Output(h.t, "/", nil, h.command(script)...)
}

func (h *debianHost) run(script string) string {
	h.t.Helper()
	out, err := h.try(script)
	if err != nil {
		h.t.Fatalf("%s: %s: %v", h.name, script, err)
	}
	return out
}

// prints runs a script and checks its output.
func (h *debianHost) prints(script, want string) {
	h.t.Helper()
	if got := h.run(script); got != want {
		h.t.Errorf("%s: %s: got %q, want %q", h.name, script, got, want)
	}
}

// receive copies the files in dir that match pattern into root's home directory.
func (h *debianHost) receive(dir, pattern string) {
	h.t.Helper()
	releasecheck.Bash(h.t, dir, nil, `cp -a $1 "$2/root/"`, pattern, h.root)
}
