package harness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Node is one "pontoon serve" process, with a data directory that survives restarts.
type Node struct {
	T                                     testing.TB
	Name                                  string
	Slot                                  int // index of the balancer's server slot
	LogDir                                string
	ConfigFile                            string
	Addr, DebugAddr, PeerAddr, GossipAddr string
	Proc                                  *Process
	EarlierProcs                          []*Process // the node's previous processes
	Env                                   []string   // added to the test's environment
	Binary                                string     // empty: the binary under test
	Faults                                *FaultAPI  // nil unless fault injection is enabled
	beforeStart                           func(*Node)
	FaultCount                            int     // how often a fault has targeted the node
	Volume                                *Volume // holds the data directory; nil: a plain directory
}

// Start starts the node without waiting for it to become ready.
func (n *Node) Start() { n.launch(false) }

// StartAllowingExit is Start for a node that may exit by itself.
func (n *Node) StartAllowingExit() { n.launch(true) }

func (n *Node) launch(mayExit bool) {
	if n.beforeStart != nil {
		n.beforeStart(n)
	}
	program := n.Binary
	if program == "" {
		program = Binary(n.T)
	}
	if n.Proc != nil {
		n.EarlierProcs = append(n.EarlierProcs, n.Proc)
	}
	n.Proc = Launch(n.T, mayExit, n.LogDir, n.Name, n.Env, program, "serve", n.ConfigFile)
}

// AssignAddrs gives the node new addresses. They take effect when its configuration is rewritten.
func (n *Node) AssignAddrs() {
	n.Addr, n.DebugAddr, n.PeerAddr, n.GossipAddr = FreeAddr(n.T), FreeAddr(n.T), FreeAddr(n.T), FreeAddr(n.T)
}

// EditConfig replaces the first occurrence of a text in the node's configuration file.
func (n *Node) EditConfig(from, to string) {
	n.T.Helper()
	config, err := os.ReadFile(n.ConfigFile)
	if err != nil || !strings.Contains(string(config), from) {
		n.T.Fatalf("%s has no %q: %v", n.ConfigFile, from, err)
	}
	if err := os.WriteFile(n.ConfigFile, []byte(strings.Replace(string(config), from, to, 1)), 0o600); err != nil {
		n.T.Fatal(err)
	}
}

// URL returns the base URL of the node's registry listener.
func (n *Node) URL() string { return "http://" + n.Addr }

// WaitReady waits up to a minute for the node to become ready.
func (n *Node) WaitReady() {
	n.T.Helper()
	Eventually(n.T, time.Minute, n.Name+" to be ready", n.Ready)
}

// Ready returns nil if /readyz succeeds, and the reason otherwise.
func (n *Node) Ready() error {
	_, err := HTTPGet("http://"+n.DebugAddr+"/readyz", 2*time.Second)
	return err
}

// CheckNotReady returns nil if the node is not ready and its reason contains the text.
func (n *Node) CheckNotReady(text string) error {
	err := n.Ready()
	if err == nil || !strings.Contains(err.Error(), text) {
		return fmt.Errorf("it says %w", err)
	}
	return nil
}

// Supervise polls the condition until it returns nil, and restarts the node whenever it has exited.
func (n *Node) Supervise(ctx context.Context, within time.Duration, condition func() error) error {
	for deadline := time.Now().Add(within); ; Sleep(ctx, 50*time.Millisecond) {
		if n.Proc.Exited() {
			n.StartAllowingExit()
		}
		err := condition()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			return fmt.Errorf("waited %v for %s: %w", within, n.Name, errors.Join(err, ctx.Err()))
		}
	}
}

// SuperviseUntilReady supervises the node until it is ready. After that, an exit fails the test.
func (n *Node) SuperviseUntilReady(ctx context.Context, within time.Duration) error {
	return n.Supervise(ctx, within, func() error {
		err := n.Ready()
		if err == nil && !n.Proc.forbidExit() {
			err = errors.New("the process has exited")
		}
		return err
	})
}

// NodeState is the response of /debug/state.
type NodeState struct {
	Node    string `json:"node"`
	Applied uint64 `json:"applied"`
	Hash    string `json:"hash"`
}

// State returns the node's ID, applied index and state hash.
func (n *Node) State() (NodeState, error) {
	body, err := HTTPGet("http://"+n.DebugAddr+"/debug/state", time.Second)
	if err != nil {
		return NodeState{}, err
	}
	var s NodeState
	if err := json.Unmarshal(body, &s); err != nil {
		return NodeState{}, fmt.Errorf("decode state of %s: %w: %s", n.Name, err, body)
	}
	return s, nil
}

// Metric returns the sum of all series of a metric.
func (n *Node) Metric(name string) (float64, error) { return n.MetricWith(name, "") }

// MetricWith returns the sum of the series of a metric whose labels contain a text, such as code="206".
func (n *Node) MetricWith(name, labels string) (sum float64, err error) {
	body, err := HTTPGet("http://"+n.DebugAddr+"/metrics", 3*time.Second)
	if err != nil {
		return 0, err
	}
	found := false
	for line := range strings.Lines(string(body)) {
		series, value, ok := strings.Cut(strings.TrimSpace(line), " ")
		base, with, _ := strings.Cut(series, "{")
		if !ok || base != name {
			continue
		}
		found = true
		if !strings.Contains(with, labels) {
			continue
		}
		v, err := strconv.ParseFloat(value[strings.LastIndexByte(value, ' ')+1:], 64)
		if err != nil {
			return 0, fmt.Errorf("metric %q: %w", line, err)
		}
		sum += v
	}
	if !found {
		return 0, fmt.Errorf("%s has no metric %s", n.Name, name)
	}
	return sum, nil
}

// LogFile returns the path of the node's log.
func (n *Node) LogFile() string { return filepath.Join(n.LogDir, n.Name+".log") }

// LogSize returns the current size of the node's log in bytes.
func (n *Node) LogSize() int64 {
	info, err := os.Stat(n.LogFile())
	if err != nil {
		return 0 // the log does not exist yet
	}
	return info.Size()
}

// LogSince returns the node's log from an offset on.
func (n *Node) LogSince(from int64) (string, error) {
	f, err := os.Open(n.LogFile())
	if err != nil {
		return "", err
	}
	defer f.Close()
	content, err := io.ReadAll(io.NewSectionReader(f, from, 64*MiB))
	return string(content), err
}

// WaitForLog waits until the node's log contains the text after the offset.
func (n *Node) WaitForLog(ctx context.Context, from int64, text string, within time.Duration) error {
	for deadline := time.Now().Add(within); ; Sleep(ctx, 5*time.Millisecond) {
		said, err := n.LogSince(from)
		if err == nil && strings.Contains(said, text) {
			return nil
		}
		if time.Now().After(deadline) || ctx.Err() != nil {
			return errors.Join(fmt.Errorf("%s has not said %q for %v", n.Name, text, within), err, ctx.Err())
		}
	}
}

// ExpectGet sends a GET, retrying while the status is 503, and fails the test unless the response has the status and the
// words.
func (n *Node) ExpectGet(status int, path string, words ...string) {
	n.T.Helper()
	r := NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	Eventually(n.T, time.Minute, n.Name+" to answer", func() error {
		err := r.Check(n.T.Context(), status, http.MethodGet, path, words...)
		if !strings.Contains(fmt.Sprint(err), "responded with 503") {
			Must(n.T, err)
		}
		return err
	})
}

// PushSmall pushes a small image, retrying on errors, and returns the path of its manifest.
func (n *Node) PushSmall(repo, tag string) string {
	n.T.Helper()
	r := NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	Eventually(n.T, time.Minute, "a push", func() error { return PushSmall(n.T.Context(), r, repo, tag) })
	return "/v2/" + repo + "/manifests/" + tag
}

// WaitCached waits until a proxying node has stored a layer, so that it serves a HEAD without asking the upstream.
func WaitCached(t testing.TB, n *Node, repository, digest string) {
	t.Helper()
	Eventually(t, time.Minute, "the layer to be kept", func() error {
		a, err := NewClient(n.URL()).Expect(t.Context(), http.StatusOK, http.MethodHead, "/v2/"+repository+"/blobs/"+digest, nil, nil)
		if err == nil && strings.Contains(a.Header.Get("Server-Timing"), "upstream") {
			err = fmt.Errorf("%s is still asked for upstream", digest)
		}
		return err
	})
}
