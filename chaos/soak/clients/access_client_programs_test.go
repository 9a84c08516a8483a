package clients

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// loginClient is one real client with its own home directory, which keeps its logins. A remote is host/repository:tag. push
// creates new content. push and pull return a digest that covers all of the content, and keep nothing locally, so that each
// pull goes to the registry.
type loginClient struct {
	login func(host string, who harness.Account) error
	push  func(remote string) (string, error)
	pull  func(remote string) (string, error)
}

// newLoginClient sets up the named client with additional environment variables. Only docker and ctr need the daemons.
func newLoginClient(t testing.TB, name string, s *clienttools.Daemons, env []string) loginClient {
	t.Helper()
	p := clienttools.NewProgram(t, name)
	p.Env = append(append(p.Env, "DOCKER_CONFIG="+filepath.Join(p.Home, ".docker")), env...)
	k := &commandRunner{t: t, home: p.Home, run: func(args ...string) (string, error) { return p.Run(t.Context(), args...) }}
	switch name {
	case "skopeo":
		const cp = "copy --insecure-policy --preserve-digests --quiet "
		return k.layouts("login", cp+"oci:DIR:v1 docker://REMOTE", cp+"docker://REMOTE oci:DIR:v1")
	case "crane":
		return k.layouts("auth login", "push DIR REMOTE", "pull --format=oci REMOTE DIR")
	case "regctl":
		return k.layouts("registry login", "image copy ocidir://DIR:v1 REMOTE", "image copy REMOTE ocidir://DIR:v1")
	case "oras":
		return k.layouts("login", "cp --from-oci-layout DIR:v1 REMOTE", "cp --to-oci-layout REMOTE DIR:v1")
	case "podman":
		k.run = func(args ...string) (string, error) { return podman{Program: p}.podman(t.Context(), args...) }
		return k.engine(func(from *clienttools.Layout, remote string) error {
			id, err := k.run("pull", "--quiet", "oci:"+from.Dir+":v1")
			return errors.Join(err, k.do("tag", id, remote))
		})
	case "docker":
		d := clienttools.Docker{Program: p, Skopeo: clienttools.NewProgram(t, "skopeo"), Daemons: s}
		k.run = func(args ...string) (string, error) { return d.Exec(t.Context(), args...) }
		return k.engine(func(from *clienttools.Layout, remote string) error { return d.Load(t.Context(), from, remote) })
	case "ctr":
		return k.containerd(clienttools.Ctr{Program: p, Daemons: s})
	}
	return k.charts()
}

// commandRunner runs the commands of one loginClient.
type commandRunner struct {
	t    testing.TB
	home string
	run  func(args ...string) (string, error)
	made int // number of contents generated
}

func (k *commandRunner) do(args ...string) error {
	_, err := k.run(args...)
	return err
}

// fresh returns a seed for content that has never been pushed.
func (k *commandRunner) fresh() string {
	k.made++
	return fmt.Sprint(k.home, k.made)
}

func (k *commandRunner) login(command string) func(string, harness.Account) error {
	return func(host string, who harness.Account) error {
		return k.do(append(strings.Fields(command), "-u", who.Name, "-p", who.Password, host)...)
	}
}

// layouts returns a client that has one command to copy the OCI layout DIR to REMOTE, and one to copy it back.
func (k *commandRunner) layouts(login, push, pull string) loginClient {
	command := func(line string) func(*clienttools.Layout, string) error {
		return func(l *clienttools.Layout, remote string) error {
			return k.do(strings.Fields(strings.NewReplacer("DIR", l.Dir, "REMOTE", remote).Replace(line))...)
		}
	}
	return k.layoutClient(k.login(login), command(push), command(pull))
}

func (k *commandRunner) layoutClient(login func(string, harness.Account) error, push, pull func(l *clienttools.Layout, remote string) error) loginClient {
	move := func(l *clienttools.Layout, by func(*clienttools.Layout, string) error, remote string) (string, error) {
		defer l.Remove()
		if err := by(l, remote); err != nil {
			return "", err
		}
		contents, err := l.Contents()
		return harness.DigestOf(fmt.Append(nil, contents)), err
	}
	return loginClient{login,
		func(remote string) (string, error) {
			return move(clienttools.RandomImage(k.t, k.fresh(), 2, 100_000), push, remote)
		},
		func(remote string) (string, error) { return move(clienttools.NewLayout(k.t), pull, remote) },
	}
}

// containerd returns a client for ctr, which has no login command and takes credentials on each call. It needs a
// hosts.toml, or it would use plain HTTP on loopback.
func (k *commandRunner) containerd(c clienttools.Ctr) loginClient {
	flags := map[string][]string{}
	to := func(remote string) (reference string) {
		c.Registry, reference, _ = strings.Cut(remote, "/")
		c.Flags = append([]string{"--hosts-dir", k.home}, flags[c.Registry]...)
		dir := filepath.Join(k.home, c.Registry)
		hosts := fmt.Appendf(nil, "server = %q\n[host]\n", "https://"+c.Registry)
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "hosts.toml"), hosts, 0o644)); err != nil {
			k.t.Error(err)
		}
		return reference
	}
	return k.layoutClient(func(host string, who harness.Account) error {
		flags[host] = []string{"--user", who.Name + ":" + who.Password}
		return nil
	}, func(l *clienttools.Layout, remote string) error {
		reference := to(remote)
		return c.Push(k.t.Context(), l, reference)
	}, func(l *clienttools.Layout, remote string) error {
		reference := to(remote)
		return c.Pull(k.t.Context(), reference, l)
	})
}

// engine returns a client for docker or podman. It compares image IDs: an ID is the digest of the config, which lists the
// digest of every uncompressed layer.
func (k *commandRunner) engine(load func(from *clienttools.Layout, remote string) error) loginClient {
	forget := func(remote string) (string, error) {
		id, err := k.run("image", "inspect", "--format", "{{.Id}}", remote)
		return id, errors.Join(err, k.do("image", "prune", "--all", "--force"))
	}
	return loginClient{k.login("login"), func(remote string) (string, error) {
		l := clienttools.RandomImage(k.t, k.fresh(), 2, 100_000)
		defer l.Remove()
		if err := load(l, remote); err != nil {
			return "", err
		}
		pushed := k.do("push", "--quiet", remote)
		id, err := forget(remote)
		return id, errors.Join(pushed, err)
	}, func(remote string) (string, error) {
		if err := k.do("pull", "--quiet", remote); err != nil {
			return "", err
		}
		return forget(remote)
	}}
}

// charts returns a client for helm, which uses the chart's name as the last part of the repository and its version as the
// tag.
func (k *commandRunner) charts() loginClient {
	forget := func(name, version string) (string, error) {
		file := filepath.Join(k.home, name+"-"+version+".tgz")
		content, err := os.ReadFile(file)
		return harness.DigestOf(content), errors.Join(err, os.Remove(file))
	}
	dir := k.t.TempDir()
	return loginClient{k.login("registry login"), func(remote string) (string, error) {
		name, version, _ := strings.Cut(path.Base(remote), ":")
		chart := fmt.Appendf(nil, "apiVersion: v2\nname: %s\nversion: %s\ndescription: %s\n", name, version, k.fresh())
		if err := errors.Join(os.WriteFile(filepath.Join(dir, "Chart.yaml"), chart, 0o644), k.do("package", dir)); err != nil {
			return "", err
		}
		if err := k.do("push", name+"-"+version+".tgz", "oci://"+path.Dir(remote)); err != nil {
			return "", err
		}
		return forget(name, version)
	}, func(remote string) (string, error) {
		name, version, _ := strings.Cut(path.Base(remote), ":")
		if err := k.do("pull", "oci://"+path.Dir(remote)+"/"+name, "--version", version); err != nil {
			return "", err
		}
		return forget(name, version)
	}}
}
