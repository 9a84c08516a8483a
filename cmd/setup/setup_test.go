package setup

import (
	"cmp"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/bcrypt"

	"github.com/pontoon-registry/pontoon/cluster/trusttest"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

var update = flag.Bool("update", false, "write the balancers' files of deploy/ from the templates")

const (
	cluster3 = "--hosts 192.0.2.11,192.0.2.12,192.0.2.13 --name registry.example.com --balancer-from 192.0.2.10 --user ann "
	usual    = cluster3 + "--bucket my-layers --region us-east-1 "
)

// setUp runs the verb with the words of line, and more that may have spaces.
func setUp(dir, line string, more ...string) (r report, err error) {
	cmd := Verb(Program{
		Usage: func(_ *cobra.Command, format string, args ...any) error { return fmt.Errorf(format, args...) },
		JSON:  func() bool { return true }, ShowJSON: func(v any) error { r = v.(report); return nil },
	})
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetIn(strings.NewReader(""))
	cmd.SetArgs(slices.Concat([]string{"--dir", dir}, strings.Fields(line), more))
	err = cmd.Execute()
	return r, err
}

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

func TestTheShippedBalancerFilesAreWhatSetupWrites(t *testing.T) {
	for kind, b := range balancers() {
		p := &plan{Hosts: []string{"192.0.2.11", "192.0.2.12", "192.0.2.13"}, Port: nodePort, kind: kind, dir: "/etc/pontoon"}
		want, err := p.render(b.file)
		must(t, err)
		if *update {
			must(t, os.WriteFile("../../deploy/"+b.file, want, 0o644))
		}
		if contentOf(t, "../../deploy", b.file) != string(want) {
			t.Errorf("deploy/%s differs from its template: change that, and run go test ./cmd/setup -update", b.file)
		}
	}
}

func TestNothingIsOverwrittenAndNothingLeftHalfDone(t *testing.T) {
	first, err := setUp(t.TempDir(), usual)
	must(t, err)
	for _, name := range first.Files {
		for _, occupy := range []func(path string) error{
			func(path string) error { return os.WriteFile(path, []byte("mine"), 0o600) },
			func(path string) error { return os.Symlink("mine", path) },
		} {
			dir := t.TempDir()
			must(t, occupy(filepath.Join(dir, name)))
			_, err := setUp(dir, usual)
			left, _ := os.ReadDir(dir)
			content, _ := os.ReadFile(filepath.Join(dir, name))
			link, _ := os.Readlink(filepath.Join(dir, name))
			if !errors.Is(err, ErrExists) || len(left) != 1 || cmp.Or(link, string(content)) != "mine" {
				t.Errorf("beside %s: %v; left are %v, and it has %q", name, err, left, content)
			}
		}
	}
}

func TestWhatCannotWorkIsRefusedBeforeAnythingIsWritten(t *testing.T) {
	ca, good, old := trusttest.New(t, "root", nil), t.TempDir(), t.TempDir()
	ca.Issue(good, "registry.example.com")
	ca.Issue(old, "registry.example.com", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) })
	pair := func(a, b string) string { return usual + "--certificate " + a + "/tls.crt --key " + b + "/tls.key " }
	for _, c := range [][2]string{
		{"", "missing: --bucket or --mount, --hosts, --name, --user"},
		{"--hosts a --name b --user c --bucket d", "missing: --balancer-from, --region or --endpoint"},
		{usual + "--balancer nginx-http", "missing: --certificate, --key"},
		{usual + "--access-key id", "missing: --secret-key-file"},
		{usual + "192.0.2.14", "list items with commas"},
		{usual + "--hosts 192.0.2.11", "twice"},
		{usual + "--hosts 192.0.2.256", "--hosts: got"},
		{usual + "--hosts a;b", "--hosts: got"},
		{usual + "--hosts fe80::1%a;b", "--hosts: got"},
		{usual + "--name https://example.com", "--name: got"},
		{usual + "--name a:1,b:2", "ports 1 and 2"},
		{usual + "--name a:5000 --balancer-from 192.0.2.11", "shares its host"},
		{usual + "--balancer-from 0.0.0.0/0", "--balancer-from: got"},
		{usual + "--balancer nginx", "nginx-stream"},
		{usual + "--user a:b", "--user: got"},
		{usual + "--bucket s3://b", "--bucket: got"},
		{usual + "--endpoint ftp://127.0.0.1", "regionendpoint"},
		{usual + "--endpoint-ca /dev/null", "no certificate in PEM"},
		{usual + "--password-file /dev/null", "one line"},
		{usual + "--password-file /dev/zero", "longer than"},
		{usual + "--mount /mnt", "one location"},
		{cluster3 + "--mount /var/lib/pontoon/layers", "inside the data directory"},
		{"--hosts 192.0.2.11 --name 192.0.2.10 --user ann --mount /mnt", "for a single node"},
		{cluster3 + "--mount layers", "absolute"},
		{cluster3 + "--mount /mnt/%h", "--mount: got"},
		{pair(good, old), "does not match"},
		{pair(old, old), "expired"},
		{pair(good, good) + "--name other.example.com", "not other.example.com"},
	} {
		dir := t.TempDir()
		_, err := setUp(dir+"/new", c[0])
		if left, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), c[1]) || len(left) > 0 {
			t.Errorf("%s: got %v and %v, expected %q", c[0], err, left, c[1])
		}
	}
}

func TestWhatWasTypedStaysAValue(t *testing.T) {
	const odd, user = `a"b\n: #{{.}} $(c) 'é'`, "o'neil; $x"
	in, dir := t.TempDir(), t.TempDir()+"/it's a: #dir"
	trusttest.New(t, "root", nil).Issue(in, "registry.example.com")
	must(t, os.WriteFile(in+"/odd", []byte(odd+"\r\n"), 0o600))
	r, err := setUp(dir, usual+"--access-key null --hosts 2001:db8::1", "--user", user, "--secret-key-file", in+"/odd",
		"--password-file", in+"/odd", "--endpoint-ca", in+"/tls.crt", "--certificate", in+"/tls.crt", "--key", in+"/tls.key")
	must(t, err)
	c, err := config.Load(dir+"/config.yml", config.Host{Name: "a"})
	must(t, err)
	if s := c.Storage.S3; s.AccessKey != "null" || s.SecretKey != odd || contentOf(t, s.CAFile) != contentOf(t, in, "tls.crt") {
		t.Errorf("a node reads %+v", s)
	}
	must(t, bcrypt.CompareHashAndPassword([]byte(strings.TrimPrefix(contentOf(t, c.Auth.Path), user+":")), []byte(odd)))
	for _, path := range []string{c.File, c.Auth.Path, c.Cluster.SecretFile, c.HTTP.TLS.Key} {
		if info, err := os.Stat(path); err != nil || info.Mode()&0o027 != 0 {
			t.Errorf("%s is open to others: %v, %v", path, info, err)
		}
	}
	if strings.Contains(fmt.Sprint(r), odd) {
		t.Errorf("it prints a secret that it was given: %v", r)
	}

	script := `ssh() { cat; eval "$2"; }; mkdir() { :; }; tar() { echo "$2"; }; docker() { echo "$3"; }; `
	out, err := exec.CommandContext(t.Context(), "sh", "-c", script+r.Steps[0].Commands[0]+"; "+r.Steps[len(r.Steps)-1].Commands[0]).CombinedOutput()
	if want := dir + "\n" + dir + "\n" + user + "\n"; err != nil || string(out) != want {
		t.Errorf("a shell reads %q, %v, expected %q", out, err, want)
	}
}

func TestItAsksForWhatIsMissingUntilTheAnswerFits(t *testing.T) {
	answers := []string{
		"", "a, a", "a, b c", "192.0.2.10:8443", "squid", "", "", "layers", "", "", "id", "", "hidden-key", "/no/such/file", "",
		"hidden-1", "hidden-2", "hidden-3", "hidden-3",
	}
	for n := range len(answers) + 1 {
		var shown strings.Builder
		p := &plan{user: "ann", dir: "/etc/pontoon"}
		err := newDialogue(strings.NewReader(strings.Join(append(answers[:n:n], "\x03"), "\r")), &shown).complete(p, false)
		if n < len(answers) {
			if err == nil {
				t.Errorf("it goes on after %d answers and Ctrl-C", n)
			}
			continue
		}
		must(t, errors.Join(err, p.settle()))
		got := fmt.Sprintln(p.Hosts, p.registry(), p.kind, p.From, p.Bucket, p.Region, p.AccessKey, p.SecretKey, p.password)
		if got != "[a b c] 192.0.2.10:8443 haproxy [192.0.2.10] layers us-east-1 id hidden-key hidden-3\n" || strings.Contains(shown.String(), "hidden") {
			t.Errorf("it took %s after\n%s", got, &shown)
		}
	}
}

func TestTheConsoleIsOnOnlyIfAskedFor(t *testing.T) {
	for flag, want := range map[string]bool{"": false, "--console": true} {
		dir := t.TempDir()
		r, err := setUp(dir, usual+flag)
		must(t, err)
		var printed strings.Builder
		must(t, r.print(&printed))
		on := strings.Contains(contentOf(t, dir, configFile), "\nconsole:\n  enabled: true\nlog:")
		if named := strings.HasSuffix(printed.String(), "https://registry.example.com/ui/\n"); on != want || named != want ||
			strings.Contains(printed.String(), "pontoon access apply") != want {
			t.Errorf("with %q: switched on %t, named in the steps %t", flag, on, named)
		}
	}
}
