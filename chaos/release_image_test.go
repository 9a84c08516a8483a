package chaos

import (
	"crypto/x509"
	"encoding/json"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"
)

// pulledImage is the released image, unpacked, and what it asks of whoever runs it.
type pulledImage struct {
	root   string
	Config struct {
		User                  string
		Entrypoint, Cmd, Env  []string
		ExposedPorts, Volumes map[string]struct{}
	}
}

// tryImage pushes the image to a Pontoon as the page says, pulls it with another client, and runs what came.
func tryImage(t *testing.T, dist, registry string) {
	here := strings.NewReplacer("registry.example.com", registry, "copy", "copy --insecure-policy --dest-tls-verify=false")
	bashIn(t, dist, newProgram(t, "skopeo").env, here.Replace(blockUnder(t, installPage, "Container image")))
	image := pulledImage{root: t.TempDir()}
	config := bashIn(t, image.root, []string{"IMAGE=" + registry + "/pontoon:latest"}, `chmod 755 .; "$@" export $IMAGE - | tar -x --numeric-owner; "$@" config $IMAGE`,
		need(t, "crane"), "--platform=linux/"+runtime.GOARCH)
	if err := json.Unmarshal([]byte(config), &image); err != nil {
		t.Fatal(err)
	}
	if _, exposed := image.Config.ExposedPorts["5000/tcp"]; !exposed || image.Config.User != "65532:65532" {
		t.Errorf("the image asks for %+v", image.Config)
	}
	if programs := bashIn(t, image.root, nil, "find . -type f -perm /111"); programs != "./usr/bin/pontoon" {
		t.Errorf("the image has the programs %q", programs)
	}
	roots := bashIn(t, image.root, nil, "cat etc/ssl/certs/ca-certificates.crt")
	if n := strings.Count(roots, "BEGIN CERTIFICATE"); n < 50 || !x509.NewCertPool().AppendCertsFromPEM([]byte(roots)) {
		t.Errorf("the image has %d authorities, or none that can be read", n)
	}
	if !mayIsolate(t) {
		t.Log("NOT RUN: no namespaces here (root and CAP_NET_ADMIN): the image is only looked at")
		return
	}
	s := newBridge(t, "192.0.2")
	for i, name := range []string{"client", "box"} {
		s.plug(name)
		s.readdress(name, 10+i)
	}
	image.refusesToBeOpen(t, s)
	image.serves(t, s)
}

// command runs the entrypoint as an engine would: as the image's user and as process 1, on a root that is read only but for volumes.
func (p pulledImage) command(t *testing.T, s *namespaces, env []string, args ...string) []string {
	mounts := `mkdir -p "$0/proc"; mount --bind "$0" "$0"; mount -t proc proc "$0/proc"; `
	for volume := range p.Config.Volumes {
		mounts += `mount --bind "$0` + volume + `" "$0` + volume + `"; `
	}
	// The first process stays root, since a change of user would clear the signal that ends it with its parent.
	return slices.Concat([]string{
		need(t, "ip"), "netns", "exec", s.name + "box", "unshare", "--pid", "--kill-child", "unshare", "--mount", "--pid", "--fork",
		"sh", "-ec", mounts + `mount -o remount,bind,ro "$0"; exec env -i "$@"`, p.root,
	}, p.Config.Env, env, []string{need(t, "chroot"), "--userspec=" + p.Config.User, p.root}, p.Config.Entrypoint, args)
}

func (p pulledImage) refusesToBeOpen(t *testing.T, s *namespaces) {
	_, err := outputOf(t, "/", nil, append([]string{"timeout", "-s", "KILL", "1m"}, p.command(t, s, nil, p.Config.Cmd...)...)...)
	for _, want := range []string{"exit status 2", "REGISTRY_AUTH_HTPASSWD_PATH=", "REGISTRY_AUTH=none"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("without settings the image ended with %v, want %s", err, want)
		}
	}
}

// serves starts the image with each of the two settings that it asked for, on one volume.
func (p pulledImage) serves(t *testing.T, s *namespaces) {
	dir, registry := scratch(t), s.addrs["box"]+":5000"
	run := func(env ...string) *process {
		env = append(env, "REGISTRY_GC_SCHEDULE=CRON_TZ=Europe/Berlin 30 2 * * *", "REGISTRY_HTTP_TLS_NAMES="+s.addrs["box"])
		args := p.command(t, s, env, p.Config.Cmd...)
		node := start(t, dir, "image", nil, args[0], args[1:]...)
		bashIn(t, dir, nil, `"$@" status --wait 2m; "$@" cluster ca > ca.crt`, p.command(t, s, env)...)
		return node
	}
	crane := []string{need(t, "ip"), "netns", "exec", s.name + "client", "env", "SSL_CERT_FILE=ca.crt", "DOCKER_CONFIG=.", need(t, "crane")}
	list := slices.Concat(crane, []string{"ls", registry + "/hello/world"})

	open := run("REGISTRY_AUTH=none")
	bashIn(t, dir, nil, pushAndPull, append([]string{registry}, crane...)...)
	open.kill()
	bashIn(t, dir, nil, `timeout 60 sh -c 'while [ -n "$("$@")" ]; do sleep 0.05; done' sh "$@"`, need(t, "ip"), "netns", "pids", s.name+"box")

	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	bashIn(t, p.root, nil, `umask 022; mkdir auth; echo "ann:$1" > auth/htpasswd`, string(hash))
	run("REGISTRY_AUTH_HTPASSWD_PATH=/auth/htpasswd")
	if _, err := outputOf(t, dir, nil, list...); err == nil || !strings.Contains(err.Error(), "UNAUTHORIZED") {
		t.Errorf("without a login: %v", err)
	}
	bashIn(t, dir, nil, `"$@" auth login -u ann -p secret `+registry, crane...)
	if tags, err := outputOf(t, dir, nil, list...); err != nil || tags != "v1" {
		t.Errorf("after a restart and a login the tags are %q, %v", tags, err)
	}
}
