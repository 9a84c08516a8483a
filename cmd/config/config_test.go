package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

// laptop returns a test Host with the given environment.
func testHost(env ...string) Host {
	return Host{Env: append([]string{"HOME=/home/ada"}, env...), EUID: 1000, Name: "laptop"}
}

// problems returns the problems that Parse reports, one per line.
func problems(t *testing.T, body string, env ...string) string {
	t.Helper()
	_, err := Parse("p.yml", []byte(body), testHost(env...))
	if err == nil {
		return ""
	}
	var bad *Error
	if !errors.As(err, &bad) {
		t.Fatalf("error is a %T, expected a configError: %s", err, err)
	}
	var lines []string
	for _, p := range bad.Problems {
		lines = append(lines, p.String())
	}
	return strings.Join(lines, "\n")
}

func mustParse(t *testing.T, body string, env ...string) *Loaded {
	t.Helper()
	path := "p.yml"
	if body == "" {
		path = ""
	}
	c, err := Parse(path, []byte(body), testHost(env...))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestDefaultIsSingleNodeOnLoopback(t *testing.T) {
	c := mustParse(t, "")
	if c.HTTP.Addr != "127.0.0.1:5000" || c.HTTP.TLS.Mode != "none" || c.Auth.Kind != "" || !c.Cluster.Alone() || c.Cluster.Addr != "" {
		t.Errorf("got %+v", c.Config)
	}
	if want := "/home/ada/.local/share/pontoon/storage"; c.Storage.Driver != "filesystem" || c.Storage.Filesystem.RootDirectory != want {
		t.Errorf("got store %s in %s, expected filesystem in %s", c.Storage.Driver, c.Storage.Filesystem.RootDirectory, want)
	}
	if c.HTTP.DrainDelay != 0 {
		t.Errorf("a node alone waits %s for a balancer that is not there", c.HTTP.DrainDelay)
	}
	root, err := Parse("", nil, Host{EUID: 0})
	if err != nil || root.Cluster.DataDir != "/var/lib/pontoon" {
		t.Errorf("as root: got %+v, %v", root, err)
	}
	if x := mustParse(t, "", "XDG_DATA_HOME=/xdg"); x.Cluster.DataDir != "/xdg/pontoon" {
		t.Errorf("with XDG_DATA_HOME: got %s", x.Cluster.DataDir)
	}
}

const threeNodes = `version: 0.1
storage: {s3: {bucket: layers, region: eu-central-1}}
http: {addr: ":5000", tls: none}
auth: none
cluster: {join: [a, "b:7000", 2001:db8::1], secretfile: /etc/pontoon/secret}
`

func TestThreeNodesNeedJoinListBucketAndSecret(t *testing.T) {
	c := mustParse(t, threeNodes)
	if want := []string{"a:7946", "b:7000", "[2001:db8::1]:7946"}; !reflect.DeepEqual(c.Cluster.Join, want) {
		t.Errorf("got join %q, expected %q", c.Cluster.Join, want)
	}
	if c.Cluster.Expect != 3 || c.Cluster.Addr != ":7947" || c.Cluster.GossipAddr != ":7946" || c.HTTP.DrainDelay != 5*time.Second {
		t.Errorf("got %+v", c.Cluster)
	}
}

// An unquoted secret must not appear in a message, however YAML interprets its first character.
func TestErrorsDoNotContainSecrets(t *testing.T) {
	for _, first := range "@`%*&!|>\"'{}[]?:-#~=<$" {
		for _, body := range []string{
			"version: 0.1\nstorage:\n  s3:\n    bucket: b\n    accesskey: a\n    secretkey: %cHunter2%s\n",
			"version: 0.1\nstorage: {s3: {bucket: b, accesskey: a, secretkey: %cHunter2%s}}\n",
		} {
			for _, rest := range []string{"", " x", ": x", "\n  x"} {
				if got := problems(t, fmt.Sprintf(body, first, rest)); strings.Contains(got, "Hunter2") {
					t.Errorf("%cHunter2%s: %s", first, rest, got)
				}
			}
		}
	}
}

func TestErrorsIncludeLocationKeyAndRemedy(t *testing.T) {
	for name, test := range map[string]struct {
		body string
		env  []string
		want string
	}{
		"unknown key":         {"version: 0.1\nhttp:\n  adr: :5000\n", nil, "p.yml:3: http.adr: unknown key (did you mean http.addr?)"},
		"unknown section":     {"version: 0.1\nstorrage: {}\n", nil, "p.yml:2: storrage: unknown key (did you mean storage?)"},
		"wrong section":       {"version: 0.1\nstorage: {bucket: x}\n", nil, "p.yml:2: storage.bucket: unknown key (did you mean storage.s3.bucket?)"},
		"twice":               {"version: 0.1\nhttp: {addr: a:1, addr: b:2}\n", nil, "p.yml:2: http.addr: is set twice"},
		"no version":          {"log: {level: info}\n", nil, `p.yml: version: is missing, expected "version: 0.1" as the first line`},
		"wrong version":       {"version: 2\n", nil, `p.yml:1: version: got "2", expected 0.1`},
		"no port":             {"version: 0.1\nhttp: {addr: localhost}\n", nil, `p.yml:2: http.addr: got "localhost", expected host:port with a port of 0 to 65535`},
		"no unit":             {"version: 0.1\nhttp:\n  draintimeout: 30\n", nil, `p.yml:3: http.draintimeout: got "30", expected a duration from 1s to 24h, such as 30s, 1h or 1d`},
		"duration too long":   {"version: 0.1\ngc: {grace: 9000h}\n", nil, `p.yml:2: gc.grace: got "9000h", expected a duration from 1s to 720h`},
		"even voters":         {"version: 0.1\ncluster: {voters: 4}\n", nil, `p.yml:2: cluster.voters: got "4", expected an odd number from 1 to 9`},
		"text for section":    {"version: 0.1\nhttp: yes\n", nil, `p.yml:2: http: got "yes", expected a section with keys such as addr, host, relativeurls`},
		"section for text":    {"version: 0.1\nhttp: {addr: {a: b}}\n", nil, "p.yml:2: http.addr: got a section, expected text"},
		"wrong scalar":        {"version: 0.1\nauth: silly\n", nil, `p.yml:2: auth: got "silly", expected none or local or htpasswd`},
		"refused":             {"version: 0.1\nmiddleware:\n  storage: [{name: x}]\n", nil, "p.yml:2: middleware: not supported: Pontoon has no middleware or plugins"},
		"refused driver":      {"version: 0.1\nstorage: {swift: {container: x}}\n", nil, "p.yml:2: storage.swift: not supported: use Swift's S3 API"},
		"refused by variable": {"", []string{"REGISTRY_HTTP_PREFIX=/x/"}, "$REGISTRY_HTTP_PREFIX: http.prefix: not supported"},
		"bad variable":        {"", []string{"REGISTRY_HTTP_ADDR=5000"}, `$REGISTRY_HTTP_ADDR: http.addr: got "5000", expected host:port`},
		"gap in a list":       {"", []string{"REGISTRY_CLUSTER_JOIN_1=b"}, "$REGISTRY_CLUSTER_JOIN_1: cluster.join: got entry 1 of a list with 0 entries"},
		"value and file":      {"", []string{"REGISTRY_HTTP_HOST=x", "REGISTRY_HTTP_HOST_FILE=/x"}, "$REGISTRY_HTTP_HOST_FILE: conflicts with $REGISTRY_HTTP_HOST: set only one"},
		"no such file":        {"", []string{"REGISTRY_HTTP_HOST_FILE=/nowhere/x"}, "$REGISTRY_HTTP_HOST_FILE: http.host: open /nowhere/x"},

		"two drivers": {"version: 0.1\nstorage: {filesystem: {}, s3: {bucket: x}}\n", nil,
			"p.yml:2: storage: both filesystem (p.yml:2) and s3 (p.yml:2) are configured, expected one: remove one, or choose with REGISTRY_STORAGE"},
		"no bucket":      {"version: 0.1\nstorage: s3\n", nil, "storage.s3.bucket: is missing"},
		"half a key":     {"version: 0.1\nstorage: {s3: {bucket: b, accesskey: k}}\n", nil, "set both accesskey and secretkey"},
		"no certificate": {"version: 0.1\nhttp: {tls: {key: k}}\n", nil, "requires both certificate and key"},
		"beyond loopback without login": {"version: 0.1\nhttp: {addr: ':5000', tls: none}\n", nil,
			"p.yml:2: http.addr :5000 can be reached from other machines, so anybody there could push and delete"},
		"join without secret": {"version: 0.1\nstorage: {s3: {bucket: x}}\ncluster: {join: [a, b]}\n", nil,
			"cluster.secretfile: is missing: nodes authenticate each other with a shared secret"},
		"ten to join": {"version: 0.1\nstorage: {s3: {bucket: x}}\ncluster: {join: [a, b, c, d, e, f, g, h, i, j], secretfile: s}\n", nil,
			"cluster.join: has 10 addresses, but at most 9 nodes can bootstrap a cluster: set cluster.expect"},
		"join without shared store": {"version: 0.1\ncluster: {join: [a, b], secretfile: s}\n", nil,
			"storage: a local directory"},
		"one to join":         {"version: 0.1\nstorage: {s3: {bucket: x}}\ncluster: {join: [a], expect: 1, secretfile: s}\n", nil, "cluster.expect: is 1, but cluster.join is set"},
		"htpasswd without it": {"version: 0.1\nauth: htpasswd\n", nil, "auth.htpasswd.path: is missing"},
		"two documents":       {"version: 0.1\n---\nversion: 0.1\n", nil, "more than one YAML document"},
		"no YAML":             {"version: [\n", nil, "p.yml: yaml: line"},
		"a code page":         {"version: 0.1\nlog: {fields: {ort: K\xf6ln}}\n", nil, "p.yml:2: is not UTF-8: save the file as UTF-8"},
		"a first line's NBSP": {"version:\u00a0 0.1\n# comment\nlog:\n  level: info\n", nil, "p.yml:1: contains a no-break space"},
		"a web page's space":  {"version: 0.1\nlog:\n  level:\u00a0info\n  formatter: text\n", nil, "p.yml:3: contains a no-break space"},
		"a fence":             {"```yaml\nversion: 0.1\n", nil, "p.yml:1: is a Markdown code fence, not YAML: remove this line"},
		"a tab":               {"version: 0.1\nhttp:\n\taddr: a:1\n", nil, "p.yml:3: is indented with a tab, expected spaces"},
		"a bare *":            {"version: 0.1\ngc:\n  schedule: */5 * * * *\n", nil, "p.yml:3: has a value that begins with a character"},
		"a bare @":            {"version: 0.1\ngc:\n  schedule: @every 6h\n", nil, "p.yml:3: has a value that begins with a character"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := problems(t, test.body, test.env...); !strings.Contains(got, test.want) {
				t.Errorf("got\n%s\nexpected\n%s", got, test.want)
			}
		})
	}
}

// A row that rejects a section covers all its keys, so it must be removed when one of them becomes supported.
func TestNoSupportedKeyInUnsupportedSection(t *testing.T) {
	table := keysOf(new(Config), testHost())
	for _, other := range table {
		for _, k := range table {
			if other.class != supported && k.class == supported && strings.HasPrefix(k.path, other.path+".") {
				t.Errorf("%s is taken, and %s is not: %s", k.path, other.path, other.doc)
			}
		}
	}
}

func TestClusterTLSRequiresAllKeys(t *testing.T) {
	c := mustParse(t, "version: 0.1\ncluster:\n  tls: {certificate: /c, key: /k, ca: /a, names: ['*.p.example.com']}\n")
	if want := (NodeTLSConfig{"/c", "/k", "/a", []string{"*.p.example.com"}}); !reflect.DeepEqual(c.Cluster.TLS, want) {
		t.Errorf("got %+v", c.Cluster.TLS)
	}
	c = mustParse(t, "", "REGISTRY_CLUSTER_TLS_CERTIFICATE=/c", "REGISTRY_CLUSTER_TLS_KEY=/k", "REGISTRY_CLUSTER_TLS_CA=/a", "REGISTRY_CLUSTER_TLS_NAMES=[p]")
	if c.Cluster.TLS.CA != "/a" {
		t.Errorf("got %+v from the environment", c.Cluster.TLS)
	}
	want := "p.yml:2: cluster.tls: requires all of certificate, key, ca and names"
	if got := problems(t, "version: 0.1\ncluster: {tls: {certificate: /c, key: /k, ca: /a}}\n"); got != want {
		t.Errorf("got\n%s\nexpected\n%s", got, want)
	}
}

func TestAllProblemsAreReported(t *testing.T) {
	got := problems(t, "version: 0.1\nhttp: {adr: x, addr: y}\nredis: {addr: z}\nstorage: {oss: {bucket: x}}\n")
	if n := strings.Count(got, "\n") + 1; n != 3 {
		t.Errorf("got %d problems, expected 3:\n%s", n, got)
	}
}

func TestIgnoredKeysCauseANotice(t *testing.T) {
	c := mustParse(t, "version: 0.1\nhttp: {secret: abc}\nstorage:\n  cache: {blobdescriptor: redis}\n  filesystem: {}\n",
		"REGISTRY_REDIS_ADDR=localhost:6379", "REGISTRY_TYPO=1", "REGISTRY_PORT=tcp://10.0.0.1:5000", "REGISTRY_SERVICE_HOST=10.0.0.1",
		"REGISTRY_PORT_5000_TCP_ADDR=10.0.0.1", "REGISTRY_STORAGE_S3_CHUNKSIZE=10")
	got := strings.Join(c.Notices, "\n")
	for _, want := range []string{
		"p.yml:2: http.secret: ignored: upload state is replicated to all nodes",
		"p.yml:4: storage.cache: ignored",
		"$REGISTRY_REDIS_ADDR: redis: ignored",
		"$REGISTRY_TYPO: is not a Pontoon setting and was ignored",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("expected %q in\n%s", want, got)
		}
	}
	if strings.Contains(got, "PORT") || strings.Contains(got, "SERVICE") || strings.Contains(got, "abc") {
		t.Errorf("Kubernetes' variables or a secret are in\n%s", got)
	}
}

func TestTheEnvironmentOverridesTheFile(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(dir, "key")
	if err := os.WriteFile(secret, []byte("\ufeffs3cret\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := mustParse(t, "version: 0.1\nstorage: {filesystem: {rootdirectory: /x}}\nlog: {fields: {a: b}}\nhttp: {headers: {X-A: [b]}}\n",
		"REGISTRY_STORAGE=s3", "REGISTRY_STORAGE_S3_REGION=r", "REGISTRY_STORAGE_S3_BUCKET=layers", "REGISTRY_STORAGE_S3_ACCESSKEY=AKIA",
		"REGISTRY_STORAGE_S3_SECRETKEY_FILE="+secret, "REGISTRY_STORAGE_S3_FORCEPATHSTYLE=true",
		"REGISTRY_CLUSTER_JOIN_10=k", "REGISTRY_CLUSTER_JOIN=[a,b,c,d,e,f,g,h,i]", "REGISTRY_CLUSTER_JOIN_2=C", "REGISTRY_CLUSTER_JOIN_9=j",
		"REGISTRY_CLUSTER_EXPECT=3", "REGISTRY_CLUSTER_SECRETFILE=/s", "REGISTRY_AUTH=htpasswd", "REGISTRY_AUTH_HTPASSWD_PATH=/h",
		"REGISTRY_LOG_FIELDS_SERVICE=registry", "REGISTRY_HTTP_HEADERS_x-a=['c', 'd']", "REGISTRY_HTTP_DRAIN={delay: 7s}",
		"REGISTRY_HTTP_TLS=none", "REGISTRY_LOG_LEVEL=debug")
	if c.Storage.Driver != "s3" || c.Storage.S3.Bucket != "layers" || c.Storage.S3.SecretKey != "s3cret" || !c.Storage.S3.ForcePathStyle {
		t.Errorf("got storage %+v", c.Storage)
	}
	if j := c.Cluster.Join; len(j) != 11 || j[2] != "C:7946" || j[10] != "k:7946" {
		t.Errorf("got join %q", j)
	}
	if c.Auth.Kind != "htpasswd" || c.Auth.Path != "/h" || c.Log.Level != "debug" || c.HTTP.DrainDelay != 7*time.Second {
		t.Errorf("got %+v %+v", c.Auth, c.HTTP)
	}
	if got := c.HTTP.Headers; len(got) != 1 || !reflect.DeepEqual(got["x-a"], []string{"c", "d"}) {
		t.Errorf("got headers %v", got)
	}
	if got := c.Log.Attributes(); !reflect.DeepEqual(got, map[string]string{"a": "b", "SERVICE": "registry"}) {
		t.Errorf("got fields %v", got)
	}
}

func TestDistributionConfigurationIsAccepted(t *testing.T) {
	c := mustParse(t, `version: 0.1
log:
  fields:
    service: registry
storage:
  cache:
    blobdescriptor: inmemory
  filesystem:
    rootdirectory: /var/lib/registry
    maxthreads: 100
http:
  addr: :5000
  headers:
    X-Content-Type-Options: [nosniff]
  tls:
    certificate: /certs/tls.crt
    key: /certs/tls.key
auth:
  htpasswd:
    realm: basic-realm
    path: /etc/registry
health:
  storagedriver:
    enabled: true
    interval: 10s
    threshold: 3
`)
	if c.HTTP.TLS.Mode != "files" || c.Auth.Kind != "htpasswd" || c.Storage.Filesystem.RootDirectory != "/var/lib/registry" || len(c.Notices) != 3 {
		t.Errorf("got %+v with notices %q", c.Config, c.Notices)
	}
}

func TestPrintedConfigurationRoundTrips(t *testing.T) {
	for _, body := range []string{"version: 0.1\n", threeNodes, "version: 0.1\nauth: {htpasswd: {path: /h}}\nlog: {fields: {a: b}}\n" +
		"http: {addr: ':443', headers: {X-A: [b, c]}, proxyprotocol: {trusted: [10.0.0.0/8]}, tls: {names: [r.example.com]}}\n"} {
		c := mustParse(t, body)
		printed, err := c.YAML()
		if err != nil {
			t.Fatal(err)
		}
		if again := mustParse(t, string(printed)); !reflect.DeepEqual(again.Config, c.Config) {
			t.Errorf("got\n%+v\nexpected\n%+v\nfrom\n%s", again.Config, c.Config, printed)
		}
	}
}

func TestSecretsAreRedacted(t *testing.T) {
	body := "version: 0.1\nstorage: {s3: {bucket: b, region: r, accesskey: HUSH1, secretkey: HUSH2, proxy: 'http://u:HUSH3@p:1'}}\n"
	c := mustParse(t, body)
	printed, err := c.YAML()
	if err != nil || strings.Contains(string(printed), "HUSH") || !strings.Contains(string(printed), redacted) {
		t.Errorf("got %v\n%s", err, printed)
	}
	if got := problems(t, "version: 0.1\nstorage: {s3: {bucket: b, secretkey: [HUSH]}}\n"); strings.Contains(got, "HUSH") {
		t.Errorf("got %s", got)
	}
}

func FuzzConfig(f *testing.F) {
	f.Add([]byte(threeNodes))
	f.Add([]byte("version: 0.1\nhttp: &a {tls: none, addr: 127.0.0.1:1}\nstorage: {filesystem: }\nlog: {fields: {a: b}}\n"))
	f.Add([]byte("a: &a [*a]\n"))
	f.Add([]byte("version: 0.1\nauth: {htpasswd: {path: x}}\nhttp: {headers: {A: [b]}}\nredis: {a: 1}\nproxy: 1\n"))
	f.Fuzz(func(t *testing.T, body []byte) { checkRoundTrip(t, body, testHost()) })
}

func FuzzEnv(f *testing.F) {
	f.Add("HTTP_ADDR", "127.0.0.1:0")
	f.Add("CLUSTER_JOIN_0", "a")
	f.Add("HTTP_HEADERS_X-A", "[a, b]")
	f.Add("HTTP_HEADERS_X-A", "K\xf6ln")
	f.Add("LOG_FIELDS_K\xd6LN", "a")
	f.Add("CLUSTER_DATADIR", "/srv/K\xf6ln")
	f.Add("STORAGE", "{s3: {bucket: b}}")
	f.Add("HTTP_TLS_CLIENTCAS", "&a [*a]")
	f.Add("LOG_LEVEL_FILE", "/dev/null")
	f.Fuzz(func(t *testing.T, name, value string) {
		if strings.HasSuffix(name, "_FILE") {
			return // it would read files of this machine
		}
		checkRoundTrip(t, []byte("version: 0.1\n"), testHost(EnvPrefix+name+"="+value))
	})
}

// checkRoundTrip asserts that a configuration is rejected with an Error, or can be printed and parsed again.
func checkRoundTrip(t *testing.T, body []byte, h Host) {
	c, err := Parse("p.yml", body, h)
	var bad *Error
	if err != nil && (!errors.As(err, &bad) || len(bad.Problems) == 0) {
		t.Fatalf("error is a %T: %s", err, err)
	}
	if err != nil {
		return
	}
	printed, err := c.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(printed), redacted) {
		return
	}
	again, err := Parse("printed.yml", printed, testHost())
	if err != nil {
		t.Fatalf("printed configuration is refused: %s\n%s", err, printed)
	}
	if !reflect.DeepEqual(again.Config, c.Config) {
		t.Fatalf("printed configuration differs:\n%+v\n%+v\n%s", again.Config, c.Config, printed)
	}
}
