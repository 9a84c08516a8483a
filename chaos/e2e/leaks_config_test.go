package e2e

import (
	"errors"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// configMistake is a configuration with a secret in the wrong place. CANARY stands for the secret, ESCAPED for its URL
// encoding, BESIDE for the path of a second file, and NOWHERE for an address without a listener.
type configMistake struct {
	name, yaml, env, beside string
	says                    string // output of `config check` that locates the mistake
}

func configMistakes() []configMistake {
	const (
		v      = "version: 0.1\n"
		layers = v + "storage:\n  s3:\n    regionendpoint: http://NOWHERE\n    maxattempts: 1\n    bucket: b\n"
		keyed  = layers + "    accesskey: a\n    secretkey: b\n"
		key    = `-----BEGIN PRIVATE KEY-----\nCANARY\n-----END PRIVATE KEY-----`
	)
	return []configMistake{
		{name: "no space", yaml: v + "http:\n  secret:CANARY", says: ":2: http: got"},
		{name: "no space in braces", yaml: v + "http: {secret:CANARY}", says: ":2: http.secret"},
		{name: "comma for colon", yaml: v + "http: {secret, CANARY}", says: "unknown key"},
		{name: "indented too far", yaml: layers + "      secretkey:CANARY", says: ":6: storage.s3.bucket"},
		{name: "open quote", yaml: layers + `    secretkey: "CANARY`, says: "line 7"},
		{name: "star", yaml: layers + "    secretkey: *CANARY", says: "put quotes"},
		{name: "wrong keys", yaml: layers + "    secretkey: [CANARY]\n    secret_key: CANARY\n    secure: CANARY", says: "expected true or false"},
		{name: "open brace", yaml: v, env: "REGISTRY_STORAGE={s3: {secretkey: CANARY", says: "$REGISTRY_STORAGE"},
		{name: "file of secrets as configuration", yaml: "CANARY", says: ":1: got"},
		{name: "value for _FILE", yaml: keyed, env: "REGISTRY_STORAGE_S3_SECRETKEY_FILE=CANARY", says: "not its content"},
		{name: "secret for its file", yaml: v + "cluster: {secretfile: CANARY}", says: "not its content"},
		{name: "key for its file", yaml: v + `http: {tls: {certificate: BESIDE, key: "` + key + `"}}`, says: "not its content"},
		{name: "users for their file", yaml: v, env: "REGISTRY_AUTH_HTPASSWD_PATH=ann:$2y$05$CANARY", says: "not its content"},
		{name: "password for hash", yaml: v + "auth: {htpasswd: {path: BESIDE}}", beside: "ann:CANARY\nCANARY\n", says: "plain text"},
		{name: "secret for certificate", yaml: v + "http: {tls: {certificate: BESIDE, key: BESIDE}}", beside: "CANARY", says: "PEM"},
		{name: "login in host", yaml: v + "http: {host: 'https://me:ESCAPED@NOWHERE'}", says: "without user and password"},
		{name: "login in endpoint", yaml: keyed, env: "REGISTRY_STORAGE_S3_REGIONENDPOINT=me:CANARY@NOWHERE", says: "are ignored"},
		{name: "login in syslog", yaml: v + "audit: {syslog: {address: 'tls://me:CANARY@NOWHERE'}}", says: "audit.syslog.address"},
		{name: "bad proxy", yaml: keyed + "    proxy: me:CANARY@NOWHERE", says: "proxy: must be"},
		{name: "no container", yaml: v + "storage: {azure: {accountkey: CANARY}}", says: "storage.azure.container"},
		{name: "unsupported", says: "not supported", yaml: v + "proxy: {remoteurl: 'http://NOWHERE', password: CANARY}\n" +
			"storage: {swift: {password: CANARY}}\nnotifications: {endpoints: [{url: 'http://NOWHERE/CANARY'}]}"},
		{name: "credential_process", yaml: layers, env: "AWS_CONFIG_FILE=BESIDE", says: "credential_process",
			beside: "[default]\ncredential_process = echo CANARY\n"},
	}
}

func TestNoSecretLeaksFromConfigurationMistakes(t *testing.T) {
	t.Parallel()
	d, dir, nowhere := newLeakDetector(t), t.TempDir(), harness.FreeAddr(t)
	defer d.search()
	file, beside := filepath.Join(dir, "config.yml"), filepath.Join(dir, "beside")
	own := []string{"HOME=" + dir, "AWS_ACCESS_KEY_ID=", "AWS_PROFILE=", "REGISTRY_CLUSTER_DATADIR=" + filepath.Join(dir, "data"),
		"REGISTRY_HTTP_ADDR=" + harness.FreeAddr(t), "REGISTRY_HTTP_DEBUG_ADDR=none", "REGISTRY_CONFIGURATION_PATH=" + file}
	for _, s := range configMistakes() {
		secret := d.canary(s.name)
		fill := strings.NewReplacer("CANARY", secret, "ESCAPED", url.QueryEscape(secret), "BESIDE", beside, "NOWHERE", nowhere).Replace
		harness.ReplaceFile(t, file, fill(s.yaml)+"\n")
		harness.ReplaceFile(t, beside, fill(s.beside))
		env := append([]string{fill(s.env)}, own...)
		printed, _ := d.command(env, "config", "print")
		var err error
		harness.Eventually(t, time.Minute, s.name+" to be reported with "+s.says, func() error { // the store check may time out on a busy machine
			var said string
			if said, err = d.command(env, "config", "check", "-o", "json"); !strings.Contains(said+printed, s.says) {
				return errors.New(said)
			}
			return nil
		})
		if err != nil { // with a valid configuration, serve would not exit
			_, _ = d.command(env, "serve")
			_, _ = d.command(env, "doctor", "--socket", filepath.Join(dir, "no.sock"))
		}
	}
	for _, password := range []string{d.canary("password for --password-file"), beside} {
		harness.ReplaceFile(t, beside, d.canary("password of setup"))
		_, _ = d.command(nil, "setup", "--hosts", "127.0.0.2,127.0.0.3,127.0.0.4", "--name", "127.0.0.1", "--mount", "/mnt",
			"--user", "ann", "--password-file", password, "--dir", filepath.Join(dir, "etc"))
	}
	d.expectOutput("pontoon setup", "not its content")
	d.addFiles("files of setup", filepath.Join(dir, "etc"))
}
