package e2e

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"
)

const inCompose = "cd deploy/compose\n"

// newComposeShell returns a shell whose Docker engine has substitutes for the images of the Compose file.
func newComposeShell(t *testing.T) *shell {
	host := os.Getenv("E2E_DOCKER_HOST")
	if host == "" {
		t.Fatal("E2E_DOCKER_HOST is not set: run make e2e-compose")
	}
	s := newShell(t)
	s.env = append(s.env, "DOCKER_HOST="+host)
	s.run(`mkdir -p .docker/cli-plugins; ln -s "$(command -v docker-compose)" .docker/cli-plugins/`)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.try(nil, inCompose+"docker compose logs --tail 15 2>&1"))
		}
		s.run(inCompose + "docker compose --profile trivy down --volumes --timeout 1")
	})
	nameOf := func(program string) string {
		return regexp.MustCompile(`image: (\S*/` + program + `:\S*)`).FindStringSubmatch(s.read("deploy/compose/compose.yaml"))[1]
	}
	for _, a := range []archive{
		s.pontoonImage("pontoon", pontoonRepository+":latest"),
		s.newImage().busybox().program("versitygw", "versitygw").save(nameOf("versitygw"), sleeper),
		s.newImage().program("haproxy", "haproxy").save(nameOf("haproxy"), `"User": "99"`),
		s.newImage().busybox().save("alpine:latest", sleeper),
	} {
		s.pipe(bytes.NewReader(a.content), "docker load")
	}
	return s
}

//test:compose
func TestComposeFileKeepsImagesAcrossRestart(t *testing.T) {
	s := newComposeShell(t)
	commands := s.guide("Docker Compose", 0)
	s.run(commands)
	up, _, _ := strings.Cut(commands, "\n")
	s.run("docker rmi alpine 127.0.0.1:5000/hello\n" + up + "\ndocker compose stop node1")
	s.await("docker pull 127.0.0.1:5000/hello")
	s.expect("docker run --rm 127.0.0.1:5000/hello echo hello", "hello")
}
