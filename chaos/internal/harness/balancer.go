package harness

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// ShippedBalancerConfig is the path of the HAProxy configuration that users get.
var ShippedBalancerConfig = RepoPath("deploy/haproxy.cfg")

// StartBalancer starts HAProxy with the shipped configuration and returns its address. It replaces the addresses, disables
// TLS in the health check unless tls is true, and removes the texts in without.
func StartBalancer(t testing.TB, logs string, nodes []string, tls bool, without ...string) string {
	t.Helper()
	shipped, err := os.ReadFile(ShippedBalancerConfig)
	if err != nil {
		t.Fatal(err)
	}
	addr := FreeAddr(t)
	config, err := BalancerConfig(string(shipped), addr, nodes, tls)
	if err != nil {
		t.Fatal(err)
	}
	for _, words := range without {
		config = strings.ReplaceAll(config, words, "")
	}
	startHAProxy(t, logs, config, addr)
	return addr
}

// startHAProxy starts HAProxy with a configuration and waits until it listens on addr.
func startHAProxy(t testing.TB, logs, config, addr string) {
	t.Helper()
	file := filepath.Join(logs, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	StartProcess(t, logs, "haproxy", nil, RequireProgram(t, "haproxy"), "-db", "-f", file)
	Eventually(t, 20*time.Second, "HAProxy to listen", func() error {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(context.Background(), "tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

var (
	bindLine   = regexp.MustCompile(`(?m)^\s*bind .*$`)
	serverLine = regexp.MustCompile(`(?m)^\s*server .*\n`)
	checkTLS   = regexp.MustCompile(` check-ssl verify none`)
)

// BalancerConfig returns the shipped configuration with other addresses, and without TLS in the health check unless tls is
// true.
func BalancerConfig(shipped, addr string, nodes []string, tls bool) (string, error) {
	for _, line := range []*regexp.Regexp{bindLine, serverLine, checkTLS} {
		if !line.MatchString(shipped) {
			return "", fmt.Errorf("shipped balancer config has no line like %v", line)
		}
	}
	config := bindLine.ReplaceAllLiteralString(shipped, "    bind "+addr)
	if !tls {
		config = checkTLS.ReplaceAllLiteralString(config, "")
	}
	config = strings.TrimRight(serverLine.ReplaceAllLiteralString(config, ""), "\n") + "\n"
	for i, node := range nodes {
		config += fmt.Sprintf("    server node%d %s\n", i+1, node)
	}
	return config, nil
}
