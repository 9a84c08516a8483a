package api

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
)

// tlsPort starts a TLS server behind the same listeners as Server and returns its address. PROXY headers are trusted.
func tlsPort(t *testing.T, ca *testCA, issued bool) string {
	t.Helper()
	files, _ := withTLS(t, ca, nil)
	pair, err := tls.LoadX509KeyPair(files.cert, files.key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	settings := TLSConfig{CertFile: files.cert}
	if issued {
		settings = TLSConfig{}
	}
	server := &http.Server{
		Handler: http.HandlerFunc(echoRemoteAddr), ReadHeaderTimeout: 10 * time.Second,
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12},
		ErrorLog:  nil,
	}
	done := make(chan error, 1)
	trusted := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	below := newLimitListener(newProxyListener(l, trusted, time.Second, slog.New(slog.DiscardHandler)), 16, metrics.New().HTTP.Connections)
	go func() { done <- server.ServeTLS(rejectPlainHTTP(below, settings), "", "") }()
	t.Cleanup(func() {
		_ = server.Close()
		if err := <-done; !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("serve: %v", err)
		}
	})
	return l.Addr().String()
}

// TestPlainHTTPOnTLSPortGetsOCIError verifies that every form of plain HTTP request gets an error in the format that
// registry clients display.
func TestPlainHTTPOnTLSPortGetsOCIError(t *testing.T) {
	addr := tlsPort(t, newTestCA(t), true)
	long := "Cookie: " + strings.Repeat("c", 20*kib) + "\r\n"
	for name, request := range map[string]string{
		"docker":               "GET /v2/ HTTP/1.1\r\nHost: r\r\nConnection: close\r\n\r\n",
		"keep-alive":           "GET /v2/ HTTP/1.1\r\nHost: r\r\n\r\n",
		"old probe":            "GET / HTTP/1.0\r\n\r\n",
		"behind an ingress":    "GET /v2/ HTTP/1.1\r\nHost: r\r\n" + long + "\r\n",
		"push":                 "PATCH /v2/a/blobs/uploads/1 HTTP/1.1\r\nHost: r\r\nContent-Length: 100000\r\n\r\n" + strings.Repeat("b", 100_000),
		"delete":               "DELETE /v2/a/manifests/v1 HTTP/1.1\r\nHost: r\r\n\r\n",
		"HTTP/2 without TLS":   "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
		"after a PROXY header": string(proxyV2("192.0.2.7:1234")) + pingRequest,
		"no HTTP after all":    "GET nonsense\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			res, body, err := rawRequest(t, addr, nil, nil, request)
			if err != nil {
				t.Fatal(err)
			}
			var parsed struct {
				Errors []struct{ Code, Message string }
			}
			if err := json.Unmarshal([]byte(body), &parsed); err != nil || len(parsed.Errors) != 1 {
				t.Fatalf("got %q, expected errors as the registry writes them", body)
			}
			if res.StatusCode != http.StatusBadRequest || !res.Close || !strings.Contains(parsed.Errors[0].Message, "`http.tls: none`") {
				t.Errorf("got %d, closing %t: %s", res.StatusCode, res.Close, body)
			}
		})
	}
}

func TestPlainHTTPErrorDoesNotSuggestDisablingConfiguredTLS(t *testing.T) {
	addr := tlsPort(t, newTestCA(t), false)
	_, body, err := rawRequest(t, addr, nil, nil, pingRequest)
	if err != nil || !strings.Contains(body, "use https://") || strings.Contains(body, "http.tls") {
		t.Errorf("got %q, %v", body, err)
	}
}

func TestAPlainHEADHasNoBody(t *testing.T) {
	c := dialTCP(t, tlsPort(t, newTestCA(t), true))
	if _, err := io.WriteString(c, "HEAD /v2/ HTTP/1.1\r\nHost: r\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	resp, err := io.ReadAll(c)
	if err != nil || !strings.HasPrefix(string(resp), "HTTP/1.1 400 ") || !strings.HasSuffix(string(resp), "\r\n\r\n") {
		t.Errorf("got %q, %v", resp, err)
	}
}

// TestPlainHTTPIsDetectedByteByByte covers reads that return less than a whole HTTP method. Each write to the pipe
// arrives as one read.
func TestPlainHTTPIsDetectedByteByByte(t *testing.T) {
	client, server := net.Pipe()
	read := make(chan error, 1)
	go func() {
		_, err := (&sniffConn{Conn: server, errorBody: plainHTTPErrorBody(TLSConfig{})}).Read(make([]byte, 512))
		read <- errors.Join(err, server.Close())
	}()
	for i := range len(pingRequest) {
		if _, err := io.WriteString(client, pingRequest[i:i+1]); err != nil {
			t.Fatal(err)
		}
	}
	resp, err := io.ReadAll(client)
	if err != nil || !strings.Contains(string(resp), "http.tls: none") {
		t.Errorf("got %q, %v", resp, err)
	}
	if err := <-read; !errors.Is(err, errPlainHTTP) {
		t.Errorf("the handshake gets %v", err)
	}
}

// TestUnknownProtocolGetsNoHTTPResponse verifies that other protocols get no HTTP response, which a load balancer would
// forward to its client.
func TestUnknownProtocolGetsNoHTTPResponse(t *testing.T) {
	addr := tlsPort(t, newTestCA(t), true)
	for _, sent := range []string{"POXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n", "GETTING\r\n", "SSH-2.0-x\r\n", "\x00\x01\x02\x03\x04\x05\x06"} {
		c := dialTCP(t, addr)
		if _, err := io.WriteString(c, sent); err != nil {
			t.Fatal(err)
		}
		if resp, _ := io.ReadAll(c); strings.Contains(string(resp), "HTTP") {
			t.Errorf("%q is answered with %q", sent, resp)
		}
	}
}

func TestTLSHandshakeSucceedsAfterSniffing(t *testing.T) {
	ca := newTestCA(t)
	addr := tlsPort(t, ca, true)
	conf := &tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12}
	res, body, err := rawRequest(t, addr, conf, proxyV2("192.0.2.7:1234"), pingRequest)
	if err != nil || res.StatusCode != http.StatusOK || body != "192.0.2.7:1234" {
		t.Errorf("got %d %q, %v", res.StatusCode, body, err)
	}
}

func dialTCP(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return c
}
