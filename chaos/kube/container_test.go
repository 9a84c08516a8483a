package kube

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Properties of the Pontoon image.
const (
	imageName  = "ghcr.io/pontoon-registry/pontoon"
	entrypoint = "/usr/bin/pontoon"
	imageUser  = 65532
	imageData  = "/var/lib/pontoon"
)

// container is the root directory, network namespace, user and environment in which processes run.
type container struct {
	t                           *testing.T
	name, root, namespace, addr string
	env                         []string
	user                        syscall.Credential
}

// container creates a container with an empty root. The root is under /run, which disappears with the tests' mount
// namespace, so that no cleanup ever deletes a directory that contains mounts.
func (n *network) container(name string) *container {
	c := &container{t: n.t, name: name, env: []string{"PATH=/usr/bin:/usr/sbin:/bin:/opt"}}
	c.namespace, c.addr = n.plug()
	c.root = "/run/roots/" + c.namespace
	write(n.t, c.root+"/etc/resolv.conf", "nameserver "+n.machine()+"\n", 0o644)
	must(n.t, unix.Mount(c.root, c.root, "", unix.MS_BIND, ""))
	for _, path := range []string{"/proc", "/dev/null", "/dev/urandom"} {
		c.mount(path, path, true)
	}
	return c
}

// fromImage simulates the Pontoon image, which contains only the binary and no shell.
func (c *container) fromImage(image string) {
	if !strings.HasPrefix(image, imageName+":") {
		c.t.Fatalf("%s: there is no image %s", c.name, image)
	}
	c.mount(need(c.t, "pontoon"), entrypoint, true)
	c.user = syscall.Credential{Uid: imageUser, Gid: imageUser}
}

// fromMachine mounts the host's programs in place of an image.
func (c *container) fromMachine() {
	for _, path := range []string{"/usr", "/bin", "/lib", "/lib64"} {
		if _, err := os.Stat(path); err == nil {
			c.mount(path, path, true)
		}
	}
	c.mount(need(c.t, "versitygw"), "/opt/versitygw", true)
}

func (c *container) mount(from, at string, readOnly bool) {
	info, err := os.Stat(from)
	must(c.t, err)
	if info.IsDir() {
		must(c.t, os.MkdirAll(c.root+at, 0o755))
	} else {
		write(c.t, c.root+at, "", 0o644)
	}
	must(c.t, unix.Mount(from, c.root+at, "", unix.MS_BIND, ""))
	if readOnly {
		c.seal(at)
	}
}

// seal makes a mount read-only.
func (c *container) seal(at string) {
	must(c.t, unix.Mount("", c.root+at, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""))
}

// unplug disconnects the container from the network. Connections to its address then get no response.
func (c *container) unplug() { run(c.t, "ip link del %s", c.namespace) }

// folder creates the directory for a new volume.
func folder(t *testing.T, uid, gid int, mode os.FileMode) string {
	dir := t.TempDir()
	must(t, errors.Join(os.Chown(dir, uid, gid), os.Chmod(dir, mode)))
	return dir
}

type process struct {
	cmd  *exec.Cmd
	log  string
	done chan struct{}
}

// start starts a process. The end of its output is logged if the test fails.
func (c *container) start(args ...string) *process {
	p := c.spawn(args)
	c.t.Cleanup(func() {
		if p.kill(); c.t.Failed() {
			said := p.output()
			c.t.Logf("%s at %s: %v: %v\n%s", c.name, c.addr, args, p.cmd.ProcessState, said[max(0, len(said)-3000):])
		}
	})
	return p
}

// exec runs a process to completion and returns its output.
func (c *container) exec(args ...string) (string, error) {
	p := c.spawn(args)
	defer time.AfterFunc(patience, p.kill).Stop()
	<-p.done
	return p.output(), unless(p.succeeded(), "%s: %v: %v: %s", c.name, args, p.cmd.ProcessState, p.output())
}

func (c *container) spawn(args []string) *process {
	log, err := os.CreateTemp("/run", "log")
	must(c.t, err)
	defer log.Close()
	network, err := os.Open("/run/netns/" + c.namespace)
	must(c.t, err)
	defer network.Close()
	p := &process{log: log.Name(), done: make(chan struct{}), cmd: &exec.Cmd{
		Path: c.find(args[0]), Args: args, Env: c.env, Dir: "/", Stdout: log, Stderr: log,
		SysProcAttr: &syscall.SysProcAttr{Chroot: c.root, Credential: &c.user},
	}}
	started := make(chan error)
	go func() {
		defer close(p.done)
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		err := errors.Join(unix.Setns(int(network.Fd()), unix.CLONE_NEWNET), unix.Unshare(unix.CLONE_NEWUTS))
		if err == nil {
			err = errors.Join(unix.Sethostname([]byte(c.name)), p.cmd.Start())
		}
		started <- err
		p.cmd.Wait()
	}()
	must(c.t, <-started)
	return p
}

// find looks up a program in the container's PATH.
func (c *container) find(name string) string {
	for _, dir := range filepath.SplitList(strings.TrimPrefix(c.env[0], "PATH=")) {
		if _, err := os.Stat(filepath.Join(c.root, dir, name)); err == nil {
			return filepath.Join(dir, name)
		}
	}
	return name
}

func (p *process) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func (p *process) succeeded() bool { return p.ended() && p.cmd.ProcessState.Success() }

func (p *process) kill() { p.cmd.Process.Kill(); <-p.done }

func (p *process) output() string {
	said, _ := os.ReadFile(p.log)
	return string(said)
}
