package setup

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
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
		"maybe", "", "anyone", "everybody", "No", "everywhere", "10.0.0.0/8", "", "ldap", "", "ldap.example.com", "ldaps://ldap.example.com", "", "", "cn=pontoon", "hidden-4", "ou=people", "",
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
		got := fmt.Sprintln(p.Hosts, p.registry(), p.Balancer, p.From, p.Bucket, p.Region, p.AccessKey, p.SecretKey, p.password,
			p.Admins, p.ProjectCreators, p.Console, p.AdminAllow, p.URL, p.LDAP.URLs, p.LDAP.password, p.LDAP.UsersBase)
		if got != "[a b c] 192.0.2.10:8443 haproxy [192.0.2.10] layers us-east-1 id hidden-key hidden-3 "+
			"[ann] [everybody] false [10.0.0.0/8] https://192.0.2.10:8443 [ldaps://ldap.example.com] hidden-4 ou=people\n" || strings.Contains(shown.String(), "hidden") {
			t.Errorf("it took %s after\n%s", got, &shown)
		}
	}
}

// newPlan returns a complete plan, except for the stores and the users.
func newPlan(t *testing.T) *Plan {
	return &Plan{Hosts: []string{"192.0.2.11", "192.0.2.12"}, Names: []string{"192.0.2.10"}, Balancer: HAProxy, Dir: t.TempDir()}
}

// runPlan runs the plan, and returns the parsed configuration and the printed report.
func runPlan(t *testing.T, p *Plan) (*config.Loaded, string) {
	t.Helper()
	report, err := p.Run(nil, nil, true)
	must(t, err)
	var text strings.Builder
	must(t, report.Print(&text))
	c, err := config.Parse(configFile, []byte(contentOf(t, p.Path(configFile))), config.Host{Name: "localhost"})
	must(t, err)
	return c, text.String()
}

func TestAStandbyFollowsTheReplicaWithTheSecretAndUsersOfThePrimarySite(t *testing.T) {
	primary, key := newPlan(t), filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(key, []byte("a \"key\"\r\n"), 0o600))
	primary.User, primary.Mount = "ann", "/srv/layers"
	primary.Replica = Store{Bucket: "copy", Region: "eu-west-1", AccessKey: "id", SecretKeyFile: key}
	first, text := runPlan(t, primary)
	if s3 := first.Replica.Storage.S3; s3.Bucket != "copy" || s3.AccessKey != "id" || s3.SecretKey != `a "key"` || first.Standby.Enabled {
		t.Errorf("the primary site has:\n%s", contentOf(t, primary.Path(configFile)))
	}
	if !strings.Contains(text, "pontoon storage status --wait") {
		t.Errorf("the steps do not wait for the replica:\n%s", text)
	}

	standby := newPlan(t)
	standby.Standby, standby.Store, standby.Replica.Mount = true, primary.Replica, "/srv/next"
	standby.ClusterSecretFile, standby.HtpasswdFile = primary.Path(secretFile), primary.Path(usersFile)
	second, text := runPlan(t, standby)
	if !second.Standby.Enabled || second.Storage.Place() != first.Replica.Storage.Place() || second.Replica.Storage.Place() != "filesystem /srv/next" {
		t.Errorf("the standby has:\n%s", contentOf(t, standby.Path(configFile)))
	}
	for _, name := range []string{secretFile, usersFile} {
		if contentOf(t, standby.Path(name)) != contentOf(t, primary.Path(name)) {
			t.Errorf("the sites differ in %s", name)
		}
	}
	if !strings.Contains(contentOf(t, standby.Path(mountFile)), `ReadWritePaths="/srv/next"`) {
		t.Error("systemd does not let the node write to its replica")
	}
	if !strings.Contains(text, "pontoon standby status") || strings.Contains(text, "pontoon status") || strings.Contains(text, "password") {
		t.Errorf("the steps do not fit a standby:\n%s", text)
	}
}

func TestInvalidReplicaAndStandbyFlagsAreNamed(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	must(t, os.WriteFile(secret, []byte(strings.Repeat("s", 43)), 0o600))
	asStandby := func(p *Plan) { p.Standby, p.User, p.ClusterSecretFile, p.HtpasswdFile = true, "", secret, secret }
	for want, change := range map[string]func(*Plan){
		"missing: --replica-bucket or --replica-mount":    func(p *Plan) { p.Replica.Region = "eu-west-1" },
		"missing: --replica-region or --replica-endpoint": func(p *Plan) { p.Replica.Bucket = "copy" },
		"--replica-mount is inside the data directory":    func(p *Plan) { p.Replica.Mount = "/var/lib/pontoon/copy" },
		"--replica-endpoint-ca":                           func(p *Plan) { p.Replica = Store{Bucket: "copy", Region: "eu-west-1", EndpointCA: secret} },
		"overlaps the storage":                            func(p *Plan) { p.Replica = p.Store },
		"missing: --cluster-secret-file":                  func(p *Plan) { p.Standby = true },
		"require --standby":                               func(p *Plan) { p.ClusterSecretFile = secret },
		"cannot be used with --standby":                   func(p *Plan) { asStandby(p); p.User = "ann" },
		"--cluster-secret-file: ":                         func(p *Plan) { asStandby(p); p.ClusterSecretFile = os.DevNull },
		"has no bcrypt password":                          asStandby,
	} {
		p := newPlan(t)
		p.User, p.Bucket, p.Region = "ann", "layers", "us-east-1"
		change(p)
		_, err := p.Run(nil, nil, true)
		if left, _ := os.ReadDir(p.Dir); !strings.Contains(fmt.Sprint(err), want) || len(left) > 0 {
			t.Errorf("got %v and the files %v, want %q", err, left, want)
		}
	}
}

func TestAzureAndGoogleCloudStorageAreSetUp(t *testing.T) {
	const jsonKey = `{"type":"service_account"}`
	p, accountKey, keyFile := newPlan(t), filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "key.json")
	must(t, os.WriteFile(accountKey, []byte("\xff\xfea\x002\x00V\x005\x00\r\x00\n\x00"), 0o600)) // UTF-16
	must(t, os.WriteFile(keyFile, []byte("\ufeff"+jsonKey), 0o600))
	p.User, p.Store = "ann", Store{Driver: "azure", Account: "acme", Bucket: "layers", SecretKeyFile: accountKey}
	p.Replica = Store{Bucket: "gs://copy", SecretKeyFile: keyFile}
	c, _ := runPlan(t, p)
	if c.Storage.Description() != "azure acme/layers" || c.Storage.Azure.AccountKey != "a2V5" ||
		c.Replica.Storage.Place() != "gcs copy" || contentOf(t, c.Replica.Storage.GCS.KeyFile) != jsonKey {
		t.Errorf("the configuration is:\n%s", contentOf(t, p.Path(configFile)))
	}

	for want, store := range map[string]Store{
		"--account":             {Driver: "azure", Bucket: "layers"},
		"gs://layers":           {Driver: "azure", Account: "acme", Bucket: "gs://layers"},
		"apply only to S3":      {Driver: "gcs", Bucket: "layers", Region: "eu"},
		"needs --driver azure":  {Bucket: "layers", Region: "eu", Account: "acme"},
		"expected the JSON key": {Driver: "gcs", Bucket: "layers", SecretKeyFile: accountKey},
		"--driver":              {Driver: "swift", Bucket: "layers"},
	} {
		p := newPlan(t)
		p.User, p.Store = "ann", store
		if _, err := p.Run(nil, nil, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, expected %q", store, err, want)
		}
	}
}

func TestAMarkerLocationIsSetUp(t *testing.T) {
	for place, marker := range map[string]Store{"filesystem /srv/marker": {Mount: "/srv/marker"}, "gcs marker": {Bucket: "gs://marker"}} {
		p := newPlan(t)
		p.User, p.Store, p.Marker, p.Replica = "ann", Store{Bucket: "layers", Region: "eu"}, marker, Store{Mount: "/srv/copy"}
		c, _ := runPlan(t, p)
		if c.Storage.Marker == nil || c.Storage.Marker.Place() != place || c.Replica.Storage.Marker != nil ||
			!strings.Contains(contentOf(t, p.Path(mountFile)), `ReadWritePaths="`+marker.Mount) {
			t.Errorf("the configuration is:\n%s", contentOf(t, p.Path(configFile)))
		}
	}
	p := newPlan(t)
	p.User, p.Store, p.Marker = "ann", Store{Mount: "/srv/layers"}, Store{Mount: "/srv/marker"}
	if _, err := p.Run(nil, nil, true); err == nil || !strings.Contains(err.Error(), "only an S3 service") {
		t.Errorf("got %v", err)
	}
}
