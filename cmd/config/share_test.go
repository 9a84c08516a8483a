package config

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const sharedCluster = "version: 0.1\ncluster: {join: [a, b, c], secretfile: DIR/secret}\n"

// shareAndLocalize returns the configurations of a node and of a host that joins it. DIR in the file and the environment stands
// for a directory, in which each file that they mention contains its own path.
func shareAndLocalize(t *testing.T, file string, env []string, overrides ...string) (first, joined *Loaded, shared *Bundle) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	from, to := t.TempDir(), t.TempDir()
	expand := func(text string) string {
		return regexp.MustCompile(`DIR/[\w./]+`).ReplaceAllStringFunc(text, func(name string) string {
			path := filepath.Join(from, name)
			check(os.MkdirAll(filepath.Dir(path), 0o700))
			check(os.WriteFile(path, []byte(name), 0o600))
			return path
		})
	}
	host := Host{Name: "host", Env: strings.Fields(expand(strings.Join(env, " ")))}
	first, err := Parse("first.yml", []byte(expand(file)), host)
	check(err)
	shared, err = first.Share(host, "a:7946")
	check(err)
	check(os.Rename(from, from+".hidden")) // the joining host lacks these files
	body, files, err := shared.Localize(to, "192.0.2.14", overrides)
	check(errors.Join(err, os.Rename(from+".hidden", from)))
	if strings.Contains(string(body), from) {
		t.Errorf("the configuration refers to a file of the first node:\n%s", body)
	}
	for _, f := range files {
		check(os.WriteFile(filepath.Join(to, f.Name), f.Content, 0o600))
	}
	joined, err = Parse("joined.yml", body, Host{Name: "host"})
	if err != nil {
		t.Fatalf("%v\n%s", err, body)
	}
	return first, joined, shared
}

// effectiveValues lists all settings with their secrets, and with the contents of files instead of their paths.
func effectiveValues(l *Loaded, p *parser) (values []string) {
	for _, k := range p.keys {
		if all, ok := k.into.(*sections); ok {
			for _, entry := range all.entries {
				values = append(values, effectiveValues(l, entry)...)
			}
		} else if k.class == supported && l.relevant(k.path) {
			value := fmt.Sprint(k.into.plain())
			for _, path := range textsOf(k.into) {
				if content, err := os.ReadFile(path); err == nil {
					value = strings.Replace(value, path, string(content), 1)
				}
			}
			values = append(values, k.path+"="+value)
		}
	}
	return values
}

func TestSharedSettingsHaveTheSameEffect(t *testing.T) {
	const bucket = "storage: {s3: {bucket: layers, region: r}}\n"
	for name, c := range map[string]struct{ file, env string }{
		"no TLS and no login": {bucket + "http: {addr: ':5000', tls: none}\nauth: {none: }", ""},
		"local users":         {bucket + "http: {addr: ':5000'}\nauth: local", ""},
		"variables": {"storage: {filesystem: {rootdirectory: /layers}}", `REGISTRY_STORAGE=s3 REGISTRY_STORAGE_S3_BUCKET=layers
			REGISTRY_STORAGE_S3_REGION=r REGISTRY_STORAGE_S3_ACCESSKEY=0123 REGISTRY_STORAGE_S3_SECRETKEY_FILE=DIR/key REGISTRY_LOG_FIELDS_SITE=null`},
		"files and lists": {bucket + `
http: {tls: {certificate: DIR/tls.crt, key: DIR/tls.key, clientcas: [DIR/one/ca.crt, DIR/two/ca.crt]}}
auth:
  htpasswd: {path: DIR/config.yml}
  oidc: [{name: sso, issuer: "https://sso.example.com", audience: x, jwks: DIR/keys, people: {allow: {groups: [staff]}}}]
notifications: {endpoints: [{name: off, disabled: true}, {name: n, url: "https://example.com", headers: {Authorization: [Bearer x]}}]}
stores: [{name: old, s3: {bucket: old, region: r, cafile: DIR/ca.crt}}, {name: same}]
backup: {s3: {bucket: backups}, keepfor: 3d, schedule: "@daily"}
scan: {scanners: [{name: s, url: "https://scanner.example.com", cafile: DIR/scanner.crt}]}
cache: {size: 1500MB}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			first, joined, _ := shareAndLocalize(t, sharedCluster+c.file, strings.Fields(c.env))
			got := effectiveValues(joined, joined.keys)
			for _, want := range effectiveValues(first, first.keys) {
				if !slices.Contains(got, want) {
					t.Errorf("the joined node lacks %s", want)
				}
			}
			if !maps.Equal(first.Shared(), joined.Shared()) {
				t.Errorf("the nodes would report a difference:\n%v\n%v", first.Shared(), joined.Shared())
			}
		})
	}
}

func TestSharedSettingsOmitThoseOfOneNode(t *testing.T) {
	_, joined, shared := shareAndLocalize(t, `version: 0.1
storage: {s3: {bucket: layers, region: r}}
cluster:
  {join: [x, y, z], secretfile: DIR/secret, node: first, advertise: "192.0.2.11:7947", addr: "192.0.2.11:7000", datadir: /first,
   tls: {certificate: DIR/node.crt, key: DIR/node.key, ca: DIR/ca.crt, names: ["*.example.com"]}}
http: {debug: {addr: "127.0.0.1:9"}}
`, nil, "cluster.tls.certificate=/own.crt", "cluster.tls.key=/own.key")
	c := joined.Cluster
	got := fmt.Sprintf("%s %q %s %s %s %s %d %s", c.NodeName, c.Advertise, c.Addr, c.DataDir, c.TLS.Key, c.Join[3:], c.Expect, joined.HTTP.DebugAddr)
	if want := `host "" 192.0.2.14:7000 /var/lib/pontoon /own.key [a:7946] 3 127.0.0.1:9`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if files := fmt.Sprintf("%s", shared.Files); strings.Contains(files, "node.key") {
		t.Errorf("the node's private key was shared: %s", files)
	}
	shared.Files[0].Name = "../secret"
	if _, _, err := shared.Localize(t.TempDir(), "", nil); err == nil {
		t.Error("accepted a file outside the directory")
	}
}

func TestSharedCloudCredentialsArePassedAlongOrNamed(t *testing.T) {
	const keys = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=key"
	for _, c := range []struct{ storage, env, want, needed string }{
		{"s3: {region: r, bucket: layers}", keys, "storage.s3.secretkey=key", ""},
		{"s3: {region: r, bucket: layers, accesskey: a, secretkey: own}", keys, "storage.s3.secretkey=own", ""},
		{"s3: {region: r, bucket: layers}", keys + " AWS_SESSION_TOKEN=t", "storage.s3.secretkey=", "$AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY $AWS_SESSION_TOKEN"},
		{"gcs: {bucket: layers}", "GOOGLE_APPLICATION_CREDENTIALS=DIR/key.json", "storage.gcs.keyfile=DIR/key.json", ""},
		{"azure: {accountname: account, container: layers, credentials: {type: default_credentials}}", "AZURE_CLIENT_SECRET=s",
			"storage.azure.container=layers", "$AZURE_CLIENT_SECRET"},
	} {
		first, joined, shared := shareAndLocalize(t, sharedCluster+"storage: {"+c.storage+"}", strings.Fields(c.env))
		uses := first.UsesCloudEnvironment(Host{Env: strings.Fields(c.env)})
		if uses == strings.Contains(c.storage, "accesskey") || first.UsesCloudEnvironment(Host{}) {
			t.Errorf("%s with %s: UsesCloudEnvironment is %t, or is true without variables", c.storage, c.env, uses)
		}
		if !slices.Contains(effectiveValues(joined, joined.keys), c.want) || strings.Join(shared.Needed, " ") != c.needed {
			t.Errorf("%s with %s: want %s and %q, got %q and\n%s", c.storage, c.env, c.want, c.needed, shared.Needed, shared.Settings)
		}
	}
}

func TestJoiningNodeDoesNotInheritTheRegion(t *testing.T) {
	const file = sharedCluster + "storage: {s3: {bucket: layers, region: r}}\n"
	first, joined, _ := shareAndLocalize(t, file, []string{"REGISTRY_CLUSTER_REGION=eu-1a"})
	if first.Cluster.Region != "eu-1a" || joined.Cluster.Region != "" {
		t.Errorf("the regions are %q and %q", first.Cluster.Region, joined.Cluster.Region)
	}
}

func TestJoiningNodeKeepsThePathOfASharedFile(t *testing.T) {
	mount := t.TempDir()
	write := func(name, content string) {
		if err := os.WriteFile(filepath.Join(mount, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"secret", "users", "tls.crt", "tls.key"} {
		write(name, "one")
	}
	file := sharedCluster + "storage: {s3: {bucket: layers, region: r}}\nauth: {htpasswd: {path: DIR/users}}\n" +
		"http: {tls: {certificate: DIR/tls.crt, key: DIR/tls.key}}"
	shared, err := mustParse(t, strings.ReplaceAll(file, "DIR", mount)).Share(Host{}, "a:7946")
	if err != nil {
		t.Fatal(err)
	}
	write("tls.key", "two")
	if err := os.Chmod(filepath.Join(mount, "users"), 0o644); err != nil {
		t.Fatal(err)
	}
	want := "[secret tls.key]"
	if os.Geteuid() == 0 { // The service could not read the certificate.
		want = "[secret tls.crt tls.key]"
	}
	body, files, err := shared.Localize("/etc/pontoon", "192.0.2.14", nil)
	var copied []string
	for _, f := range files {
		copied = append(copied, f.Name)
	}
	slices.Sort(copied)
	if err != nil || fmt.Sprint(copied) != want || !strings.Contains(string(body), mount+"/users") {
		t.Errorf("got the copies %v, %v, and\n%s", copied, err, body)
	}
}
