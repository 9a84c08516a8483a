package chaos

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
)

// leakyRepository is no secret. Where it is found, a secret would be.
const leakyRepository = "watched/repository"

// stakeout is a cluster that has every kind of secret and says as much as it can.
type stakeout struct {
	*deployment
	net               *dragnet
	s3                *tattler
	ca                *operatorsCA
	users             string // the htpasswd file
	door              *registry
	ann, robot, token account
	bearer            string
	image             stocked
}

// TestNoSecretLeaksFromACluster holds what deploy/docs/concepts/security.md promises of secrets.
func TestNoSecretLeaksFromACluster(t *testing.T) {
	t.Parallel()
	s := newStakeout(t)
	defer s.net.search() // also of a run that ends early
	s.logIn()
	s.failToLogIn()
	s.pasteIntoRequests()
	s.pasteIntoCommands()
	s.operateFromAfar()
	s.panicInRequests()
	steps := s.rotation(s.net.canary("new cluster secret"))
	steps[2].next = "when the last registry token" // nobody waits for that here
	for _, step := range steps[1:] {
		s.rotate(step, s.nodes[0])
	}
	s.spoilFiles()
	s.askEverything()
	s.readTheAudit()
	s.beRefusedByTheStore()
	s.crash()

	s.s3.handOver(s.net, "")
	for _, n := range s.nodes {
		s.net.keepFiles("log of "+n.name, n.logFile())
		s.net.keepFiles("data of "+n.name, filepath.Join(s.data, n.name))
		s.net.saw("log of "+n.name, "DEBUG")
		s.net.saw("data of "+n.name, leakyRepository)
	}
	for _, text := range []string{leakyRepository, "request panicked", "tattling", "SIGQUIT", "\npanic: "} {
		s.net.saw("log of", text)
	}
	s.net.saw("bucket/pontoon-backup/", leakyRepository)
	for _, place := range []string{"data of node1/audit/", "bucket/pontoon-audit/", "pontoon audit"} {
		s.net.saw(place, "user or password is wrong")
	}
	s.net.saw("saved snapshot", leakyRepository)
	s.net.saw("/debug/pprof/heap", "inuse_space")
	s.net.saw("command line", "serve")
}

func newStakeout(t *testing.T) *stakeout {
	d := newDragnet(t)
	s := &stakeout{net: d, s3: newTattler(t), ca: newOperatorsCA(t), users: filepath.Join(t.TempDir(), "htpasswd"),
		ann: account{name: "ann", password: d.canary("password")}}
	line := htpasswd(t, s.ann)
	d.watch("htpasswd hash", strings.TrimSpace(line[len("ann:$2a$04$"):]))
	replaceFile(t, s.users, line)
	for i, name := range []string{"door", "node1", "node2", "node3"} {
		_, key := s.ca.sign(name, &x509.Certificate{SerialNumber: big.NewInt(int64(i + 2)), KeyUsage: x509.KeyUsageDigitalSignature,
			DNSNames: []string{name + ".pontoon.test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}})
		scalar, err := key.Bytes()
		must(t, err)
		d.watch("TLS key of "+name, string(scalar))
	}
	s.deployment = newDeployment(t, s.s3, options{
		tls: true, certificate: filepath.Join(s.ca.dir, "door"), drain: "0s",
		storage: func(*node) string { return s.s3.section(d, "layers") + "  redirect: {disable: false}" },
		cluster: []string{"disk: {ballast: 0}",
			fmt.Sprintf("tls: {certificate: %[1]s/NODE.crt, key: %[1]s/NODE.key, ca: %[1]s/ca.crt, names: ['*.pontoon.test']}", s.ca.dir)},
		extra: "backup:\n" + s.s3.section(d, "backups") + "auth: {htpasswd: {path: " + s.users + "}}\nadmin: {allow: [127.0.0.1]}\n" +
			"audit: {stdout: true, pulls: all, rotate: 1s}\nredis: {password: " + d.canary("redis.password") + "}\n",
		env: []string{"REGISTRY_LOG_LEVEL=debug", "REGISTRY_LOG_SLOWREQUEST=1ms", "GRPC_GO_LOG_SEVERITY_LEVEL=info",
			"REGISTRY_HTTP_PROXYPROTOCOL_TRUSTED=127.0.0.9", // a balancer is no operator
			"REGISTRY_HTTP_SECRET=" + d.canary("http.secret"), "REGISTRY_LOG_FIELDS_TOKEN=" + d.canary("token in log.fields"),
			"REGISTRY_PASSWORD=" + d.canary("unknown variable"), "AWS_SECRET_ACCESS_KEY=" + d.canary("variable of the SDK")},
		before: func(c *deployment) {
			replaceFile(t, c.secret, d.canary("old cluster secret")+"\n")
			c.nodes[1].env = append(c.nodes[1].env, "REGISTRY_LOG_FORMATTER=text", "REGISTRY_AUDIT_FORMAT=ecs")
			for _, n := range c.nodes {
				n.points = withPoints(t, n, nil)
			}
		},
	})
	roots := x509.NewCertPool()
	roots.AddCert(s.ca.cert)
	s.door = at("https://" + s.nodes[0].addr)
	s.door.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	s.door.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return s
}

// typed runs a command on the first node until it prints the words: on a busy machine a leader may be elected meanwhile.
func (s *stakeout) typed(words string, args ...string) {
	s.t.Helper()
	n := s.nodes[0]
	eventually(s.t, time.Minute, fmt.Sprintf("pontoon %v to say %q", args, words), func() error {
		out, err := s.net.command(append([]string{"REGISTRY_CONFIGURATION_PATH=" + n.config, "DOCKER_CONFIG=" + s.ca.dir}, n.env...), args...)
		if !strings.Contains(out, words) || words == "" && err != nil {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
}

// spoilFiles has a running node read each file with secrets when it is broken.
func (s *stakeout) spoilFiles() {
	n := s.nodes[0]
	for _, c := range []struct{ file, old, new, says string }{
		{n.config, "secretkey: ", "secretkey:", "unknown key"},
		{s.secret, "\n", "\nshort\n", "has 5 characters"},
		{filepath.Join(s.ca.dir, "door.key"), "-----END", "END", "PEM"},
		{filepath.Join(s.ca.dir, "node1.key"), "PRIVATE", "PUBLIC", "PUBLIC KEY"},
		{s.users, "\n", "\nben:" + s.net.canary("password in place of a hash") + "\n", "plain text"},
	} {
		good, err := os.ReadFile(c.file)
		must(s.t, err)
		replaceFile(s.t, c.file, string(bytes.ReplaceAll(good, []byte(c.old), []byte(c.new))))
		n.proc.signal(syscall.SIGHUP)
		eventually(s.t, time.Minute, "the node to read "+c.file, func() error {
			s.ask(http.StatusOK, http.MethodGet, "/v2/", s.ann.basic(), "")
			return n.tells(s.t.Context(), 0, c.says, 100*time.Millisecond)
		})
		replaceFile(s.t, c.file, string(good))
	}
}

// askEverything runs the verbs that show something, and takes every profile.
func (s *stakeout) askEverything() {
	saved := filepath.Join(s.logs, "saved.tar")
	s.typed("", "snapshot", "save")
	s.typed("", "snapshot", "save", saved)
	s.net.keepFiles("saved snapshot", saved)
	s.typed("secretkey", "config", "print")
	for _, verb := range []string{
		"config print", "config check", "status", "cluster members", "cluster trust", "gc status", "snapshot list", "snapshot inspect latest",
		"access show", "access history", "user list", "robot list", "token list", "tag list " + leakyRepository,
	} {
		s.typed("", strings.Fields(verb+" -o json")...)
	}
	s.typed("node3", "doctor", "-o", "json")
	profiles := regexp.MustCompile(`href='(\w+)\?`).FindAllSubmatch(s.debug(s.nodes[0], "/debug/pprof/"), -1)
	for _, p := range profiles {
		queries := []string{"", "?debug=1", "?debug=2"}
		if name := string(p[1]); name == "profile" || name == "trace" {
			queries = []string{"?seconds=1"}
		}
		for _, query := range queries {
			s.debug(s.nodes[0], "/debug/pprof/"+string(p[1])+query)
		}
	}
	s.lookAtNodes()
}

// readTheAudit also waits until failed logins have reached standard output and the backups.
func (s *stakeout) readTheAudit() {
	s.typed("", "audit", "--who", s.robot.password) // a search is recorded too
	s.typed("tag.push", "audit")
	s.typed("blob.pull", "audit", "-o", "json")
	s.typed("", "audit", "verify")
	must(s.t, s.nodes[0].tells(s.t.Context(), 0, `"outcome":"refused"`, time.Minute))
	eventually(s.t, time.Minute, "copies of the audit trail", func() error {
		s.s3.handOver(s.net, "pontoon-audit/")
		return s.net.has("bucket/pontoon-audit/", "user or password is wrong")
	})
}

func (s *stakeout) debug(n *node, path string) []byte {
	r := at("http://" + n.debug)
	defer r.client.CloseIdleConnections()
	a, err := r.do(s.t.Context(), http.MethodGet, path, nil, nil)
	must(s.t, err)
	s.net.keep(path, a.body)
	return a.body
}

func (s *stakeout) lookAtNodes() {
	for _, n := range s.nodes {
		for _, path := range []string{"/", "/livez", "/readyz", "/healthz", "/startupz", "/metrics", "/debug/health", "/debug/state", "/debug/vars"} {
			s.debug(n, path)
		}
		s.net.keepFiles("command line", fmt.Sprintf("/proc/%d/cmdline", n.proc.cmd.Process.Pid))
	}
}

func (s *stakeout) beRefusedByTheStore() {
	s.s3.refuses.Store(true)
	defer s.s3.refuses.Store(false)
	n := s.nodes[0]
	eventually(s.t, time.Minute, "a push that the store refuses", func() error {
		s.ask(0, http.MethodPost, s.image.uploads()+"?digest="+digestOf([]byte("more")), s.ann.basic(), "more")
		return n.tells(s.t.Context(), 0, "tattling", 100*time.Millisecond)
	})
	s.typed("tattling", "snapshot", "verify", "latest")
	s.typed("tattling", "config", "check")
	s.typed("tattling", "doctor")
	s.typed("node1", "status")
	s.lookAtNodes()
}

// crash ends one node by a panic that nobody catches, one by SIGQUIT, and one in good order.
func (s *stakeout) crash() {
	s.nodes[0].proc.mayPanic()
	s.nodes[2].proc.mayPanic()
	_, _ = s.nodes[2].points.arm(s.t.Context(), rule{Point: "state.apply.before", Action: "panic"}) // it may end before it answers
	_, _ = s.nodes[0].cli("user", "disable", "ann")                                                 // and may have been the leader
	_ = s.nodes[2].proc.ended(time.Minute)                                                          // its log tells how
	must(s.t, s.nodes[1].proc.terminate(2*time.Minute))
	s.nodes[0].proc.end(syscall.SIGQUIT, time.Minute)
}
