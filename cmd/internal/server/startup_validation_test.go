package server

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// configDir is a directory with all the files that the tests' configurations refer to.
type configDir struct {
	t   *testing.T
	dir string
}

func newConfigDir(t *testing.T) configDir {
	g := configDir{t, socketDir(t)}
	cert, key := selfSigned(t, time.Now().Add(time.Hour))
	other, _ := selfSigned(t, time.Now().Add(time.Hour))
	old, oldKey := selfSigned(t, time.Now().Add(-time.Minute))
	for name, body := range map[string][]byte{
		"tls.crt": cert, "tls.key": key, "other.crt": other, "old.crt": old, "old.key": oldKey, "text": []byte("no PEM\n"),
		"secret": []byte(strings.Repeat("s", 43) + "\n"), "short": []byte("hush\n"),
		"users": []byte("ada:$2y$05$" + strings.Repeat("a", 53) + "\n"), "md5": []byte("ada:$apr1$x$y\n"),
		"some":                 []byte("old:$apr1$x$y\nada:$2y$05$" + strings.Repeat("a", 53) + "\n"),
		"departed/node.json":   []byte(`{"format":1,"node_id":"n","cluster_id":"c","departed":{"how":"left the cluster","when":"2026-01-02T03:04:05Z"}}`),
		"departed/raft/log.db": []byte("log"), "half/raft/log.db": []byte("log"),
		"restoring/node.json": []byte(`{"format":1,"node_id":"n","restoring":true}`),
		"member/node.json":    []byte(`{"format":1,"node_id":"n","cluster_id":"c"}`),
		"member/raft/log.db":  []byte("log"),
		"taken/pontoon.sock":  nil,
	} {
		path := filepath.Join(g.dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, body, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(filepath.Join(g.dir, "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	return g
}

func selfSigned(t *testing.T, ends time.Time) (cert, key []byte) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "r"}, NotBefore: ends.Add(-time.Hour * 2), NotAfter: ends,
		DNSNames: []string{"r.example.com"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})
}

// load parses a configuration in which D stands for the directory. By default, it describes a single node on free ports.
func (g configDir) load(body string) *config.Loaded {
	g.t.Helper()
	l, err := config.Parse("p.yml", []byte("version: 0.1\n"+strings.ReplaceAll(body, "D/", g.dir+"/")), testProcess(
		"REGISTRY_HTTP_DEBUG_ADDR=none", "AWS_EC2_METADATA_DISABLED=true").Host)
	if err != nil {
		g.t.Fatal(err)
	}
	if !l.Named("cluster.datadir") {
		l.Cluster.DataDir = filepath.Join(g.dir, "data")
		if !l.Named("storage.filesystem.rootdirectory") {
			l.Storage.Filesystem.RootDirectory = filepath.Join(g.dir, "data", "storage")
		}
	}
	if !l.Named("http.addr") {
		l.HTTP.Addr = "127.0.0.1:0"
	}
	return l
}

// validationError returns the text of a configuration's validation error on this host, or "".
func validationError(ctx context.Context, l *config.Loaded, on config.Occasion) string {
	if err := l.Examine(ctx, testProcess().Host, on); err != nil {
		return err.Error()
	}
	return ""
}

// start opens a node without validating its configuration, runs it until it is ready, and returns its error.
func (g configDir) start(ctx context.Context, l *config.Loaded) error {
	log := slog.New(slog.DiscardHandler)
	r, err := open(ctx, l.Config, testProcess(), log)
	if err != nil {
		return err
	}
	ready := false
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.listener.onReady = func(string) { ready = true; cancel() }
	if err := r.run(ctx); err != nil || !ready {
		return fmt.Errorf("ended, ready %t: %w", ready, err)
	}
	return nil
}

// Validation and startup must agree: both reject each row, and validation also names the setting.
func TestValidationRejectsWhatStartupRejects(t *testing.T) {
	for name, row := range map[string]struct{ body, want string }{
		"no certificate":       {"http: {tls: {certificate: D/none, key: D/tls.key}}", "p.yml:2: http.tls.certificate: D/none does not exist: put"},
		"no key":               {"http: {tls: {certificate: D/tls.crt, key: D/none}}", "http.tls.key: D/none does not exist"},
		"another's key":        {"http: {tls: {certificate: D/other.crt, key: D/tls.key}}", "private key does not match public key"},
		"no PEM":               {"http: {tls: {certificate: D/text, key: D/tls.key}}", "http.tls: load certificate D/text"},
		"folder":               {"http: {tls: {certificate: D/member, key: D/tls.key}}", "http.tls.certificate: D/member is a directory, expected a file"},
		"no client CA":         {"http: {tls: {certificate: D/tls.crt, key: D/tls.key, clientcas: [D/none]}}", "http.tls.clientcas: D/none does not exist"},
		"text as client CA":    {"http: {tls: {certificate: D/tls.crt, key: D/tls.key, clientcas: [D/text]}}", "read client CA D/text: has no certificate in PEM"},
		"insecure suite":       {"http: {tls: {certificate: D/tls.crt, key: D/tls.key, ciphersuites: [TLS_RSA_WITH_RC4_128_SHA]}}", "p.yml:2: http.tls.ciphersuites: TLS_RSA_WITH_RC4_128_SHA is known to be insecure"},
		"bad certificate name": {"http: {tls: {names: [bücher.example]}}", "http.tls.names"},
		"host without scheme":  {"http: {host: r.example.com}", `p.yml:2: http.host: "r.example.com": expected http:// or https://`},
		"own header":           {"http: {headers: {Content-Length: [1]}}", "p.yml:2: http.headers: Content-Length is set by the registry itself"},
		"other's address":      {"http: {addr: '192.0.2.1:0'}\nauth: none", "p.yml:2: http.addr: 192.0.2.1 is not an address of this host"},
		"no users file":        {"auth: {htpasswd: {path: D/none}}", "auth.htpasswd.path: D/none does not exist: create it with `htpasswd -Bc D/none USER`"},
		"old hash":             {"auth: {htpasswd: {path: D/md5}}", `auth.htpasswd.path: read D/md5: line 1: user "ada": expected a bcrypt hash`},
		"realm":                {"auth: {htpasswd: {path: D/users, realm: \"a\\tb\"}}", "auth.htpasswd.realm: \"a\\tb\": expected 1 to 255 bytes of UTF-8 without control"},
		"no secret":            {"cluster: {secretfile: D/none}", "cluster.secretfile: D/none does not exist: copy it from another node"},
		"short secret":         {"cluster: {secretfile: D/short}", "cluster.secretfile: read cluster secret D/short: secret 1 has 4 characters"},
		"folder as secret":     {"cluster: {secretfile: D/member}", "cluster.secretfile: D/member is a directory"},
		"own CA absent":        {"cluster: {addr: '127.0.0.1:0', tls: {certificate: D/tls.crt, key: D/tls.key, ca: D/none, names: [r.example.com]}}", "cluster.tls.ca: D/none does not exist"},
		"own CA is none":       {"cluster: {addr: '127.0.0.1:0', tls: {certificate: D/tls.crt, key: D/tls.key, ca: D/tls.crt, names: [r.example.com]}}", "cluster.tls.ca: D/tls.crt: \"CN=r\" is not a certificate authority"},
		"names of nodes":       {"cluster: {addr: '127.0.0.1:0', tls: {certificate: D/tls.crt, key: D/tls.key, ca: D/tls.crt, names: ['a b']}}", "cluster: OperatorCA: name \"a b\""},
		"data is a file":       {"cluster: {datadir: D/text}", "cluster.datadir: D/text is a file, expected a directory"},
		"data below a file":    {"cluster: {datadir: D/text/x}", "cluster.datadir: "},
		"node that left":       {"cluster: {datadir: D/departed}", "left the cluster at 2026-01-02"},
		"half a directory":     {"cluster: {datadir: D/half}", "has a Raft log, but node.json is missing"},
		"half a restore":       {"cluster: {datadir: D/restoring}", "a restore in D/restoring did not finish"},
		"long socket":          {"cluster: {datadir: D/" + strings.Repeat("x", 100) + "}", "choose a shorter cluster.datadir"},
		"file for the socket":  {"cluster: {datadir: D/taken}", "a file exists at that path: remove it"},
		"store not mounted":    {"storage: {filesystem: {rootdirectory: D/mount/registry}}", "storage.filesystem.rootdirectory: D/mount/registry cannot be created because D/mount does not exist"},
		"store is a file":      {"storage: {filesystem: {rootdirectory: D/text}}", "storage.filesystem.rootdirectory: D/text is a file, expected a directory"},
		"backups not mounted":  {"backup: {directory: D/mount/backup}", "backup.directory: D/mount/backup cannot be created"},
		"no CA of the bucket":  {"storage: {s3: {bucket: b, regionendpoint: 'https://127.0.0.1:1', accesskey: a, secretkey: b, cafile: D/none}}", "storage.s3.cafile: D/none does not exist"},
		"text as its CA":       {"storage: {s3: {bucket: b, regionendpoint: 'https://127.0.0.1:1', accesskey: a, secretkey: b, cafile: D/text}}", "has no certificate in PEM"},
		"too many fields":      {"log: {fields: {" + fields(33) + "}}", "p.yml:2: log.fields: 33 fields, at most 32"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newConfigDir(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			want := strings.ReplaceAll(row.want, "D/", g.dir+"/")
			before := listing(t, g.dir)
			for _, on := range []config.Occasion{config.Starting, config.Asked} {
				if got := validationError(ctx, g.load(row.body), on); !strings.Contains(got, want) {
					t.Errorf("got\n%s\nexpected\n%s", got, want)
				}
			}
			if after := listing(t, g.dir); after != before {
				t.Errorf("the look has changed the disk from\n%s\nto\n%s", before, after)
			}
			if name == "too many fields" || name == "backups not mounted" {
				return // Serve checks these, not open
			}
			if err := g.start(ctx, g.load(row.body)); err == nil {
				t.Error("a node starts with it")
			}
		})
	}
}

func fields(n int) string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprintf("f%d: x", i))
	}
	return strings.Join(all, ", ")
}

func listing(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			fmt.Fprintln(&all, path, info.Mode(), info.Size(), info.ModTime())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

// Validation accepts each configuration that a node can start with.
func TestValidConfigurationsStart(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	for name, body := range map[string]string{
		"nothing said":  "log: {level: info}",
		"files":         "http: {tls: {certificate: D/tls.crt, key: D/tls.key, clientcas: [D/tls.crt]}, host: 'https://r.example.com'}\nauth: {htpasswd: {path: D/users}}",
		"run out":       "http: {tls: {certificate: D/old.crt, key: D/old.key}}",
		"one old hash":  "auth: {htpasswd: {path: D/some, realm: Büro}}",
		"plain HTTP/2":  "http: {h2c: {enabled: true}, debug: {prometheus: {path: /custom}}}",
		"issued":        "http: {tls: {names: [r.example.com]}}\ncluster: {secretfile: D/secret}",
		"new folders":   "cluster: {datadir: D/a/b/c}\nstorage: {filesystem: {rootdirectory: D/a/layers}}",
		"backups":       "backup: {directory: D/backup}",
		"node to node":  "cluster: {addr: '127.0.0.1:0', gossip: {addr: '127.0.0.1:0'}}",
		"backups off":   "backup: {enabled: false, s3: {bucket: b, region: r, cafile: D/none}}",
		"schedule zone": "gc: {schedule: 'CRON_TZ=Europe/Berlin 0 3 * * *'}",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newConfigDir(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if got := validationError(ctx, g.load(body), config.Asked); got != "" {
				t.Errorf("got\n%s", got)
			}
			if err := g.start(ctx, g.load(body)); err != nil {
				t.Errorf("no node starts with it: %v", err)
			}
		})
	}
}

// Reading a pipe without a writer, or an endless device, would hang the start.
func TestValidationDoesNotBlockOnSpecialFiles(t *testing.T) {
	g := newConfigDir(t)
	huge := filepath.Join(g.dir, "huge")
	if err := errors.Join(os.WriteFile(huge, nil, 0o600), os.Truncate(huge, 1<<40)); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"D/pipe": "is a pipe, expected a file", "/dev/zero": "is a device, expected a file", "D/huge": "has 1099511627776 bytes, expected at most",
	} {
		for _, body := range []string{
			"http: {tls: {certificate: %s, key: D/tls.key}}", "http: {tls: {certificate: D/tls.crt, key: D/tls.key, clientcas: %s}}",
			"auth: {htpasswd: {path: %s}}", "cluster: {secretfile: %s}",
			"cluster: {addr: '127.0.0.1:0', tls: {certificate: D/tls.crt, key: D/tls.key, ca: %s, names: [r]}}",
			"storage: {s3: {bucket: b, regionendpoint: 'https://127.0.0.1:1', accesskey: a, secretkey: b, cafile: %s}}",
		} {
			if got := validationError(t.Context(), g.load(fmt.Sprintf(body, path)), config.Asked); !strings.Contains(got, want) {
				t.Errorf("%s: got\n%s\nexpected\n%s", fmt.Sprintf(body, path), got, want)
			}
		}
	}
}

// validationNotices validates a configuration and returns its notices, one per line.
func validationNotices(t *testing.T, l *config.Loaded, h config.Host, on config.Occasion) string {
	t.Helper()
	if err := l.Examine(t.Context(), h, on); err != nil {
		t.Fatal(err)
	}
	return strings.Join(l.Notices, "\n")
}

// registry2 is a typical configuration of distribution, with the test's directories.
const registry2 = "storage: {filesystem: {rootdirectory: D/layers}}\nhttp: {addr: ':0'}\nauth: {htpasswd: {realm: r, path: D/users}}"

func TestDistributionConfigurationCausesNotices(t *testing.T) {
	g := newConfigDir(t)
	if err := os.MkdirAll(filepath.Join(g.dir, "layers", "docker/registry/v2", "repositories"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, on := range []config.Occasion{config.Starting, config.Asked, config.Elsewhere} {
		got := validationNotices(t, g.load(registry2), testProcess().Host, on)
		for _, want := range []string{
			"p.yml:3: http.tls: is not set, so :0 serves HTTPS", "set `http.tls: none`",
			"p.yml:2: storage.delete: is not set, so clients can delete", "set `storage.delete.enabled: false`",
			"cluster.datadir: " + g.dir + "/data holds tags and manifests and must be as durable as the layers in " + g.dir + "/layers",
			"p.yml:2: storage.filesystem.rootdirectory: " + g.dir + "/layers contains images of distribution in docker/registry/v2/. They are not served",
		} {
			if on == config.Elsewhere && strings.Contains(want, "docker/registry") {
				continue
			}
			if !strings.Contains(got, want) {
				t.Errorf("expected %q in\n%s", want, got)
			}
		}
	}
}

func TestExplicitSettingsCauseNoNotices(t *testing.T) {
	g := newConfigDir(t)
	container := testProcess().Host
	container.Passing = func(dir string) bool { return dir != "/var/lib/registry" }
	for name, body := range map[string]string{
		"plain, deletes, directory": "storage: {filesystem: {rootdirectory: D/layers}, delete: {enabled: true}}\nhttp: {addr: ':0', tls: none}\nauth: none\ncluster: {datadir: D/data}",
		"files, no deletes":         "storage: {filesystem: {rootdirectory: D/layers}, delete: {enabled: false}}\nhttp: {addr: ':0', tls: {certificate: D/tls.crt, key: D/tls.key}}\nauth: none\ncluster: {datadir: D/data}",
		"issued":                    "http: {addr: ':0', tls: {names: [r.example.com]}}\nauth: none\ncluster: {datadir: D/data}",
		"three nodes": "storage: {filesystem: {rootdirectory: D/layers, shared: true}}\nhttp: {addr: ':0', tls: none}\nauth: none\n" +
			"cluster: {join: [127.0.0.1, 127.0.0.2, 127.0.0.3], secretfile: D/secret, addr: '127.0.0.1:7947'}",
	} {
		if got := validationNotices(t, g.load(body), container, config.Asked); got != "" {
			t.Errorf("%s: got\n%s", name, got)
		}
	}
	if got := validationNotices(t, g.load("log: {level: info}"), testProcess().Host, config.Asked); got != "" {
		t.Errorf("a node on a laptop: got\n%s", got)
	}
}

// The node warns that its state would be deleted with the container.
func TestUnmountedDataDirectoryCausesANotice(t *testing.T) {
	g := newConfigDir(t)
	container := testProcess().Host
	container.Passing = func(dir string) bool { return dir != "/var/lib/registry" }
	got := validationNotices(t, g.load("log: {level: info}"), container, config.Starting)
	if !strings.Contains(got, g.dir+"/data holds tags and manifests and is deleted with this container") {
		t.Errorf("got\n%s", got)
	}
}

func TestRootIsWarnedOfFilesUnreadableByNodeUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Log("NOT RUN: only root gives files to others")
		return
	}
	const nobody = 65534
	g := newConfigDir(t)
	data := filepath.Join(g.dir, "member")
	if err := errors.Join(os.Chmod(g.dir, 0o755), os.Chown(data, nobody, nobody), os.Chmod(filepath.Join(g.dir, "tls.crt"), 0o644),
		os.Chown(filepath.Join(g.dir, "tls.key"), 0, nobody), os.Chmod(filepath.Join(g.dir, "tls.key"), 0o640)); err != nil {
		t.Fatal(err)
	}
	root := testProcess().Host
	root.EUID = 0
	got := validationNotices(t, g.load("cluster: {datadir: D/member, secretfile: D/secret}\nhttp: {tls: {certificate: D/tls.crt, key: D/tls.key}}"), root, config.Asked)
	if !strings.Contains(got, "cluster.secretfile: "+g.dir+"/secret is not readable by nobody, who owns cluster.datadir") || strings.Contains(got, "http.tls") {
		t.Errorf("got\n%s", got)
	}
}

func TestValidationChecksAdvertisedAddresses(t *testing.T) {
	g := newConfigDir(t)
	l := g.load("storage: {filesystem: {rootdirectory: D/layers, shared: true}}\ncluster: {join: [127.0.0.1, 127.0.0.2, 127.0.0.3], secretfile: D/secret, addr: '127.0.0.2:7947'}")
	if got := validationNotices(t, l, testProcess().Host, config.Asked); got != "" || l.Reach.Node != "127.0.0.2:7947" {
		t.Errorf("got %+v, and was told %q", l.Reach, got)
	}
	l = g.load("storage: {filesystem: {rootdirectory: D/layers, shared: true}}\ncluster: {join: [127.0.0.1, 127.0.0.1, ':7946'], secretfile: D/secret, advertise: '0.0.0.0:7947'}")
	got := validationError(t.Context(), l, config.Asked)
	if !strings.Contains(got, "cluster.advertise: is 0.0.0.0:7947, which other nodes cannot connect to") {
		t.Errorf("got\n%s", got)
	}
	for _, want := range []string{"cluster.join: lists 127.0.0.1:7946 twice", `cluster.join: ":7946" is not a valid node address`} {
		if all := strings.Join(l.Notices, "\n"); !strings.Contains(all, want) {
			t.Errorf("expected %q in\n%s", want, all)
		}
	}
	l = g.load("storage: {filesystem: {rootdirectory: D/layers, shared: true}}\ncluster: {join: ['fe80::7', 'fe80::8'], secretfile: D/secret, advertise: '[fe80::7%lo]:7947'}")
	_ = validationError(t.Context(), l, config.Asked)
	if all := strings.Join(l.Notices, "\n"); !strings.Contains(all, "is [fe80::7%lo]:7947, but this node's gossip address cannot be determined") {
		t.Errorf("got\n%s", all)
	}
}

// This happens when a container that mounts only the layers is created again.
func TestValidationRejectsStoreOfAnotherCluster(t *testing.T) {
	g := newConfigDir(t)
	const body = "storage: {filesystem: {rootdirectory: D/layers}}\ncluster: {datadir: D/%s}"
	if err := g.start(t.Context(), g.load(fmt.Sprintf(body, "first"))); err != nil {
		t.Fatal(err)
	}
	if got := validationError(t.Context(), g.load(fmt.Sprintf(body, "first")), config.Asked); got != "" {
		t.Errorf("the node that it belongs to: got\n%s", got)
	}
	const want = "the store belongs to cluster "
	for _, on := range []config.Occasion{config.Starting, config.Asked} {
		if got := validationError(t.Context(), g.load(fmt.Sprintf(body, "second")), on); !strings.Contains(got, "storage: refused: "+want) {
			t.Errorf("got\n%s", got)
		}
	}
	if err := g.start(t.Context(), g.load(fmt.Sprintf(body, "second"))); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a start says %v", err)
	}
}

func TestADamagedCertificateInABundleCausesAWarning(t *testing.T) {
	g := newConfigDir(t)
	cert, _ := selfSigned(t, time.Now().Add(time.Hour))
	if err := os.WriteFile(filepath.Join(g.dir, "bundle"), append(cert, cert[:100]...), 0o600); err != nil {
		t.Fatal(err)
	}
	loaded := g.load("http: {tls: {certificate: D/tls.crt, key: D/tls.key, clientcas: [D/bundle]}}")
	if got := validationNotices(t, loaded, testProcess().Host, config.Asked); !strings.Contains(got, "1 of 2 certificates are truncated or damaged") {
		t.Errorf("got\n%s", got)
	}
}

func TestExpiredCertificateCausesANotice(t *testing.T) {
	g := newConfigDir(t)
	if got := validationNotices(t, g.load("http: {tls: {certificate: D/old.crt, key: D/old.key}}"), testProcess().Host, config.Asked); !strings.Contains(got, "old.crt expired at") {
		t.Errorf("got\n%s", got)
	}
}

// A permanent error from the bucket is an error. Images of distribution in it, and an unresponsive bucket, cause notices.
//
//test:check
func TestValidationChecksTheBucket(t *testing.T) {
	if testing.Short() {
		t.Skip("starts an S3 server: make check has it")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	g := newConfigDir(t)
	files := filepath.Join(g.dir, "s3")
	server, err := blobstest.NewS3(ctx, files, &syncBuffer{})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Stop()
	inBucket := func(bucket, endpoint string) string {
		return fmt.Sprintf("cluster: {secretfile: D/secret}\nstorage: {delete: {enabled: true}, s3: {bucket: %s, regionendpoint: %q, accesskey: %q, secretkey: %q, forcepathstyle: true, rootdirectory: /old}}",
			bucket, endpoint, server.AccessKey, server.SecretKey)
	}
	if got := validationNotices(t, g.load(inBucket(server.Bucket, server.Endpoint)), testProcess().Host, config.Asked); got != "" {
		t.Errorf("an empty bucket: got\n%s", got)
	}
	if got := validationError(ctx, g.load(inBucket("typo", server.Endpoint)), config.Asked); !strings.Contains(got, "has no such bucket, create it first") {
		t.Errorf("another bucket: got\n%s", got)
	}
	image := filepath.Join(files, server.Bucket, "old", "docker/registry/v2", "repositories/app") // the server stores objects as files
	if err := errors.Join(os.MkdirAll(filepath.Dir(image), 0o700), os.WriteFile(image, []byte("link"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, on := range []config.Occasion{config.Starting, config.Asked} {
		if got := validationNotices(t, g.load(inBucket(server.Bucket, server.Endpoint)), testProcess().Host, on); !strings.Contains(got, "the bucket "+server.Bucket+" contains images of distribution") {
			t.Errorf("a bucket of distribution: got\n%s", got)
		}
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections, but never responds
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	begun := time.Now()
	if got := validationNotices(t, g.load(inBucket("b", "http://"+silent.Addr().String())), testProcess().Host, config.Asked); !strings.Contains(got, "did not respond within 2s") {
		t.Errorf("a silent bucket: got\n%s", got)
	}
	if took := time.Since(begun); took > 20*time.Second {
		t.Errorf("waited %v for a bucket that is silent", took)
	}
}

// A member starts with the default schedule instead.
func TestNonPositiveIntervalIsRejectedOnlyForNewNode(t *testing.T) {
	g := newConfigDir(t)
	const body = "gc: {schedule: '@every 0s'}\nbackup: {enabled: true, schedule: 'CRON_TZ=UTC @every -1h'}"
	got := validationError(t.Context(), g.load(body), config.Asked)
	if !strings.Contains(got, "p.yml:2: gc.schedule: @every 0s: expected a duration above zero") || !strings.Contains(got, "p.yml:3: backup.schedule: @every -1h: expected") {
		t.Errorf("a new node: got\n%s", got)
	}
	for name, text := range map[string]string{"data/node.json": `{"format": 1, "node_id": "n", "cluster_id": "c"}`, "data/raft/log.db": "entries"} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(g.dir, name)), 0o700), os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	l := g.load(body)
	got = validationNotices(t, l, testProcess().Host, config.Starting)
	if !strings.Contains(got, "gc.schedule: @every 0s: expected a duration above zero, such as @every 6h; until then, @every 6h is used") || !strings.Contains(got, "until then, @daily is used") {
		t.Errorf("a member: got\n%s", got)
	}
	if l.GC.Schedule != "@every 6h" || l.Backup.Schedule != "@daily" {
		t.Errorf("in effect are %s and %s", l.GC.Schedule, l.Backup.Schedule)
	}
}
