package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"text/template"
	"time"
)

// node is one child process of the demo, with its files and ports.
type node struct {
	name, dir, config      string
	registry, raft, gossip string // host:port
	region                 string // empty if all nodes share one store
	env                    []string
	cmd                    *exec.Cmd
	// done is closed when the process has exited. err is then its exit error.
	done chan struct{}
	err  error
}

// nodeConfig is the template of a node's configuration: a production-like cluster on loopback.
const nodeConfig = `version: 0.1
log:
  accesslog:
    disabled: true
{{- if not .Region}}
storage:
  filesystem:
    rootdirectory: {{printf "%q" .Store}}
    shared: true
{{- end}}
http:
  addr: {{.Registry}}
  drain:
    delay: 300ms
  debug:
    addr: none
console:
  enabled: true
cluster:
  name: demo
  node: {{.Name}}
  {{- with .Region}}
  region: {{.}}
  {{- end}}
  datadir: {{printf "%q" .Dir}}
  secretfile: {{printf "%q" .Secret}}
  expect: {{len .Join}}
  join: [{{range $i, $j := .Join}}{{if $i}}, {{end}}"{{$j}}"{{end}}]
  addr: {{.Node}}
  gossip:
    addr: {{.Gossip}}
  disk:
    ballast: 0
`

// writeConfig writes the node's configuration file, which ends with settings.
func (n *node) writeConfig(store, secret string, join []string, settings string) error {
	t, err := template.New("config").Parse(nodeConfig)
	if err != nil {
		return fmt.Errorf("configuration of %s: %w", n.name, err)
	}
	var buf bytes.Buffer
	if err := t.Execute(&buf, struct {
		Name, Region, Dir, Store, Secret, Registry, Node, Gossip string
		Join                                                     []string
	}{n.name, n.region, n.dir, store, secret, n.registry, n.raft, n.gossip, join}); err != nil {
		return fmt.Errorf("configuration of %s: %w", n.name, err)
	}
	buf.WriteString(settings)
	return os.WriteFile(n.config, buf.Bytes(), 0o600)
}

// start starts `pontoon serve` as a child process; see childAttributes. n.done is closed when it exits.
func (n *node) start() error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the pontoon executable: %w", err)
	}
	log, err := os.OpenFile(n.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("log of %s: %w", n.name, err)
	}
	cmd := exec.Command(self, "serve", "--config", n.config) //nolint:noctx // stop and kill end it, in a fixed order
	cmd.Args[0] = os.Args[0]
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = childAttributes()
	cmd.Env = n.env
	if err := cmd.Start(); err != nil {
		return errors.Join(fmt.Errorf("start %s: %w", n.name, err), log.Close())
	}
	n.cmd, n.done = cmd, make(chan struct{})
	go func() { // ends when the process exits; stop and kill wait for that
		n.err = errors.Join(cmd.Wait(), log.Close())
		close(n.done)
	}()
	return nil
}

func (n *node) logFile() string { return n.dir + ".log" }
func (n *node) url() string     { return "http://" + n.registry }

// running reports whether the process has started and not yet exited.
func (n *node) running() bool {
	if n.done == nil {
		return false
	}
	select {
	case <-n.done:
		return false
	default:
		return true
	}
}

// kill sends SIGKILL to the node's process group and waits until the node has exited.
func (n *node) kill() {
	if n.running() {
		_ = syscall.Kill(-n.cmd.Process.Pid, syscall.SIGKILL) // it may just have exited
		<-n.done
	}
}

// stopTimeout is how long a node may take to shut down before it is killed.
const stopTimeout = 20 * time.Second

// terminate sends SIGTERM to the node without waiting.
func (n *node) terminate() {
	if n.running() {
		_ = n.cmd.Process.Signal(syscall.SIGTERM) // it may just have exited
	}
}

// stop shuts the node down, and kills it after stopTimeout.
func (n *node) stop() {
	if !n.running() {
		return
	}
	n.terminate()
	timer := time.NewTimer(stopTimeout)
	defer timer.Stop()
	select {
	case <-n.done:
	case <-timer.C:
		n.kill()
	}
}

// pollInterval is how often the demo checks a condition that it waits for.
const pollInterval = 50 * time.Millisecond

// waitUntil waits until condition is true. It fails if the node exits or ctx is canceled first. state names the condition
// in errors.
func (n *node) waitUntil(ctx context.Context, state string, condition func(context.Context) bool) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !condition(ctx) {
		select {
		case <-tick.C:
		case <-n.done:
			return fmt.Errorf("%s exited before it was %s: %w; end of its log:\n%s", n.name, state, n.err, n.lastLines())
		case <-ctx.Done():
			return fmt.Errorf("%s was not %s before the timeout: %w; end of its log:\n%s", n.name, state, context.Cause(ctx), n.lastLines())
		}
	}
	return nil
}

// waitReady waits until the node's /readyz responds with 200.
func (n *node) waitReady(ctx context.Context, c *Client) error {
	return n.waitUntil(ctx, "ready", func(ctx context.Context) bool { return Probe(ctx, c.HTTP, n.url()+"/readyz") })
}

// waitCaughtUp waits until the node has applied the log up to index.
func (d *demo) waitCaughtUp(ctx context.Context, n *node, index uint64) error {
	return n.waitUntil(ctx, "caught up", func(ctx context.Context) bool {
		s, err := d.cfg.Status(ctx, n.dir)
		return err == nil && s.GetNode().GetAppliedIndex() >= index
	})
}

// lastLines returns the end of the node's log.
func (n *node) lastLines() string {
	const limit = 4 << 10
	f, err := os.Open(n.logFile())
	if err != nil {
		return err.Error()
	}
	defer func() { _ = f.Close() }() // read-only
	if end, err := f.Seek(0, io.SeekEnd); err == nil {
		_, _ = f.Seek(max(0, end-limit), io.SeekStart) // best effort
	}
	body, err := io.ReadAll(io.LimitReader(f, limit))
	if err != nil {
		return err.Error()
	}
	return string(body)
}

// The range of FreePorts is below the ephemeral ports, which an outgoing connection could take before the node binds
// them.
const firstPort, portCount = 10_000, 10_000

// FreePorts returns n distinct loopback addresses that are free for both TCP and UDP. The ports are released before it
// returns, so another process may still take one.
func FreePorts(ctx context.Context, n int) ([]string, error) {
	var addrs []string
	var held []io.Closer
	defer func() {
		for _, c := range held {
			_ = c.Close() // it only reserved the port
		}
	}()
	var lc net.ListenConfig
	var last error
	for tries := 0; len(addrs) < n; tries++ {
		if tries > 100*n {
			return nil, fmt.Errorf("find free ports on 127.0.0.1: none in %d tries: %w", tries, last)
		}
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(firstPort+rand.N(portCount)))
		l, err := lc.Listen(ctx, "tcp", addr)
		if err != nil {
			last = err
			continue // in use
		}
		held = append(held, l)
		p, err := lc.ListenPacket(ctx, "udp", addr)
		if err != nil {
			last = err
			continue // in use for UDP
		}
		held = append(held, p)
		addrs = append(addrs, addr)
	}
	return addrs, nil
}
