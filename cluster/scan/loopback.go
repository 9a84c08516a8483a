package scan

import (
	"context"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"golang.org/x/net/netutil"
)

const (
	// loopbackHeaderTimeout limits the time in which a scanner program must send the headers of a request.
	loopbackHeaderTimeout = 30 * time.Second
	// maxLoopbackConnections limits the connections to the port of one scan.
	maxLoopbackConnections = 256
)

func (p *pipeline) usesLoopback() bool {
	return p.Loopback != nil && p.URL == "" && (p.Trivy != "" || !p.LoopbackOnlyTrivy)
}

// serveOnLoopback serves the registry on a new loopback port until stop is called, and sets t.registry to that port. Only requests
// with the token of t reach the registry, so other processes cannot use the port to avoid a mandatory client certificate.
func serveOnLoopback(ctx context.Context, registry http.Handler, t *target) (stop func(), err error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("open a port for the scanner: %w", err)
	}
	t.registry = &url.URL{Scheme: "http", Host: listener.Addr().String()}
	t.loopback = true
	server := &http.Server{
		Handler:           requireToken(registry, *t),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: loopbackHeaderTimeout,
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		_ = server.Serve(netutil.LimitListener(listener, maxLoopbackConnections)) // The scanner reports a failed pull.
	})
	return func() {
		_ = server.Close()
		serving.Wait()
	}, nil
}

func requireToken(next http.Handler, t target) http.HandlerFunc {
	bearer, basic := []byte(t.authorization(true)), []byte(t.authorization(false))
	return func(w http.ResponseWriter, r *http.Request) {
		got := []byte(r.Header.Get("Authorization"))
		if subtle.ConstantTimeCompare(got, bearer) == 0 && subtle.ConstantTimeCompare(got, basic) == 0 {
			w.Header().Set("WWW-Authenticate", `Basic realm="scan"`)
			http.Error(w, "this port serves only one scan: send its token", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	}
}
