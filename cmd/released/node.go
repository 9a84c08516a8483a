package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/testport"
)

const (
	startTimeout   = 2 * time.Minute
	requestTimeout = time.Minute
	maxBody        = 8 << 20
)

// metricsTimeout is how long the current build may take to expose a metric. Some appear only after a leader job has started.
var metricsTimeout = 20 * time.Second

var methods = []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}

// The listeners of a node. Each is the host name in the URLs that reach it.
const (
	registryListener = "registry"
	debugListener    = "debug"
	socketListener   = "socket"
)

// node is a running single-node registry with a temporary data directory, on loopback.
type node struct{ client *http.Client }

// nodeResults is the outcome of compareNodes.
type nodeResults struct {
	routes, metrics result
	served          []request // by both builds
}

// compareNodes starts both builds and checks that the current one serves the same routes and metrics. paths are candidates:
// those that the release does not serve are ignored.
func compareNodes(ctx context.Context, released, current binary, paths []string) (nodeResults, error) {
	c := nodeResults{routes: result{kind: "route"}}
	var served []request
	var exposed []string
	err := released.serve(ctx, func(n node) (err error) {
		if exposed, err = n.metrics(ctx); err == nil {
			served, err = n.served(ctx, candidates(paths))
		}
		return err
	})
	if err != nil {
		return c, err
	}
	err = current.serve(ctx, func(n node) (err error) {
		if c.served, err = n.served(ctx, served); err != nil {
			return err
		}
		for _, r := range served {
			c.routes.add(r.method+" "+r.path+" on the "+r.listener+" listener", slices.Contains(c.served, r))
		}
		poll(ctx, metricsTimeout, func() bool {
			var now []string
			now, err = n.metrics(ctx)
			c.metrics = result{kind: "metric"}
			for _, name := range exposed {
				c.metrics.add(name, slices.Contains(now, name))
			}
			return len(c.metrics.missing) == 0
		})
		return err
	})
	return c, err
}

// poll calls done until it returns true or the timeout expires, and returns its last result.
func poll(ctx context.Context, timeout time.Duration, done func() bool) bool {
	for deadline := time.Now().Add(timeout); !done(); time.Sleep(100 * time.Millisecond) {
		if ctx.Err() != nil || time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// serve runs a node while use runs.
func (b binary) serve(ctx context.Context, use func(node) error) error {
	dir, err := os.MkdirTemp("", "released-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	settings, err := b.settings(ctx)
	if err != nil {
		return err
	}
	extra := ""
	if settings["console.enabled"] == honoured {
		extra = "console: {enabled: true}\n"
	}
	return b.serveIn(ctx, dir, extra, use)
}

// serveIn is like serve, with config.yml and the data in dir. extra is appended to the configuration.
func (b binary) serveIn(ctx context.Context, dir, extra string, use func(node) error) error {
	addrs, err := freeAddresses(registryListener, debugListener)
	if err != nil {
		return err
	}
	config := fmt.Sprintf("version: 0.1\nlog: {level: error, accesslog: {disabled: true}}\nhttp: {addr: %q, debug: {addr: %q}}\n"+
		"cluster: {datadir: %q, upgrade: manual}\n",
		addrs[registryListener], addrs[debugListener], filepath.Join(dir, "data"))
	file := filepath.Join(dir, "config.yml")
	if err := os.WriteFile(file, []byte(config+extra), 0o600); err != nil {
		return err
	}
	n := newNode(addrs, filepath.Join(dir, "data", "pontoon.sock"))
	defer n.client.CloseIdleConnections()

	running, stop := context.WithCancel(ctx)
	defer stop()
	var log bytes.Buffer
	cmd, ended := b.command(running, "serve", file), make(chan error)
	cmd.Stdout, cmd.Stderr = &log, &log
	go func() {
		err := cmd.Run()
		stop()
		ended <- err
	}()
	err = errors.New("the node did not become ready")
	if poll(running, startTimeout, func() bool {
		status, _, _ := n.do(running, request{registryListener, http.MethodGet, "/v2/_catalog"})
		return status == http.StatusOK || status == http.StatusUnauthorized
	}) {
		err = use(n)
	}
	stop()
	if exit := <-ended; err != nil {
		return fmt.Errorf("%s serve: %w (%w)\n%s", b, err, exit, &log)
	}
	return nil
}

func freeAddresses(names ...string) (map[string]string, error) {
	addrs := map[string]string{}
	for _, name := range names {
		addr, err := testport.Reserve()
		if err != nil {
			return nil, err
		}
		addrs[name] = addr
	}
	return addrs, nil
}

func newNode(addrs map[string]string, socket string) node {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		if listener, _, _ := strings.Cut(addr, ":"); listener != socketListener {
			return new(net.Dialer).DialContext(ctx, "tcp", addrs[listener])
		}
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	return node{&http.Client{
		Timeout: requestTimeout, Transport: &http.Transport{DialContext: dial},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

type request struct{ listener, method, path string }

// do sends a request without a body or content type, which the admin API rejects before it calls a method.
func (n node) do(ctx context.Context, r request) (status int, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, r.method, "http://"+r.listener+r.path, nil)
	if err != nil {
		return 0, nil, err
	}
	res, err := n.client.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(io.LimitReader(res.Body, maxBody))
	return res.StatusCode, body, err
}

// candidates returns requests for each path on each listener, and for each path as an endpoint of a repository.
func candidates(paths []string) (requests []request) {
	digest := "sha256:" + strings.Repeat("0", 64)
	for _, path := range paths {
		if strings.HasPrefix(path, "/debug/pprof") { // profiles take 30 seconds; compareRoutePatterns covers them
			continue
		}
		for _, method := range methods {
			for _, listener := range []string{registryListener, debugListener, socketListener} {
				requests = append(requests, request{listener, method, path})
			}
			requests = append(requests, request{registryListener, method, "/v2/app" + path},
				request{registryListener, method, "/v2/app" + strings.TrimSuffix(path, "/") + "/" + digest})
		}
	}
	return requests
}

// outcome is the status of a response and, below /v2/, its error code.
type outcome struct {
	status int
	code   string
}

func (n node) outcome(ctx context.Context, r request) (outcome, error) {
	status, body, err := n.do(ctx, r)
	var response struct{ Errors []struct{ Code string } }
	if json.Unmarshal(body, &response) != nil || len(response.Errors) == 0 {
		return outcome{status: status}, err
	}
	return outcome{status, response.Errors[0].Code}, err
}

// served returns the requests that reach a handler: their outcome differs from that of an unknown path with the same prefix.
func (n node) served(ctx context.Context, requests []request) (served []request, err error) {
	unknown := map[request]outcome{}
	for _, r := range requests {
		got, err := n.outcome(ctx, r)
		if err != nil {
			return nil, err
		}
		if got.status == http.StatusMethodNotAllowed || got == (outcome{status: http.StatusNotFound}) {
			continue
		}
		sibling := request{r.listener, r.method, "/no-such-route"}
		if prefix, _, nested := strings.Cut(r.path[1:], "/"); nested {
			sibling.path = "/" + prefix + sibling.path
		}
		if _, ok := unknown[sibling]; !ok {
			if unknown[sibling], err = n.outcome(ctx, sibling); err != nil {
				return nil, err
			}
		}
		if got != unknown[sibling] {
			served = append(served, r)
		}
	}
	return served, nil
}

var (
	sample = regexp.MustCompile(`(?m)^((?:pontoon|registry)_\w+)(.*)$`)
	label  = regexp.MustCompile(`[{,](\w+)="`)
)

// metrics returns "name" for each metric that the node exposes, and "name{label}" for each of its labels.
func (n node) metrics(ctx context.Context) (names []string, err error) {
	_, body, err := n.do(ctx, request{debugListener, http.MethodGet, "/metrics"})
	for _, m := range sample.FindAllStringSubmatch(string(body), -1) {
		names = append(names, m[1])
		for _, l := range label.FindAllStringSubmatch(m[2], -1) {
			names = append(names, m[1]+"{"+l[1]+"}")
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}
