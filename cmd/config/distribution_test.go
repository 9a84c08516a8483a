package config

import (
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
)

// disabledKeys sets every key of distribution (2.8 and 3.1) that Pontoon does not support to off, empty or its default.
const disabledKeys = `version: 0.1
log:
  reportcaller: false
  hooks: [{type: mail, disabled: true, levels: [panic], options: {smtp: {addr: mail.example.com:25}}}]
storage:
  filesystem: {rootdirectory: /var/lib/registry, maxthreads: 100}
  maintenance: {readonly: {enabled: false}, uploadpurging: {enabled: true, age: 168h}}
  redirect: {disable: false}
  tag: {concurrencylimit: 8}
http:
  net: tcp
  prefix: /
  tls: {certificate: "", key: "", clientcas: [], letsencrypt: {cachefile: "", email: a@example.com, hosts: [a]}}
  draintimeout: 0s
  http2: {disabled: false}
  h2c: {enabled: false}
middleware: {storage: [{name: cloudfront, disabled: true, options: {baseurl: "https://x/"}}], registry: []}
reporting: {bugsnag: {apikey: "", releasestage: production}, newrelic: {licensekey: "", name: registry}}
notifications:
  events: {includereferences: true}
  endpoints:
    - {name: old, disabled: true, url: "http://127.0.0.1:9/", timeout: 1s}
    - {name: none, url: ""}
health: {file: [], http: [{uri: ""}], tcp: [], storagedriver: {enabled: false}}
proxy: {remoteurl: "", username: "", ttl: 168h}
validation: {manifests: {urls: {allow: [], deny: []}}}
policy: {repository: {classes: []}}
compatibility: {schema1: {enabled: false}}
catalog: {maxentries: 0}
tags: {maxtags: 0}
`

func TestDisabledUnsupportedKeysAreAccepted(t *testing.T) {
	c := mustParse(t, disabledKeys)
	if c.HTTP.TLS.Mode != "none" || c.HTTP.DrainTimeout != time.Minute || c.Catalog != 1000 || c.Tags != 1000 {
		t.Errorf("got %+v", c.Config)
	}
	for name, body := range map[string]string{
		"S3":                   "storage: {s3: {region: r, bucket: b, accelerate: false, usedualstack: false, usefipsendpoint: false, redirectendpoint: '', objectacl: private}}",
		"own authority":        "cluster: {tls: {certificate: '', key: '', ca: '', names: []}}",
		"backups":              "backup: {s3: {bucket: '', region: }}",
		"no value":             "http: {tls: {certificate: , key: }, host: , debug: {addr: }, headers: }",
		"empty sections":       "http: {}\nauth: {}\nlog: []\nproxy: {}\nnotifications:\n  endpoints: []\nmiddleware:",
		"scheme in a map":      "http: {addr: ':5000', tls: none}\nauth: {none: {}}",
		"all URLs":             "validation: {manifests: {urls: {allow: [a, '^https?://'], deny: []}}}",
		"any URL":              "validation: {manifests: {urls: {allow: ['.*']}}}",
		"off with the section": "validation: {disabled: true, manifests: {urls: {allow: [a]}}}",
	} {
		if got := problems(t, "version: 0.1\n"+body+"\n"); got != "" {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestEnabledUnsupportedKeysAreRejected(t *testing.T) {
	for body, key := range map[string]string{
		"log: {hooks: [{type: mail}]}":                                  "log.hooks",
		"storage: {inmemory: }":                                         "storage.inmemory",
		"storage: {rados: {}}":                                          "storage.rados",
		"storage: {s3: {region: r, bucket: b, usefipsendpoint: true}}":  "storage.s3.usefipsendpoint",
		"storage: {s3: {region: r, bucket: b, objectacl: public-read}}": "storage.s3.objectacl",
		"http: {prefix: /registry/}":                                    "http.prefix",
		"middleware: {storage: [{name: redirect}]}":                     "middleware",
		"reporting: {newrelic: {licensekey: x}}":                        "reporting.newrelic",
		"log: {hooks: [{disabled: true, type: a}, {type: b}]}":          "log.hooks",
		"x-a: &a {type: b}\nlog: {hooks: [{<<: *a, levels: c}]}":        "log.hooks",
		"health: {tcp: [{addr: 'redis:6379'}]}":                         "health.tcp",
		"validation: {manifests: {urls: {deny: [a]}}}":                  "validation.manifests.urls",
		"validation: {manifests: {urls: {allow: ['^https://']}}}":       "validation.manifests.urls",
		"validation: {manifests: {urls: {allow: [.*], deny: [a]}}}":     "validation.manifests.urls",
		"policy: {repository: {classes: [image]}}":                      "policy",
		"auth: {silly: {}}":                                             "auth.silly",
	} {
		if got := problems(t, "version: 0.1\n"+body+"\n"); !strings.Contains(got, ": "+key+": not supported: ") {
			t.Errorf("%s: got %q, expected a refusal of %s", body, got, key)
		}
	}
}

func TestEmptyVariableKeepsDefault(t *testing.T) {
	c := mustParse(t, "", "REGISTRY_HTTP_TLS_CERTIFICATE=", "REGISTRY_HTTP_TLS_KEY=", "REGISTRY_PROXY_REMOTEURL=", "REGISTRY_HTTP_DEBUG=",
		"REGISTRY_HTTP_ADDR=", "REGISTRY_LOG_LEVEL=", "REGISTRY_STORAGE=", "REGISTRY_STORAGE_S3_BUCKET=", "REGISTRY_STORAGE_GCS_BUCKET=",
		"REGISTRY_AUTH=", "REGISTRY_AUTH_TOKEN_REALM=", "REGISTRY_CLUSTER_JOIN_0=", "REGISTRY_STORAGE_DELETE_ENABLED=",
		"REGISTRY_HTTP_HOST_FILE=", "REGISTRY_HTTP_HOST=\"\"", "REGISTRY_NOTIFICATIONS_ENDPOINTS_0_URL=", "REGISTRY_TYPO=")
	if plain := mustParse(t, ""); !reflect.DeepEqual(c.Config, plain.Config) || len(c.Notices) > 0 {
		t.Errorf("got %+v\nexpected %+v\nnotices %q", c.Config, plain.Config, c.Notices)
	}
}

// As in distribution, ${NAME:-} in a Compose file clears the value from the configuration file.
func TestEmptyVariableClearsStringFromFile(t *testing.T) {
	c := mustParse(t, `version: 0.1
http: {addr: "127.0.0.1:5050", host: "https://r.example.com", tls: {certificate: /c, key: /k}}
proxy: {remoteurl: "https://registry-1.docker.io"}
log: {level: debug}
`, "REGISTRY_HTTP_HOST=", "REGISTRY_HTTP_TLS_CERTIFICATE=", "REGISTRY_HTTP_TLS_KEY=", "REGISTRY_PROXY_REMOTEURL=", "REGISTRY_HTTP_ADDR=", "REGISTRY_LOG_LEVEL=")
	if c.HTTP.Host != "" || c.HTTP.TLS.Mode != "none" || c.HTTP.Addr != "127.0.0.1:5050" || c.Log.Level != "debug" {
		t.Errorf("got %+v %+v", c.HTTP, c.Log)
	}
}

func TestKubernetesServiceVariablesAreIgnored(t *testing.T) {
	var env []string
	for _, service := range []string{"", "_PROXY", "_NOTIFICATIONS", "_MIDDLEWARE", "_POLICY", "_REDIS", "_HTTP", "_AUTH_TOKEN", "_HTTP_ADDR", "_CLUSTER_JOIN", "_UI"} {
		name := "REGISTRY" + service
		env = append(env, name+"_SERVICE_HOST=10.0.0.7", name+"_SERVICE_PORT=3128", name+"_SERVICE_PORT_HTTP_API=3128", name+"_PORT=tcp://10.0.0.7:3128",
			name+"_PORT_3128_TCP=tcp://10.0.0.7:3128", name+"_PORT_3128_TCP_PROTO=tcp", name+"_PORT_3128_TCP_PORT=3128", name+"_PORT_3128_TCP_ADDR=10.0.0.7")
	}
	c := mustParse(t, "", env...)
	if plain := mustParse(t, ""); !reflect.DeepEqual(c.Config, plain.Config) || len(c.Notices) > 0 {
		t.Errorf("got %+v with notices %q", c.Config, c.Notices)
	}
	if c = mustParse(t, "", "REGISTRY_LOG_FIELDS_SERVICE_HOST=a"); len(c.Log.Fields) != 1 {
		t.Errorf("a field of the log was taken for a Service: %q", c.Log.Fields)
	}
}

// Podman, skopeo and buildah use REGISTRY_AUTH_FILE for their credentials, which collides with distribution's prefix.
func TestPodmanAuthFileIsIgnored(t *testing.T) {
	dir := t.TempDir()
	write := func(name, body string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(body), 0o600); err != nil {
			t.Fatal(err)
		}
		return "REGISTRY_AUTH_FILE=" + path
	}
	for _, logins := range []string{
		write("a", `{"auths": {"registry.example.com": {"auth": "dTpw"}}}`),
		write("b", `{"credHelpers": {"registry.example.com": "secretservice"}}`),
		"REGISTRY_AUTH_FILE=" + filepath.Join(dir, "containers", "auth.json"), // before the first login
	} {
		c := mustParse(t, "", logins, "REGISTRY_AUTH=htpasswd", "REGISTRY_AUTH_HTPASSWD_PATH=/auth/htpasswd")
		if c.Auth.Kind != "htpasswd" || len(c.Notices) != 1 || !strings.Contains(c.Notices[0], "podman") {
			t.Errorf("%s: got %+v with notices %q", logins, c.Auth, c.Notices)
		}
	}
	if c := mustParse(t, "", write("auth.json", `{"htpasswd": {"path": "/auth/htpasswd"}}`)); c.Auth.Path != "/auth/htpasswd" {
		t.Errorf("a file with the section auth was ignored: %+v", c.Auth)
	}
	if got := problems(t, "", "REGISTRY_AUTH_FILE="+filepath.Join(dir, "auth.yml")); !strings.Contains(got, "no such file") {
		t.Errorf("got %q for a file that is not there", got)
	}
}

func TestEnumsAndBooleansParseAsInDistribution(t *testing.T) {
	c := mustParse(t, `version: 0.1
log: {level: INFO, formatter: Text, accesslog: {disabled: On}}
storage: {filesystem: {rootdirectory: /r}, delete: {enabled: no}, redirect: {disable: Yes}}
http: {addr: ":5000", relativeurls: y, tls: None, debug: {addr: None}}
validation: {manifests: {indexes: {platforms: None}}}
catalog: {maxentries: 100000}
`, "REGISTRY_AUTH=None")
	if c.Log.Level != "info" || c.Log.Formatter != "text" || !c.Log.AccessLogDisabled || c.Storage.Delete || !c.Storage.RedirectDisable || !c.HTTP.RelativeURLs ||
		c.HTTP.TLS.Mode != "none" || c.HTTP.DebugAddr != "none" || !c.Validation.SparseIndexes || c.Auth.Kind != "none" || c.Catalog != 10_000 {
		t.Errorf("got %+v", c.Config)
	}
}

// In Compose's list syntax for variables, quotes are part of the value.
func TestQuotesAroundVariableAreStripped(t *testing.T) {
	c := mustParse(t, "", `REGISTRY_AUTH="htpasswd"`, `REGISTRY_AUTH_HTPASSWD_REALM="Registry Realm"`, `REGISTRY_AUTH_HTPASSWD_PATH='/auth/it''s'`,
		`REGISTRY_STORAGE_DELETE_ENABLED="false"`, `REGISTRY_HTTP_HOST="`)
	if c.Auth.Kind != "htpasswd" || c.Auth.Realm != "Registry Realm" || c.Auth.Path != "/auth/it's" || c.Storage.Delete || c.HTTP.Host != `"` {
		t.Errorf("got %+v %+v", c.Auth, c.HTTP)
	}
}

func TestStorageClassesAreReadAsDistributionReadsThem(t *testing.T) {
	for given, want := range map[string]string{"": "", "NONE": "", "none": "", "standard_ia": "STANDARD_IA", "GLACIER_IR": "GLACIER_IR", "gold": "gold"} {
		if got := (S3Config{StorageClass: given}).ForDriver().StorageClass; got != want {
			t.Errorf("%q: got %q, expected %q", given, got, want)
		}
	}
}

func TestQuotedFileVariableIsWatched(t *testing.T) {
	read := func() (*Loaded, error) { return nil, nil }
	s := Reread{Read: read, First: &Loaded{}, Host: testHost(`REGISTRY_STORAGE_S3_SECRETKEY_FILE="/run/secrets/key"`)}
	if files := s.Files(); !slices.Contains(files, "/run/secrets/key") {
		t.Errorf("got %q", files)
	}
}

func TestLegacyLogLevelIsAFallback(t *testing.T) {
	for body, want := range map[string]string{
		"loglevel: Debug":                         "debug",
		"loglevel: debug\nlog: {level: warn}":     "warn",
		"log: {level: warn}\nloglevel: debug":     "warn",
		"loglevel: debug\nlog: {formatter: json}": "debug",
	} {
		c := mustParse(t, "version: 0.1\n"+body+"\n")
		if c.Log.Level != want {
			t.Errorf("%q: got %s, expected %s", body, c.Log.Level, want)
		}
	}
	if c := mustParse(t, "", "REGISTRY_LOGLEVEL=error"); c.Log.Level != "error" {
		t.Errorf("got %s by the variable", c.Log.Level)
	}
}

func TestYAMLMergeKeys(t *testing.T) {
	c := mustParse(t, `version: 0.1
x-listen: &listen {addr: "127.0.0.1:1", host: "https://a"}
x-more:
  - &quiet {host: "https://b", debug: {addr: none}}
http:
  <<: [*listen, *quiet]
  addr: 127.0.0.1:2
  headers: {<<: {X-A: [a]}, X-B: [b]}
log: {fields: &fields {a: b}}
`)
	if h := c.HTTP; h.Addr != "127.0.0.1:2" || h.Host != "https://a" || h.DebugAddr != "none" || len(h.Headers) != 2 {
		t.Errorf("got %+v", h)
	}
	for body, want := range map[string]string{
		"http: {<<: text}":                 "http.<<: unknown key",
		"http: &h {<<: *h, adr: x}":        "http.adr: unknown key",
		"http: {<<: {addr: a:1, addr: b}}": "", // any result is fine, as long as parsing terminates
	} {
		if got := problems(t, "version: 0.1\n"+body+"\n"); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, expected %q", body, got, want)
		}
	}
}

func TestClientVisibleKeysTakeEffect(t *testing.T) {
	c := mustParse(t, `version: 0.1
http: {http2: {disabled: true}, h2c: {enabled: true}, debug: {prometheus: {enabled: true, path: /custom}}}
validation: {disabled: true}
`)
	if h := c.HTTP; !h.HTTP1Only || !h.H2C || h.metricsPath() != "/custom" || !c.Validation.SparseIndexes || len(c.Notices) > 0 {
		t.Errorf("got %+v %+v with notices %q", h, c.Validation, c.Notices)
	}
	apiConfig, err := mustParse(t, "version: 0.1\nhttp: {tls: {certificate: c, key: k}, http2: {disabled: true}, h2c: {enabled: true}, debug: {prometheus: {path: /custom}}}\n").
		ForAPI(testHost(), nil, metrics.New(), slog.New(slog.DiscardHandler))
	if err != nil || !apiConfig.TLS.HTTP1Only || !apiConfig.H2C || apiConfig.MetricsPath != "/custom" {
		t.Errorf("the server is told %+v, %v", apiConfig, err)
	}
	if c := mustParse(t, "version: 0.1\nvalidation: {enabled: true, disabled: true}\nhttp: {debug: {prometheus: {enabled: false}}}\n"); c.Validation.SparseIndexes || c.HTTP.metricsPath() != "none" {
		t.Errorf("got %+v %+v", c.HTTP, c.Validation)
	}
}

func TestOnlyListedPlatformsAreRequired(t *testing.T) {
	want := []oci.Platform{{Architecture: "amd64", OS: "linux"}, {Architecture: "arm64", OS: "linux"}}
	c := mustParse(t, `version: 0.1
validation:
  manifests:
    indexes:
      platforms: List
      platformlist: [{architecture: amd64, os: linux}]
`, "REGISTRY_VALIDATION_MANIFESTS_INDEXES_PLATFORMLIST_1_ARCHITECTURE=arm64", "REGISTRY_VALIDATION_MANIFESTS_INDEXES_PLATFORMLIST_1_OS=linux")
	if !c.Validation.SparseIndexes || !reflect.DeepEqual(c.Validation.requiredPlatforms(), want) {
		t.Errorf("got %+v", c.Validation)
	}
	printed, err := c.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if again := mustParse(t, string(printed)); !reflect.DeepEqual(again.Config, c.Config) {
		t.Errorf("got\n%+v\nexpected\n%+v\nfrom\n%s", again.Config, c.Config, printed)
	}
	if c := mustParse(t, "version: 0.1\nvalidation: {manifests: {indexes: {platforms: list}}}\n"); c.Validation.SparseIndexes {
		t.Error("without a list every platform must be there")
	}
}

func TestSecretsAreDecodedAndTrimmed(t *testing.T) {
	utf16 := []byte("\xff\xfes\x003\x00c\x00r\x00e\x00t\x00\r\x00\n\x00")
	for name, body := range map[string][]byte{"spaces": []byte(" s3cret \r\n\n"), "UTF-16": utf16, "mark": []byte("\ufeffs3cret")} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, body, 0o600); err != nil {
			t.Fatal(err)
		}
		c := mustParse(t, "version: 0.1\nstorage: {s3: {bucket: b, region: r, accesskey: \"AKIA\\n\"}}\n", "REGISTRY_STORAGE_S3_SECRETKEY_FILE="+path)
		if s := c.Storage.S3; s.SecretKey != "s3cret" || s.AccessKey != "AKIA" {
			t.Errorf("%s: got %q and %q", name, s.AccessKey, s.SecretKey)
		}
	}
	if c := mustParse(t, "", "REGISTRY_HTTP_DRAINTIMEOUT=30s\n"); c.HTTP.DrainTimeout != 30*time.Second {
		t.Errorf("got %v of a variable with a line end", c.HTTP.DrainTimeout)
	}
}

// Every key in distribution's documentation is recognized, so a migrated file never causes "unknown key".
func TestEveryKeyOfDistributionIsKnown(t *testing.T) {
	k := newParser(keysOf(new(Config), testHost()))
	body, err := os.ReadFile("testdata/distribution.yml")
	if err != nil {
		t.Fatal(err)
	}
	var all map[string]any
	if err := yaml.Unmarshal(body, &all); err != nil {
		t.Fatal(err)
	}
	var checkSection func(section string, m map[string]any)
	checkSection = func(section string, m map[string]any) {
		for name := range maps.Keys(m) {
			path := join(section, name)
			key := k.byPath[path]
			if key == nil && !k.sections[path] {
				t.Errorf("%s is not known", path)
			}
			if below, ok := m[name].(map[string]any); ok && k.sections[path] {
				checkSection(path, below)
			}
		}
	}
	checkSection("", all)
}
