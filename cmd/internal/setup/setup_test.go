package setup

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the balancers' files of deploy/ from the templates")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func contentOf(t *testing.T, path ...string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(content)
}

func TestShippedBalancerFilesMatchTemplates(t *testing.T) {
	for kind, b := range balancers() {
		p := &Plan{Hosts: []string{"192.0.2.11", "192.0.2.12", "192.0.2.13"}, Port: nodePort, Balancer: kind, Dir: "/etc/pontoon"}
		want, err := p.render(b.file)
		must(t, err)
		if *update {
			must(t, os.WriteFile("../../../deploy/"+b.file, want, 0o644))
		}
		if contentOf(t, "../../../deploy", b.file) != string(want) {
			t.Errorf("deploy/%s differs from its template: change that, and run go test ./cmd/internal/setup -update", b.file)
		}
	}
}

func TestPrompterRepeatsUntilInputIsValid(t *testing.T) {
	answers := []string{
		"", "a, a", "a, b c", "192.0.2.10:8443", "squid", "", "", "layers", "", "", "id", "", "hidden-key", "/no/such/file", "",
		"hidden-1", "hidden-2", "hidden-3", "hidden-3",
	}
	for n := range len(answers) + 1 {
		var shown strings.Builder
		p := &Plan{User: "ann", Dir: "/etc/pontoon"}
		err := newPrompter(strings.NewReader(strings.Join(append(answers[:n:n], "\x03"), "\r")), &shown).complete(p, false)
		if n < len(answers) {
			if err == nil {
				t.Errorf("it goes on after %d answers and Ctrl-C", n)
			}
			continue
		}
		must(t, errors.Join(err, p.validate()))
		got := fmt.Sprintln(p.Hosts, p.registry(), p.Balancer, p.From, p.Bucket, p.Region, p.AccessKey, p.SecretKey, p.password)
		if got != "[a b c] 192.0.2.10:8443 haproxy [192.0.2.10] layers us-east-1 id hidden-key hidden-3\n" || strings.Contains(shown.String(), "hidden") {
			t.Errorf("it took %s after\n%s", got, &shown)
		}
	}
}
