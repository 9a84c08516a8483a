package releasecheck

import (
	"crypto/x509"
	"encoding/json"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/testnet"
)

// unpackedImage is the root file system and the configuration of the released image.
type unpackedImage struct {
	root   string
	Config struct {
		User                  string
		Entrypoint, Cmd, Env  []string
		ExposedPorts, Volumes map[string]struct{}
	}
}

// checkImage pushes the image to a registry as the installation guide says, pulls it with another client, and runs it.
func checkImage(t *testing.T, dist, registry string) {
	here := strings.NewReplacer("registry.example.com", registry, "copy", "copy --insecure-policy --dest-tls-verify=false")
	Bash(t, dist, clienttools.NewProgram(t, "skopeo").Env, here.Replace(docpage.BlockUnder(t, InstallPage, "Container image")))
	image := unpackedImage{root: t.TempDir()}
	config := Bash(t, image.root, []string{"IMAGE=" + registry + "/pontoon:latest"}, `chmod 755 .; "$@" export $IMAGE - | tar -x --numeric-owner; "$@" config $IMAGE`,
		harness.RequireProgram(t, "crane"), "--platform=linux/"+runtime.GOARCH)
	if err := json.Unmarshal([]byte(config), &image); err != nil {
		t.Fatal(err)
	}
	if _, exposed := image.Config.ExposedPorts["5000/tcp"]; !exposed || image.Config.User != "65532:65532" {
		t.Errorf("the image has the configuration %+v", image.Config)
	}
	if programs := Bash(t, image.root, nil, "find . -type f -perm /111"); programs != "./usr/bin/pontoon" {
		t.Errorf("the image has the programs %q", programs)
	}
	roots := Bash(t, image.root, nil, "cat etc/ssl/certs/ca-certificates.crt")
	if n := strings.Count(roots, "BEGIN CERTIFICATE"); n < 50 || !x509.NewCertPool().AppendCertsFromPEM([]byte(roots)) {
		t.Errorf("the image has %d CA certificates, or none is readable", n)
	}
	if !testnet.Supported(t) {
		t.Log("NOT RUN: no namespaces here (root and CAP_NET_ADMIN): the image is inspected but not started")
		return
	}
	s := testnet.NewIsolated(t, "192.0.2")
	for i, name := range []string{"client", "box"} {
		s.Plug(name)
		s.SetAddr(name, 10+i)
	}
	image.checkRequiresAuthSetting(t, s)
	image.checkServes(t, s)
}

// command returns a command line that runs the entrypoint as a container engine would: as process 1, as the image's user,
// and with a root file system that is read-only except for the volumes.
func (p unpackedImage) command(t *testing.T, s *testnet.Network, env []string, args ...string) []string {
	mounts := `mkdir -p "$0/proc"; mount --bind "$0" "$0"; mount -t proc proc "$0/proc"; `
	for volume := range p.Config.Volumes {
		mounts += `mount --bind "$0` + volume + `" "$0` + volume + `"; `
	}
	// The outer process stays root, because a change of user would clear its parent-death signal.
	return slices.Concat([]string{
		harness.RequireProgram(t, "ip"), "netns", "exec", s.Prefix + "box", "unshare", "--pid", "--kill-child", "unshare", "--mount", "--pid", "--fork",
		"sh", "-ec", mounts + `mount -o remount,bind,ro "$0"; exec env -i "$@"`, p.root,
	}, p.Config.Env, env, []string{harness.RequireProgram(t, "chroot"), "--userspec=" + p.Config.User, p.root}, p.Config.Entrypoint, args)
}

func (p unpackedImage) checkRequiresAuthSetting(t *testing.T, s *testnet.Network) {
	_, err := Output(t, "/", nil, append([]string{"timeout", "-s", "KILL", "1m"}, p.command(t, s, nil, p.Config.Cmd...)...)...)
	for _, want := range []string{"exit status 2", "REGISTRY_AUTH_HTPASSWD_PATH=", "REGISTRY_AUTH=none"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("without settings the image exited with %v, want %s", err, want)
		}
	}
}

// checkServes starts the image on one volume, first with authentication disabled and then with an htpasswd file.
func (p unpackedImage) checkServes(t *testing.T, s *testnet.Network) {
	dir, registry := harness.LogDir(t), s.Addrs["box"]+":5000"
	run := func(env ...string) *harness.Process {
		env = append(env, "REGISTRY_GC_SCHEDULE=CRON_TZ=Europe/Berlin 30 2 * * *", "REGISTRY_HTTP_TLS_NAMES="+s.Addrs["box"])
		args := p.command(t, s, env, p.Config.Cmd...)
		node := harness.StartProcess(t, dir, "image", nil, args[0], args[1:]...)
		Bash(t, dir, nil, `"$@" status --wait 2m; "$@" cluster ca > ca.crt`, p.command(t, s, env)...)
		return node
	}
	crane := []string{harness.RequireProgram(t, "ip"), "netns", "exec", s.Prefix + "client", "env", "SSL_CERT_FILE=ca.crt", "DOCKER_CONFIG=.", harness.RequireProgram(t, "crane")}
	list := slices.Concat(crane, []string{"ls", registry + "/hello/world"})

	open := run("REGISTRY_AUTH=none")
	Bash(t, dir, nil, pushAndPullScript, append([]string{registry}, crane...)...)
	open.Kill()
	Bash(t, dir, nil, `timeout 60 sh -c 'while [ -n "$("$@")" ]; do sleep 0.05; done' sh "$@"`, harness.RequireProgram(t, "ip"), "netns", "pids", s.Prefix+"box")

	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	Bash(t, p.root, nil, `umask 022; mkdir auth; echo "ann:$1" > auth/htpasswd`, string(hash))
	run("REGISTRY_AUTH_HTPASSWD_PATH=/auth/htpasswd")
	if _, err := Output(t, dir, nil, list...); err == nil || !strings.Contains(err.Error(), "UNAUTHORIZED") {
		t.Errorf("without a login: %v", err)
	}
	Bash(t, dir, nil, `"$@" auth login -u ann -p secret `+registry, crane...)
	if tags, err := Output(t, dir, nil, list...); err != nil || tags != "v1" {
		t.Errorf("after a restart and a login the tags are %q, %v", tags, err)
	}
}
