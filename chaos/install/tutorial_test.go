package install

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/releasecheck"
)

// maxTutorialCommands limits the commands from installed packages to the push of a second user.
const maxTutorialCommands = 8

// TestProductionTutorial packages the binary of the tests and follows the tutorial. It then stops and wipes the first node.
func TestProductionTutorial(t *testing.T) {
	dist := t.TempDir()
	releasecheck.Bash(t, harness.RepoPath("."), nil, `go run ./deploy/release -binary "$1" -version v1.0.0 -out "$2"`, harness.Binary(t), dist)
	hosts, client := bareHosts(t)
	pushed := runTutorial(t, hosts, client, dist)
	for _, h := range hosts {
		h.prints(nodeState, "enabled active")
		h.prints("cd /etc/pontoon; stat -c '%U:%G %a' config.yml secret; find -name htpasswd -o -name '.?*'", "root:pontoon 640\nroot:pontoon 640")
	}

	hosts[0].run("systemctl stop pontoon")
	hosts[1].run("pontoon status --wait 5m")
	client.run("skopeo copy " + pushed + " " + pushed + "-copy")
	for _, command := range docpage.Read(t, harness.RepoPath("deploy/docs/runbooks/replace.md")).Commands {
		hosts[0].run(command)
	}
	hosts[0].run("pontoon tag list hello/world | grep v1-copy")
}

// runTutorial installs the package, runs each command on the host that its comment names, and returns the destination of the
// push. It adds the address and the keys of the test's store, and types the replies to prompts.
func runTutorial(t *testing.T, hosts []*debianHost, client *debianHost, dist string) string {
	machines := map[string]*debianHost{"192.0.2.11": hosts[0], "192.0.2.12": hosts[1], "192.0.2.13": hosts[2], "Bob's machine": client}
	extras := map[*debianHost]string{hosts[0]: "haproxy", client: "skopeo"}
	for _, h := range machines {
		h.receive(dist, "*.deb")
		h.run("apt-get install -y ./*.deb " + extras[h] + "; rm *.deb")
	}
	commands := docpage.Read(t, harness.RepoPath("deploy/docs/tutorials/production-cluster.md")).Commands
	if len(commands) > maxTutorialCommands {
		t.Errorf("the page has %d commands, want at most %d", len(commands), maxTutorialCommands)
	}
	var screen string
	// paste returns the next text from the earlier output that matches a pattern.
	paste := func(pattern string) string {
		match := regexp.MustCompile(pattern).FindStringSubmatch(screen)
		if match == nil {
			t.Fatalf("no command printed %s:\n%s", pattern, screen)
		}
		screen = strings.ReplaceAll(screen, match[0], "")
		return match[1]
	}
	began := time.Now()
	for _, line := range commands {
		command, machine, _ := strings.Cut(line, "# on ")
		isSingle := regexp.MustCompile(`^(pontoon|systemctl enable|skopeo) [\w ,.:/-]+$`).MatchString(command)
		if !isSingle || machines[machine] == nil {
			t.Fatalf("%s: want one command that edits and copies no file, and a comment that names its host", line)
		}
		switch {
		case strings.HasPrefix(command, "pontoon setup"):
			command += "--endpoint http://192.0.2.10:9000 --access-key " + harness.AccessKey + " --secret-key-file <(echo " + harness.SecretKey + ")"
		case strings.HasPrefix(command, "pontoon cluster join"): // script provides a terminal
			command = fmt.Sprintf("echo %s | script -qec '%s' /dev/null", paste(`(pontoonjoin\w+)`), command)
		case strings.HasPrefix(command, "pontoon account activate"):
			command = fmt.Sprintf(`printf '%%s\n' '%s' 'seven herons cross the river' | %s`, paste(`(https://\S+#\S+)`), command)
		}
		out := machines[machine].run(command)
		if !strings.Contains(command, "cluster join") { // the terminal echoes input that arrives before the prompt
			screen += out + "\n"
		}
		t.Logf("%4.0f s  %s\n%s", time.Since(began).Seconds(), line, out)
	}
	t.Logf("from installed packages to the push of a second user: %d commands, %.0f s", len(commands), time.Since(began).Seconds())

	hosts[0].run(nodeIsBack)
	hosts[1].run("echo " + paste(`password: (\S+)`) + " > password")
	hosts[1].run(`pontoon cluster ca > ca.crt; pontoon login 192.0.2.11 -u ann --registry-ca ca.crt < password
		pontoon --registry 192.0.2.11 --registry-ca ca.crt user list | grep bob`)
	hosts[1].run("(! pontoon --registry 192.0.2.11 --registry-ca ca.crt cluster token create 2>&1) | grep socket")
	return regexp.MustCompile(`docker://\S+`).FindString(commands[len(commands)-1])
}
