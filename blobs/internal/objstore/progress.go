package objstore

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

// progressKey is the context key of the function that Transport calls when bytes are transferred.
type progressKey struct{}

// onProgress returns a context whose transfers call fn, in addition to the functions that ctx has.
func onProgress(ctx context.Context, fn func()) context.Context {
	outer, _ := ctx.Value(progressKey{}).(func())
	return context.WithValue(ctx, progressKey{}, func() {
		fn()
		if outer != nil {
			outer()
		}
	})
}

// WithTimeout limits a call that transfers up to size bytes through Transport. The time starts again whenever bytes are transferred.
// It includes an allowance for the size, because proxies buffer bytes that have not arrived yet.
func WithTimeout(ctx context.Context, timeout time.Duration, size int64, cause error) (context.Context, context.CancelFunc) {
	if size == 0 {
		return context.WithTimeoutCause(ctx, timeout, cause)
	}
	timeout += time.Duration(size/MinBytesPerSecond) * time.Second
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() { cancel(cause) })
	return onProgress(ctx, func() { timer.Reset(timeout) }), func() {
		timer.Stop()
		cancel(nil)
	}
}

// Transport reports the progress of uploads and downloads to the contexts of their requests; see WithTimeout.
type Transport struct{ *http.Transport }

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	report, watched := req.Context().Value(progressKey{}).(func())
	if watched && req.ContentLength > 0 {
		var watchers sync.WaitGroup
		defer watchers.Wait()
		responded := make(chan struct{})
		defer close(responded)
		trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
			watchers.Go(func() { watchSocket(info.Conn, responded, report) })
		}}
		req = req.WithContext(httptrace.WithClientTrace(req.Context(), trace))
		req.Body = reportingBody{req.Body, report}
	}
	res, err := t.Transport.RoundTrip(req)
	if watched && err == nil && req.Method == http.MethodGet { // Other responses may be padded for an unlimited time.
		res.Body = reportingBody{res.Body, report}
	}
	return res, err
}

// watchSocket calls report while bytes leave the kernel's send buffer, which can take minutes on a slow link. It ignores an HTTP/2
// connection, whose bytes may belong to other requests.
func watchSocket(conn net.Conn, done <-chan struct{}, report func()) {
	if secure, ok := conn.(*tls.Conn); ok && secure.ConnectionState().NegotiatedProtocol == "h2" {
		return
	}
	for last := 0; ; {
		select {
		case <-done:
			return
		case <-time.After(time.Second):
		}
		queued := outbound.Queued(conn)
		if queued < last {
			report()
		}
		last = queued
	}
}

type reportingBody struct {
	io.ReadCloser
	report func()
}

func (b reportingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.report()
	}
	return n, err
}
