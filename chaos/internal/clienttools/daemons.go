package clienttools

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Daemons are a containerd and a dockerd with private directories and sockets, so that the machine's own daemons are not
// affected. They require root.
type Daemons struct {
	home                           string
	containerd, dockerd            *harness.Process
	containerdSocket, dockerSocket string
}

// StartDaemons starts containerd, and dockerd on top of it. They have no container networking, because tests only move
// images.
func StartDaemons(t testing.TB) *Daemons {
	t.Helper()
	s := StartContainerd(t)
	in := func(name string) string { return filepath.Join(s.home, name) }
	harness.Must(t, os.WriteFile(in("docker.json"), []byte("{}"), 0o600))
	s.dockerd = harness.StartProcess(t, s.home, "dockerd", nil, harness.RequireProgram(t, "dockerd"), "--containerd", s.containerdSocket, "--host", "unix://"+s.dockerSocket,
		"--data-root", in("docker"), "--exec-root", in("docker.run"), "--pidfile", in("docker.pid"), "--config-file", in("docker.json"),
		"--bridge", "none", "--iptables=false", "--ip-masq=false", "--ip-forward=false")
	harness.WaitForSocket(t, s.dockerSocket)
	return s
}

// StartContainerd starts only containerd, with an empty image store.
func StartContainerd(t testing.TB) *Daemons {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("containerd and dockerd need root: run make e2e as root")
	}
	home, err := os.MkdirTemp("", "chaos-") // short, because socket paths are limited in length
	if err != nil {
		t.Fatal(err)
	}
	in := func(name string) string { return filepath.Join(home, name) }
	s := &Daemons{home: home, containerdSocket: in("containerd.sock"), dockerSocket: in("docker.sock")}
	t.Cleanup(s.stop)
	config := fmt.Sprintf("version = 2\nroot = %q\nstate = %q\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n[grpc]\n  address = %q\n",
		in("containerd"), in("containerd.run"), s.containerdSocket)
	harness.Must(t, os.WriteFile(in("containerd.toml"), []byte(config), 0o600))
	s.containerd = harness.StartProcess(t, home, "containerd", nil, harness.RequireProgram(t, "containerd"), "--config", in("containerd.toml"))
	harness.WaitForSocket(t, s.containerdSocket)
	return s
}

// stop stops both daemons and removes their files. It first unmounts what is left, because dockerd mounts its own
// directory.
func (s *Daemons) stop() {
	for _, p := range []*harness.Process{s.dockerd, s.containerd} {
		if p != nil {
			_ = p.Terminate(30 * time.Second) // any exit status is acceptable
		}
	}
	mounts, _ := os.ReadFile("/proc/self/mounts")
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); len(fields) > 1 && strings.HasPrefix(fields[1], s.home+"/") {
			_ = syscall.Unmount(fields[1], syscall.MNT_DETACH)
		}
	}
	os.RemoveAll(s.home)
}

// Ctr is a Copier that drives containerd, which resumes interrupted downloads with range requests.
type Ctr struct {
	Program
	Daemons  *Daemons
	Registry string
	Flags    []string // added to each push and pull
}

// NewCtr returns a Copier that runs ctr.
func NewCtr(t testing.TB, s *Daemons, registry string) Copier {
	return Ctr{NewProgram(t, "ctr"), s, registry, []string{"--plain-http"}}
}

// Exec runs ctr against the test's containerd.
func (c Ctr) Exec(ctx context.Context, args ...string) (string, error) {
	out, err := c.Run(ctx, append([]string{"--address", c.Daemons.containerdSocket, "--namespace", "chaos"}, args...)...)
	if err != nil {
		return out, fmt.Errorf("ctr %s %s: %w", args[0], args[1], err)
	}
	return out, nil
}

// Push imports the layout, pushes it, and removes it from containerd, so that a later pull goes to the registry.
func (c Ctr) Push(ctx context.Context, from *Layout, reference string) error {
	archive := filepath.Join(c.Home, "push.tar")
	defer os.Remove(archive)
	if err := tarDir(ctx, from.Dir, archive); err != nil {
		return err
	}
	repo, _, _ := strings.Cut(reference, ":")
	remote, name := c.Registry+"/"+reference, c.Registry+"/"+repo
	if _, err := c.Exec(ctx, "images", "import", "--no-unpack", "--all-platforms", "--base-name", name, archive); err != nil {
		return err
	}
	_, err := c.Exec(ctx, slices.Concat([]string{"images", "push"}, c.Flags, []string{remote, name + ":v1"})...)
	return errors.Join(err, c.removeImage(ctx, name+":v1"))
}

// Pull fetches an image without unpacking it, and exports it into the layout.
func (c Ctr) Pull(ctx context.Context, reference string, to *Layout) error {
	remote, archive := c.Registry+"/"+reference, filepath.Join(c.Home, "pull.tar")
	defer os.Remove(archive)
	if _, err := c.Exec(ctx, slices.Concat([]string{"content", "fetch", "--all-platforms"}, c.Flags, []string{remote})...); err != nil {
		return err
	}
	if _, err := c.Exec(ctx, "images", "export", "--all-platforms", archive, remote); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, "tar", "--extract", "--file", archive, "--directory", to.Dir).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("unpack %s: %w: %s", reference, err, LastLines(out, 3))
	}
	return errors.Join(err, c.removeImage(ctx, remote))
}

// removeImage removes an image and its content from containerd.
func (c Ctr) removeImage(ctx context.Context, remote string) error {
	_, err := c.Exec(ctx, "images", "rm", "--sync", remote)
	return err
}

// tarDir packs a directory into a tar archive.
func tarDir(ctx context.Context, dir, archive string) error {
	out, err := exec.CommandContext(ctx, "tar", "--create", "--file", archive, "--directory", dir, ".").CombinedOutput()
	if err != nil {
		return fmt.Errorf("pack %s: %w: %s", dir, err, LastLines(out, 3))
	}
	return nil
}

// Docker drives dockerd, which stores images unpacked and repacks them for a push. It uploads five layers at a time and
// downloads three.
type Docker struct {
	Program
	Skopeo   Program // builds the archives that docker loads
	Daemons  *Daemons
	registry string
}

// NewDocker returns a client of the test's dockerd.
func NewDocker(t testing.TB, s *Daemons, registry string) Docker {
	return Docker{NewProgram(t, "docker"), NewProgram(t, "skopeo"), s, registry}
}

// Exec runs docker against the test's dockerd.
func (k Docker) Exec(ctx context.Context, args ...string) (string, error) {
	return k.Run(ctx, append([]string{"--host", "unix://" + k.Daemons.dockerSocket}, args...)...)
}

// pushedDigestPattern matches the digest in the output of "docker push".
var pushedDigestPattern = regexp.MustCompile(`digest: (sha256:[0-9a-f]{64}) `)

// RoundTrip pushes an image, removes it locally and pulls it. It compares the pushed and pulled digests and image IDs, and
// verifies the registry's copy.
func (k Docker) RoundTrip(ctx context.Context, y *Tally, from *Layout, reference string) {
	remote := k.registry + "/" + reference
	if err := k.Load(ctx, from, remote); err != nil {
		y.T.Errorf("docker loads the image: %v", err)
		return
	}
	id, err := k.Exec(ctx, "image", "inspect", "--format", "{{.Id}}", remote)
	if err != nil {
		y.T.Error(err)
	}
	pushed := ""
	y.Push(reference, func() error {
		out, err := k.Exec(ctx, "push", remote)
		if found := pushedDigestPattern.FindStringSubmatch(out); found != nil {
			pushed = found[1]
		}
		return err
	})
	k.prune(ctx, y)
	y.Pull(reference, func() error {
		_, err := k.Exec(ctx, "pull", "--quiet", remote)
		return err
	})
	pulled, err := k.Exec(ctx, "image", "inspect", "--format", "{{.Id}} {{index .RepoDigests 0}}", remote)
	if err != nil {
		y.T.Error(err)
	}
	if want := id + " " + strings.TrimSuffix(remote, ":v1") + "@" + pushed; pulled != want {
		y.T.Errorf("%s: docker pushed %s and pulled %s", reference, want, pulled)
	}
	y.ExpectImage(ctx, harness.NewClient("http://"+k.registry), reference, pushed)
	k.prune(ctx, y)
}

// Load loads a layout into dockerd under the name.
func (k Docker) Load(ctx context.Context, from *Layout, name string) error {
	archive := filepath.Join(k.Home, "load.tar")
	defer os.Remove(archive)
	_, err := k.Skopeo.Run(ctx, "copy", "--insecure-policy", "--quiet", "oci:"+from.Dir+":v1", "docker-archive:"+archive+":"+name)
	if err != nil {
		return err
	}
	_, err = k.Exec(ctx, "load", "--quiet", "--input", archive)
	return err
}

func (k Docker) prune(ctx context.Context, y *Tally) {
	if _, err := k.Exec(ctx, "image", "prune", "--all", "--force"); err != nil {
		y.T.Error(err)
	}
}
