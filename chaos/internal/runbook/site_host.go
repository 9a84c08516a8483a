package runbook

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

// timeout limits each command and each wait at a site. It is many times what a busy machine needs.
const timeout = 3 * time.Minute

// Host is a testnet.Host that keeps running between commands, so mounts and background processes persist until the test
// ends. Its systemctl, journalctl and ssh are the stand-ins in chaos/testdata/site.
type Host struct {
	*testnet.Host
	Site *Site
	Addr string
	init *harness.Process
}

// initScript is process 1 of a host. It runs until the pipe "power" is closed. It unmounts the volumes of other tests,
// which its copy of the mount table would keep busy.
const initScript = `set -e
echo "$1" > /proc/sys/kernel/hostname
findmnt -rno TARGET | grep "^$2/Test" | xargs -r umount -l || true
mount -t tmpfs tmpfs /run
mkfifo "$3/power"
cat "$3/power" & wait`

// addHost boots a host on which Pontoon is installed but not configured. The host whose address ends in 11 is named host1.
func (s *Site) addHost(last int) *Host {
	s.T.Helper()
	h := &Host{Host: testnet.NewHost(s.T, s.net, s.LogDir, fmt.Sprint("host", last-10)), Site: s, Addr: fmt.Sprint(testnet.Subnet, ".", last)}
	s.net.SetAddr(h.Name, last)
	s.Must(os.CopyFS(filepath.Join(h.Dir, "local/sbin"), os.DirFS(harness.RepoPath("chaos/testdata/site"))))
	s.Must(os.Symlink(filepath.Join(h.Dir, "enter"), filepath.Join(s.sshDir, h.Addr)))
	h.WriteFile("home/password.txt", Password, 0o600)
	h.AddUnit("pontoon", testnet.ServiceScript(s.Unit, s.Env))
	args := h.Command("unshare", "--pid", "--uts", "--mount-proc", "--kill-child", "sh", "-c", initScript, "init", h.Name, os.TempDir(), h.Dir)
	h.init = harness.StartProcess(s.T, s.LogDir, h.Name, nil, args[0], args[1:]...)
	var power *os.File
	s.Eventually(h.Name+" to be on", func() (err error) {
		power, err = os.OpenFile(filepath.Join(h.Dir, "power"), os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	s.T.Cleanup(func() { // unlike a kill, this returns only when no process of the host can write any more
		h.init.AllowExit()
		s.Must(errors.Join(power.Close(), h.init.WaitExit(timeout)))
	})
	h.MustRun(`getent passwd pontoon || useradd --system --user-group --no-log-init pontoon
		rm -rf /etc/pontoon
		install -d -g pontoon -m 2750 /etc/pontoon
		install -d -o pontoon -g pontoon -m 0700 /var/lib/pontoon`)
	return h
}

// AddUnit defines a service for systemctl, as a shell script that executes the service's process.
func (h *Host) AddUnit(name, script string) {
	h.WriteFile("local/units/"+name, "#!/bin/sh\n"+script+"\n", 0o755)
}

// run runs shell lines as root in the host's home directory and returns their combined output.
func (h *Host) run(lines string) (string, error) {
	ctx, cancel := context.WithTimeout(h.T.Context(), timeout)
	defer cancel()
	pid := strconv.Itoa(h.init.Cmd.Process.Pid)
	cmd := exec.CommandContext(ctx, harness.RequireProgram(h.T, "nsenter"), "--target", pid, "--mount", "--net", "--uts", "--pid=/proc/"+pid+"/ns/pid_for_children",
		"bash", "-eo", "pipefail", "-c", "cd\n"+lines)
	cmd.Env = []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:" + filepath.Dir(harness.RequireProgram(h.T, "crane")),
		"HOME=" + filepath.Join(h.Dir, "home"), "JOURNAL=" + filepath.Join(h.LogDir, h.Name), "HOSTS=" + h.Site.sshDir,
	}
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w: %s", h.Name, lines, err, out)
	}
	return string(out), err
}

// MustRun is Run for lines that must succeed.
func (h *Host) MustRun(lines string) string {
	h.T.Helper()
	out, err := h.run(lines)
	h.Site.Must(err)
	return out
}

// WaitForOutput repeats a command until it prints the text. It ignores the exit code and the padding of columns.
func (h *Host) WaitForOutput(command, text string) {
	h.T.Helper()
	h.Site.Eventually(fmt.Sprintf("`%s` on %s to say %q", command, h.Name, text), func() error {
		if out, ok := h.Prints(command, text); !ok {
			return fmt.Errorf("it says:\n%s", out)
		}
		return nil
	})
}

// Prints runs a command once, and returns its output and whether that contains the text.
func (h *Host) Prints(command, text string) (string, bool) {
	out, _ := h.run(command) // a diagnostic command fails when it finds a problem
	return out, strings.Contains(strings.Join(strings.Fields(out), " "), text)
}

// Crash kills the node and keeps its files.
func (h *Host) Crash() {
	h.T.Helper()
	h.MustRun("systemctl kill --signal=KILL pontoon && systemctl stop pontoon")
}

// EditFile replaces a text that the file must contain.
func (h *Host) EditFile(file, old, replacement string) {
	h.T.Helper()
	text := h.MustRun("cat " + file)
	if !strings.Contains(text, old) {
		h.T.Fatalf("%s has no %q:\n%s", file, old, text)
	}
	h.WriteFile(file, strings.ReplaceAll(text, old, replacement), 0o640)
}
