package harness

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TLSCluster is an AuthCluster as real clients see it: with a certificate from a CA that they trust, behind the shipped
// HAProxy. Clients keep their connection, so they mostly present a token to the node that issued it. A second HAProxy, the
// splitter, prevents that.
type TLSCluster struct {
	*AuthCluster
	SplitterAddr string   // address of the second HAProxy
	ClientEnv    []string // environment with which external clients trust the CA
	Client       *Client
}

// splitterConfig terminates TLS and sends token requests to a different node than all other requests, also while any one
// node is down. It rejects passwords on /v2/, so a request that succeeds has used one node's token on another node.
const splitterConfig = `defaults
    mode http
    timeout connect 5s
    timeout client 1m
    timeout server 1m
    retries 10
    option redispatch 1
    option httpchk GET /readyz
    default-server ssl verify none send-proxy-v2 check check-send-proxy inter 5s fastinter 250ms downinter 1s fall 2 rise 1 observe layer4 error-limit 1
    timeout check 5s
frontend registry
    bind %[1]s ssl crt %[2]s
    http-request deny deny_status 400 if { path_beg /v2/ } { req.hdr(authorization) -m beg -i basic }
    use_backend tokens if { path /auth/token }
    default_backend content
backend tokens
    # regctl would call any failure of these "unauthorized".
    retry-on conn-failure empty-response
    server node1 %[3]s
    server node2 %[4]s backup
backend content
    server node3 %[5]s
    server node2 %[4]s backup
`

// NewTLSCluster starts a TLSCluster with the access rules and users, and with ShortTokensConfig.
func NewTLSCluster(t *testing.T, rules string, people ...string) *TLSCluster {
	t.Helper()
	return NewTLSClusterWith(t, ShortTokensConfig, rules, people...)
}

// NewTLSClusterWith is NewTLSCluster with extra as the additional top-level YAML of every node.
func NewTLSClusterWith(t *testing.T, extra, rules string, people ...string) *TLSCluster {
	t.Helper()
	ca := NewCA(t)
	ca.Sign("venue", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	files := filepath.Join(ca.Dir, "venue")
	Must(t, os.Link(files+".key", files+".crt.key")) // the name under which HAProxy looks for the key
	s := &TLSCluster{AuthCluster: NewAuthCluster(t, NewBucket(t), Options{TLS: true, Certificate: files, ExtraYAML: extra}, people...), SplitterAddr: FreeAddr(t)}
	s.MustApplyRules(rules)
	startHAProxy(t, LogDir(t), fmt.Sprintf(splitterConfig, s.SplitterAddr, files+".crt", s.Nodes[0].Addr, s.Nodes[1].Addr, s.Nodes[2].Addr), s.SplitterAddr)

	outsideProxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // clients bypass this proxy for loopback
		t.Errorf("a client requested an external address: %s %s", r.Method, r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(outsideProxy.Close)
	bundle := filepath.Join(ca.Dir, "ca.crt")
	s.ClientEnv = []string{"SSL_CERT_FILE=" + bundle, "CURL_CA_BUNDLE=" + bundle, "SSL_CERT_DIR=" + t.TempDir(),
		"HTTPS_PROXY=" + outsideProxy.URL, "HTTP_PROXY=" + outsideProxy.URL, "NO_PROXY=127.0.0.1"}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	s.Client = NewClient("https://" + s.BalancerAddr)
	s.Client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	Eventually(t, 30*time.Second, "the balancer to find a node ready", func() error {
		return s.Client.Check(t.Context(), http.StatusUnauthorized, http.MethodGet, "/v2/")
	})
	return s
}
