package chaos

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
)

// siteWait bounds a command and a wait at a site. It is many times what a busy machine takes.
const siteWait = 3 * time.Minute

// siteHost is a computer that stays on between commands: what one mounts or starts is there for the next. Its processes end with it.
// systemctl, journalctl and ssh are the stand-ins of testdata/site.
type siteHost struct {
	*computer
	site *site
	addr string
	init *process
}

// siteInit is the first process of a host, and lives until the pipe power is closed. It lets go of the volumes of other tests,
// which its copy of the mounts would keep alive.
const siteInit = `set -e
echo "$1" > /proc/sys/kernel/hostname
findmnt -rno TARGET | grep "^$2/Test" | xargs -r umount -l || true
mount -t tmpfs tmpfs /run
mkfifo "$3/power"
cat "$3/power" & wait`

// host switches one on, with Pontoon installed and not configured. It is host1 if its address ends with 11.
func (s *site) host(last int) *siteHost {
	s.t.Helper()
	h := &siteHost{computer: newComputer(s.t, s.net, s.logs, fmt.Sprint("host", last-10)), site: s, addr: fmt.Sprint(shippedNet, ".", last)}
	s.net.readdress(h.name, last)
	s.check(os.CopyFS(filepath.Join(h.folder, "local/sbin"), os.DirFS("testdata/site")))
	s.check(os.Symlink(filepath.Join(h.folder, "enter"), filepath.Join(s.doors, h.addr)))
	h.write("home/password.txt", sitePassword, 0o600)
	h.unit("pontoon", serviceOf(s.unit, s.variables))
	args := h.inside("unshare", "--pid", "--uts", "--mount-proc", "--kill-child", "sh", "-c", siteInit, "init", h.name, os.TempDir(), h.folder)
	h.init = start(s.t, s.logs, h.name, nil, args[0], args[1:]...)
	var power *os.File
	s.await(h.name+" to be on", func() (err error) {
		power, err = os.OpenFile(filepath.Join(h.folder, "power"), os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	s.t.Cleanup(func() { // unlike a kill, this returns when no process of the host writes any more
		h.init.mayEnd()
		s.check(errors.Join(power.Close(), h.init.ended(siteWait)))
	})
	h.must(`getent passwd pontoon || useradd --system --user-group --no-log-init pontoon
		rm -rf /etc/pontoon
		install -d -g pontoon -m 2750 /etc/pontoon
		install -d -o pontoon -g pontoon -m 0700 /var/lib/pontoon`)
	return h
}

// unit gives systemctl a service, as a script that becomes its process.
func (h *siteHost) unit(name, script string) {
	h.write("local/units/"+name, "#!/bin/sh\n"+script+"\n", 0o755)
}

// try types lines as root, in the folder home/ of the computer, and returns all that they print.
func (h *siteHost) try(lines string) (string, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), siteWait)
	defer cancel()
	pid := strconv.Itoa(h.init.cmd.Process.Pid)
	cmd := exec.CommandContext(ctx, need(h.t, "nsenter"), "--target", pid, "--mount", "--net", "--uts", "--pid=/proc/"+pid+"/ns/pid_for_children",
		"bash", "-eo", "pipefail", "-c", "cd\n"+lines)
	cmd.Env = []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:" + filepath.Dir(need(h.t, "crane")),
		"HOME=" + filepath.Join(h.folder, "home"), "JOURNAL=" + filepath.Join(h.logs, h.name), "HOSTS=" + h.site.doors,
	}
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w: %s", h.name, lines, err, out)
	}
	return string(out), err
}

// must is try of lines that succeed.
func (h *siteHost) must(lines string) string {
	h.t.Helper()
	out, err := h.try(lines)
	h.site.check(err)
	return out
}

// says repeats a command until it prints the text, however it ends and however it pads its columns.
func (h *siteHost) says(command, text string) {
	h.t.Helper()
	h.site.await(fmt.Sprintf("`%s` on %s to say %q", command, h.name, text), func() error {
		if out, ok := h.prints(command, text); !ok {
			return fmt.Errorf("it says:\n%s", out)
		}
		return nil
	})
}

func (h *siteHost) prints(command, text string) (string, bool) {
	out, _ := h.try(command) // a command that finds a problem fails
	return out, strings.Contains(strings.Join(strings.Fields(out), " "), text)
}

// crash kills the node, and leaves its files.
func (h *siteHost) crash() {
	h.t.Helper()
	h.must("systemctl kill --signal=KILL pontoon && systemctl stop pontoon")
}

// edit replaces a text that a file must have.
func (h *siteHost) edit(file, old, fresh string) {
	h.t.Helper()
	text := h.must("cat " + file)
	if !strings.Contains(text, old) {
		h.t.Fatalf("%s has no %q:\n%s", file, old, text)
	}
	h.write(file, strings.ReplaceAll(text, old, fresh), 0o640)
}
