package e2e

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// markerRepository is a harmless marker. Finding it in some output shows that the search could find a secret there.
const markerRepository = "watched/repository"

// secretsCluster is a cluster with every kind of secret and the most verbose output.
type secretsCluster struct {
	*harness.Cluster
	detector          *leakDetector
	s3                *credentialProxy
	ca                *harness.CA
	users             string // the htpasswd file
	client            *harness.Client
	ann, robot, token harness.Account
	bearer            string
	image             harness.TinyImage
}

// TestNoSecretLeaksFromACluster verifies the guarantees about secrets in deploy/docs/concepts/security.md.
func TestNoSecretLeaksFromACluster(t *testing.T) {
	t.Parallel()
	s := newSecretsCluster(t)
	defer s.detector.search() // also if the test ends early
	s.logIn()
	s.failToLogIn()
	s.pasteIntoRequests()
	s.pasteIntoCommands()
	s.runRemoteCommands()
	s.panicInRequests()
	steps := s.RotationSteps(s.detector.canary("new cluster secret"))
	steps[2].Advice = "when the last registry token" // this test does not wait for tokens to expire
	for _, step := range steps[1:] {
		s.ApplyRotationStep(step, s.Nodes[0])
	}
	s.corruptSecretFiles()
	s.runReadOnlyCommands()
	s.readAuditLog()
	s.provokeStoreRejections()
	s.crash()

	s.s3.addObjectsTo(s.detector, "")
	for _, n := range s.Nodes {
		s.detector.addFiles("log of "+n.Name, n.LogFile())
		s.detector.addFiles("data of "+n.Name, filepath.Join(s.DataDir, n.Name))
		s.detector.expectOutput("log of "+n.Name, "DEBUG")
		s.detector.expectOutput("data of "+n.Name, markerRepository)
	}
	for _, text := range []string{markerRepository, "request panicked", "tattling", "SIGQUIT", "\npanic: "} {
		s.detector.expectOutput("log of", text)
	}
	s.detector.expectOutput("bucket/pontoon-backup/", markerRepository)
	for _, place := range []string{"data of node1/audit/", "bucket/pontoon-audit/", "pontoon audit"} {
		s.detector.expectOutput(place, "user or password is wrong")
	}
	s.detector.expectOutput("saved snapshot", markerRepository)
	s.detector.expectOutput("/debug/pprof/heap", "inuse_space")
	s.detector.expectOutput("command line", "serve")
}

func newSecretsCluster(t *testing.T) *secretsCluster {
	d := newLeakDetector(t)
	s := &secretsCluster{detector: d, s3: newCredentialProxy(t), ca: harness.NewCA(t), users: filepath.Join(t.TempDir(), "htpasswd"),
		ann: harness.Account{Name: "ann", Password: d.canary("password")}}
	line := harness.Htpasswd(t, s.ann)
	d.addSecret("htpasswd hash", strings.TrimSpace(line[len("ann:$2a$04$"):]))
	harness.ReplaceFile(t, s.users, line)
	for i, name := range []string{"door", "node1", "node2", "node3"} {
		_, key := s.ca.Sign(name, &x509.Certificate{SerialNumber: big.NewInt(int64(i + 2)), KeyUsage: x509.KeyUsageDigitalSignature,
			DNSNames: []string{name + ".pontoon.test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}})
		scalar, err := key.Bytes()
		harness.Must(t, err)
		d.addSecret("TLS key of "+name, string(scalar))
	}
	s.Cluster = harness.NewCluster(t, s.s3, harness.Options{
		TLS: true, Certificate: filepath.Join(s.ca.Dir, "door"), DrainDelay: "0s",
		Storage: func(*harness.Node) string { return s.s3.section(d, "layers") + "  redirect: {disable: false}" },
		ClusterYAML: []string{"disk: {ballast: 0}",
			fmt.Sprintf("tls: {certificate: %[1]s/NODE.crt, key: %[1]s/NODE.key, ca: %[1]s/ca.crt, names: ['*.pontoon.test']}", s.ca.Dir)},
		ExtraYAML: "backup:\n" + s.s3.section(d, "backups") + "auth: {htpasswd: {path: " + s.users + "}}\nadmin: {allow: [127.0.0.1]}\n" +
			"audit: {stdout: true, pulls: all, rotate: 1s}\nredis: {password: " + d.canary("redis.password") + "}\n",
		Env: []string{"REGISTRY_LOG_LEVEL=debug", "REGISTRY_LOG_SLOWREQUEST=1ms", "GRPC_GO_LOG_SEVERITY_LEVEL=info",
			"REGISTRY_HTTP_PROXYPROTOCOL_TRUSTED=127.0.0.9", // so that the test's address does not count as a balancer
			"REGISTRY_HTTP_SECRET=" + d.canary("http.secret"), "REGISTRY_LOG_FIELDS_TOKEN=" + d.canary("token in log.fields"),
			"REGISTRY_PASSWORD=" + d.canary("unknown variable"), "AWS_SECRET_ACCESS_KEY=" + d.canary("variable of the SDK")},
		BeforeStart: func(c *harness.Cluster) {
			harness.ReplaceFile(t, c.SecretFile, d.canary("old cluster secret")+"\n")
			c.Nodes[1].Env = append(c.Nodes[1].Env, "REGISTRY_LOG_FORMATTER=text", "REGISTRY_AUDIT_FORMAT=ecs")
			for _, n := range c.Nodes {
				n.Faults = harness.EnableFaults(t, n, nil)
			}
		},
	})
	roots := x509.NewCertPool()
	roots.AddCert(s.ca.Cert)
	s.client = harness.NewClient("https://" + s.Nodes[0].Addr)
	s.client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	s.client.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return s
}

// runUntilOutput runs a command on the first node until its output contains words. It retries because a busy machine may cause an
// election.
func (s *secretsCluster) runUntilOutput(words string, args ...string) {
	s.T.Helper()
	n := s.Nodes[0]
	harness.Eventually(s.T, time.Minute, fmt.Sprintf("pontoon %v to say %q", args, words), func() error {
		out, err := s.detector.command(append([]string{"REGISTRY_CONFIGURATION_PATH=" + n.ConfigFile, "DOCKER_CONFIG=" + s.ca.Dir}, n.Env...), args...)
		if !strings.Contains(out, words) || words == "" && err != nil {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
}

// corruptSecretFiles corrupts each file that contains secrets and makes a running node reload it.
func (s *secretsCluster) corruptSecretFiles() {
	n := s.Nodes[0]
	for _, c := range []struct{ file, old, new, says string }{
		{n.ConfigFile, "secretkey: ", "secretkey:", "unknown key"},
		{s.SecretFile, "\n", "\nshort\n", "has 5 characters"},
		{filepath.Join(s.ca.Dir, "door.key"), "-----END", "END", "PEM"},
		{filepath.Join(s.ca.Dir, "node1.key"), "PRIVATE", "PUBLIC", "PUBLIC KEY"},
		{s.users, "\n", "\nben:" + s.detector.canary("password in place of a hash") + "\n", "plain text"},
	} {
		good, err := os.ReadFile(c.file)
		harness.Must(s.T, err)
		harness.ReplaceFile(s.T, c.file, string(bytes.ReplaceAll(good, []byte(c.old), []byte(c.new))))
		n.Proc.Signal(syscall.SIGHUP)
		harness.Eventually(s.T, time.Minute, "the node to read "+c.file, func() error {
			s.requestUntilStatus(http.StatusOK, http.MethodGet, "/v2/", s.ann.BasicAuth(), "")
			return n.WaitForLog(s.T.Context(), 0, c.says, 100*time.Millisecond)
		})
		harness.ReplaceFile(s.T, c.file, string(good))
	}
}

// runReadOnlyCommands runs the read-only commands and fetches every profile.
func (s *secretsCluster) runReadOnlyCommands() {
	saved := filepath.Join(s.LogDir, "saved.tar")
	s.runUntilOutput("", "snapshot", "save")
	s.runUntilOutput("", "snapshot", "save", saved)
	s.detector.addFiles("saved snapshot", saved)
	s.runUntilOutput("secretkey", "config", "print")
	for _, verb := range []string{
		"config print", "config check", "status", "cluster members", "cluster trust", "gc status", "snapshot list", "snapshot inspect latest",
		"access show", "access history", "user list", "robot list", "token list", "tag list " + markerRepository,
	} {
		s.runUntilOutput("", strings.Fields(verb+" -o json")...)
	}
	s.runUntilOutput("node3", "doctor", "-o", "json")
	profiles := regexp.MustCompile(`href='(\w+)\?`).FindAllSubmatch(s.debug(s.Nodes[0], "/debug/pprof/"), -1)
	for _, p := range profiles {
		queries := []string{"", "?debug=1", "?debug=2"}
		if name := string(p[1]); name == "profile" || name == "trace" {
			queries = []string{"?seconds=1"}
		}
		for _, query := range queries {
			s.debug(s.Nodes[0], "/debug/pprof/"+string(p[1])+query)
		}
	}
	s.collectDebugOutput()
}

// readAuditLog runs the audit commands, and waits until the failed logins have reached standard output and the backups.
func (s *secretsCluster) readAuditLog() {
	s.runUntilOutput("", "audit", "--who", s.robot.Password) // a search is recorded too
	s.runUntilOutput("tag.push", "audit")
	s.runUntilOutput("blob.pull", "audit", "-o", "json")
	s.runUntilOutput("", "audit", "verify")
	harness.Must(s.T, s.Nodes[0].WaitForLog(s.T.Context(), 0, `"outcome":"refused"`, time.Minute))
	harness.Eventually(s.T, time.Minute, "copies of the audit trail", func() error {
		s.s3.addObjectsTo(s.detector, "pontoon-audit/")
		return s.detector.has("bucket/pontoon-audit/", "user or password is wrong")
	})
}

func (s *secretsCluster) debug(n *harness.Node, path string) []byte {
	r := harness.NewClient("http://" + n.DebugAddr)
	defer r.HTTP.CloseIdleConnections()
	a, err := r.Do(s.T.Context(), http.MethodGet, path, nil, nil)
	harness.Must(s.T, err)
	s.detector.addOutput(path, a.Body)
	return a.Body
}

func (s *secretsCluster) collectDebugOutput() {
	for _, n := range s.Nodes {
		for _, path := range []string{"/", "/livez", "/readyz", "/healthz", "/startupz", "/metrics", "/debug/health", "/debug/state", "/debug/vars"} {
			s.debug(n, path)
		}
		s.detector.addFiles("command line", fmt.Sprintf("/proc/%d/cmdline", n.Proc.Cmd.Process.Pid))
	}
}

func (s *secretsCluster) provokeStoreRejections() {
	s.s3.refuses.Store(true)
	defer s.s3.refuses.Store(false)
	n := s.Nodes[0]
	harness.Eventually(s.T, time.Minute, "a push that the store refuses", func() error {
		s.requestUntilStatus(0, http.MethodPost, s.image.UploadsPath()+"?digest="+harness.DigestOf([]byte("more")), s.ann.BasicAuth(), "more")
		return n.WaitForLog(s.T.Context(), 0, "tattling", 100*time.Millisecond)
	})
	s.runUntilOutput("tattling", "snapshot", "verify", "latest")
	s.runUntilOutput("tattling", "config", "check")
	s.runUntilOutput("tattling", "doctor")
	s.runUntilOutput("node1", "status")
	s.collectDebugOutput()
}

// crash stops one node with an unrecovered panic, one with SIGQUIT, and one gracefully.
func (s *secretsCluster) crash() {
	s.Nodes[0].Proc.AllowPanic()
	s.Nodes[2].Proc.AllowPanic()
	_, _ = s.Nodes[2].Faults.Arm(s.T.Context(), harness.FaultRule{Point: "state.apply.before", Action: "panic"}) // it may exit before responding
	_, _ = s.Nodes[0].CLI("user", "disable", "ann")                                                              // the crashed node may have been the leader
	_ = s.Nodes[2].Proc.WaitExit(time.Minute)                                                                    // its log is checked later
	harness.Must(s.T, s.Nodes[1].Proc.Terminate(2*time.Minute))
	s.Nodes[0].Proc.SignalAndWait(syscall.SIGQUIT, time.Minute)
}
