package api

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// TestIdleConnectionsAreEvictedAtLimit fills all connection slots with idle clients and one active client, for each
// protocol. New clients must be served within the connection limit, without interrupting the active client.
func TestIdleConnectionsAreEvictedAtLimit(t *testing.T) {
	const slots = 16
	for name, protocol := range map[string]string{"HTTP/1.1": "", "HTTP/1.1 over TLS": "http/1.1", "HTTP/2": "h2"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ca := newTestCA(t)
			working, finish := make(chan struct{}), make(chan struct{})
			r := start(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v2/work" {
					close(working)
					<-finish
				}
				_, _ = io.WriteString(w, "ok")
			}, func(c *Config) {
				c.MaxConnections = slots
				if protocol != "" {
					_, with := withTLS(t, ca, nil)
					with(c)
				}
			})
			scheme, conf := "http", (*tls.Config)(nil)
			if protocol != "" {
				scheme, conf = "https", &tls.Config{RootCAs: ca.pool(), NextProtos: []string{protocol}}
			}
			url := scheme + "://" + r.registry.String() + "/v2/"
			worker, worked := client(t, conf), make(chan string, 1)
			go func() {
				res, err := worker.Get(url + "work")
				if err != nil {
					worked <- err.Error()
					return
				}
				defer res.Body.Close()
				body, _ := io.ReadAll(res.Body)
				worked <- string(body)
			}()
			<-working
			for i := range slots + 4 { // Each client keeps its connection open.
				if _, body := get(t, client(t, conf), url); body != "ok" {
					t.Fatalf("client %d: got %q", i, body)
				}
				var open dto.Metric
				if err := r.cfg.Metrics.HTTP.Connections.Write(&open); err != nil || open.GetGauge().GetValue() > slots {
					t.Fatalf("%v connections are open, the bound is %d; %v", open.GetGauge().GetValue(), slots, err)
				}
			}
			close(finish)
			if body := <-worked; body != "ok" {
				t.Errorf("the client at work got %q", body)
			}
		})
	}
}

// failingListener is a listener whose first Accept calls fail.
type failingListener struct {
	net.Listener
	errs chan error
}

func (l failingListener) Accept() (net.Conn, error) {
	select {
	case err := <-l.errs:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Err: os.NewSyscallError("accept4", err)}
	default:
		return l.Listener.Accept()
	}
}

// TestServerSurvivesTemporaryAcceptErrors verifies that temporary Accept errors are retried and other errors stop the
// server.
func TestServerSurvivesTemporaryAcceptErrors(t *testing.T) {
	errs := make(chan error, 10)
	r := start(t, ok, func(c *Config) {
		inner, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		for _, err := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EHOSTUNREACH} {
			errs <- err
		}
		c.Listener = failingListener{inner, errs}
	})
	if _, body := get(t, client(t, nil), "http://"+r.registry.String()+"/v2/"); body != "ok" {
		t.Errorf("got %q", body)
	}
	if left := len(errs); left > 0 {
		t.Errorf("%d errors were not met", left)
	}
	gone, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	errs <- syscall.EBADF
	s := &http.Server{ReadHeaderTimeout: time.Second}
	if err := s.Serve(newLimitListener(failingListener{gone, errs}, 1, nil)); !errors.Is(err, syscall.EBADF) {
		t.Errorf("a listener that is gone: %v", err)
	}
}
