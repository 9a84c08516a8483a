package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/cluster/trusttest"
)

// joinHost stands for a host: it has its own directories and ports.
type joinHost struct {
	t                         *testing.T
	name, etc, data           string
	registry, cluster, gossip string
	pid                       int // of the node that a command has started
}

func newJoinHost(t *testing.T, name string) *joinHost {
	dir := t.TempDir()
	h := &joinHost{t: t, name: name, etc: dir + "/etc", data: dir + "/data",
		registry: harness.FreeAddr(t), cluster: harness.FreeAddr(t), gossip: harness.FreeAddr(t)}
	t.Cleanup(func() {
		h.kill()
		if t.Failed() {
			t.Logf("%s:\n%s", name, harness.Tail(h.data+"/pontoon.log", 15))
		}
	})
	return h
}

func (h *joinHost) settings() []string {
	return []string{"cluster.node=" + h.name, "cluster.datadir=" + h.data, "http.addr=" + h.registry,
		"cluster.addr=" + h.cluster, "cluster.gossip.addr=" + h.gossip}
}

func (h *joinHost) kill() {
	if h.pid == 0 {
		return
	}
	syscall.Kill(h.pid, syscall.SIGKILL)
	h.pid = 0
	harness.Eventually(h.t, time.Minute, h.name+" to exit", func() error {
		if conn, err := net.Dial("unix", h.data+"/pontoon.sock"); err == nil {
			conn.Close()
			return fmt.Errorf("%s still listens", h.name)
		}
		return nil
	})
}

func (h *joinHost) run(env []string, stdin string, args ...string) (string, error) {
	cmd := exec.CommandContext(h.t.Context(), harness.Binary(h.t), args...)
	var stderr strings.Builder
	cmd.Env, cmd.Stdin, cmd.Stderr = append([]string{"HOME=" + h.etc}, env...), strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %s: %w: %s", h.name, args[0], err, stderr.String())
	}
	return string(out), err
}

func (h *joinHost) cli(args ...string) string {
	h.t.Helper()
	out, err := h.run(nil, "", append(args, "--socket", h.data+"/pontoon.sock")...)
	if err != nil {
		h.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

func (h *joinHost) runSetup(env []string, dir string) (string, error) {
	return h.run(env, "", "setup", "--start", "--hosts", "127.0.0.1,127.0.0.2,127.0.0.3", "--name", h.registry, "--balancer", "none",
		"--mount", filepath.Dir(h.etc)+"/layers", "--admin", "ann", "--dir", dir, "-o", "json")
}

// setUp starts the first node, and returns its environment and the tokens.
func (h *joinHost) setUp(others []*joinHost, settings ...string) (env, tokens []string) {
	settings = append(settings, "http.debug.addr=none", "cluster.disk.ballast=0",
		fmt.Sprintf("cluster.join=[%s, %s, %s]", h.gossip, others[0].gossip, others[1].gossip))
	for _, setting := range append(settings, h.settings()...) {
		key, value, _ := strings.Cut(setting, "=")
		env = append(env, "REGISTRY_"+strings.ToUpper(strings.ReplaceAll(key, ".", "_"))+"="+value)
	}
	out, err := h.runSetup(env, h.etc)
	var report struct {
		Node   struct{ PID int }
		Tokens []string
	}
	decodeErr := json.Unmarshal([]byte(out), &report)
	h.pid = report.Node.PID
	harness.Must(h.t, cmp.Or(err, decodeErr))
	return env, report.Tokens
}

func (h *joinHost) join(token string, flags ...string) error {
	args := []string{"cluster", "join", "--dir", h.etc, "-o", "json"}
	for _, setting := range h.settings() {
		args = append(args, "--set", setting)
	}
	out, err := h.run(nil, token, append(args, flags...)...)
	var node struct{ PID int }
	json.Unmarshal([]byte(out), &node)
	h.pid = cmp.Or(node.PID, h.pid)
	return err
}

func wantJoinError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func TestJoinTokensFormACluster(t *testing.T) {
	t.Parallel()
	first, second, third, other := newJoinHost(t, "first"), newJoinHost(t, "second"), newJoinHost(t, "third"), newJoinHost(t, "other")
	env, tokens := first.setUp([]*joinHost{second, third})

	// The first attempt ends after the redemption, at a file that must not be overwritten.
	harness.Must(t, os.Mkdir(second.etc, 0o755))
	harness.ReplaceFile(t, second.etc+"/secret", "of another cluster")
	wantJoinError(t, second.join(tokens[0]), "is never overwritten")
	wantJoinError(t, other.join(tokens[0]), "already used")
	harness.Must(t, os.Remove(second.etc+"/secret"))
	// The second attempt writes all files, but the node cannot start. The third needs no token.
	occupied, err := net.Listen("tcp", second.cluster)
	harness.Must(t, err)
	wantJoinError(t, second.join(tokens[0]), "the node has exited")
	occupied.Close()
	harness.Must(t, second.join(""))
	wantJoinError(t, second.join(tokens[1]), "already contains config.yml")

	harness.ReplaceFile(t, first.etc+"/token", "\ufeff"+tokens[1]+"\r\n")
	harness.Must(t, third.join("", "--token-file", first.etc+"/token", "--address", second.cluster))
	third.cli("status", "--wait", "2m", "--tolerance", "1")
	for _, name := range []string{"/secret", "/config.yml"} {
		info, err := os.Stat(third.etc + name)
		harness.Must(t, err)
		if info.Mode().Perm()&^0o640 != 0 || strings.Contains(harness.Tail(third.etc+name, 100), "passwordhash") {
			t.Errorf("%s has the mode %v, or contains the admin's password hash", name, info.Mode())
		}
	}

	revoked := third.cli("cluster", "token", "create")
	list := strings.Split(strings.TrimSpace(first.cli("cluster", "token", "list")), "\n")
	second.cli("cluster", "token", "revoke", strings.Fields(list[3])[0])
	wantJoinError(t, other.join(revoked), "was revoked")
	redeemAtTwoNodes(t, second, third)
	harness.Eventually(t, time.Minute, "the audit records", func() error {
		records, err := second.run(nil, "", "audit", "--action", "jointoken", "--socket", second.data+"/pontoon.sock")
		if err != nil {
			return err
		}
		for action, want := range map[string]int{"create": 4, "redeem": 4, "revoke": 1} {
			if got := strings.Count(records, "jointoken."+action); got != want {
				return fmt.Errorf("got %d times %s, want %d:\n%s", got, action, want, records)
			}
		}
		return nil
	})

	// The others continue without the first node. With an empty disk, it replaces itself.
	first.kill()
	harness.Eventually(t, time.Minute, "a write without the first node", func() error {
		_, err := third.run(nil, "", "cluster", "token", "create", "--socket", third.data+"/pontoon.sock")
		return err
	})
	harness.Must(t, os.RemoveAll(first.data))
	reinstalled := t.TempDir() // an operator who repeats the first command must still be able to join
	_, err = first.runSetup(env, reinstalled)
	wantJoinError(t, err, "the store belongs to cluster")
	if left, _ := os.ReadDir(reinstalled); len(left) > 0 {
		t.Errorf("the failed setup left %v", left)
	}
	harness.StartProcess(t, harness.LogDir(t), "first", env, harness.Binary(t), "serve", first.etc+"/config.yml")
	first.cli("status", "--wait", "2m", "--tolerance", "1")
	if users := first.cli("user", "list"); !strings.Contains(users, "ann") {
		t.Errorf("the first admin is missing:\n%s", users)
	}
}

// redeemAtTwoNodes checks that one of two hosts succeeds if they send the same token to different nodes at the same time.
func redeemAtTwoNodes(t *testing.T, nodes ...*joinHost) {
	token := nodes[0].cli("cluster", "token", "create")
	var errs [2]error
	var wg sync.WaitGroup
	for i, node := range nodes {
		host := newJoinHost(t, "rival")
		wg.Go(func() { errs[i] = host.join(token, "--no-start", "--address", node.cluster) })
	}
	wg.Wait()
	if errs[0] != nil && errs[1] != nil {
		t.Fatalf("no host was admitted: %v", errs)
	}
	wantJoinError(t, cmp.Or(errs[:]...), "already used")
}

func TestJoinWithOwnCADuringRotation(t *testing.T) {
	t.Parallel()
	first, second := newJoinHost(t, "first"), newJoinHost(t, "second")
	ca, firstTLS, secondTLS := trusttest.New(t, "nodes", nil), t.TempDir(), t.TempDir()
	ca.Trust(firstTLS)
	ca.Issue(firstTLS, "first.example.com")
	ca.Issue(secondTLS, "second.example.com")
	_, tokens := first.setUp([]*joinHost{second, newJoinHost(t, "absent")}, "cluster.tls.names=['*.example.com']",
		"cluster.tls.ca="+firstTLS+"/ca.crt", "cluster.tls.certificate="+firstTLS+"/tls.crt", "cluster.tls.key="+firstTLS+"/tls.key")

	first.cli("cluster", "secret", first.etc+"/next")
	secrets := harness.Tail(first.etc+"/next", 1) + "\n" + harness.Tail(first.etc+"/secret", 1)
	harness.ReplaceFile(t, first.etc+"/secret", secrets)
	harness.Must(t, syscall.Kill(first.pid, syscall.SIGHUP))
	harness.Eventually(t, time.Minute, "the new secret", func() error {
		if log := harness.Tail(first.data+"/pontoon.log", 100); !strings.Contains(log, `"reloaded"`) {
			return fmt.Errorf("the log has no reload:\n%s", log)
		}
		return nil
	})

	wantJoinError(t, second.join(tokens[0]), "a cluster secret was added")
	token := first.cli("cluster", "token", "create")
	wantJoinError(t, second.join(token), "--set cluster.tls.certificate=FILE")
	harness.Must(t, second.join(token, "--set", "cluster.tls.certificate="+secondTLS+"/tls.crt", "--set", "cluster.tls.key="+secondTLS+"/tls.key"))
	if harness.Tail(second.etc+"/secret", 2) != secrets {
		t.Error("the new node does not have both secrets")
	}
}
