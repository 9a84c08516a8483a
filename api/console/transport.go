package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime/debug"
	"sync"
)

const requestIDHeader = "X-Request-Id"

var errPanicked = errors.New("the registry failed on this call; its log has the cause")

// inProcess is a client of HTTP that hands each request to a handler. The answer comes through a pipe, so a stream is never
// held whole.
type inProcess struct {
	handler http.Handler
	log     *slog.Logger
}

// Do implements connect.HTTPClient. Closing the answer's body ends the handler, and waits for it.
func (p inProcess) Do(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	r = r.Clone(ctx)
	out, in := io.Pipe()
	w := &pipedAnswer{PipeWriter: in, header: http.Header{}, begun: make(chan *http.Response, 1)}
	if v, ok := ctx.Value(visitKey{}).(*visit); ok { // the audit trail names the browser
		r.RemoteAddr, r.Host = v.r.RemoteAddr, v.r.Host
		r.Header.Set("User-Agent", v.r.UserAgent())
		w.header.Set(requestIDHeader, v.w.Header().Get(requestIDHeader))
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	body := &pipedBody{PipeReader: out, cancel: cancel}
	body.handler.Go(func() { p.serve(w, r) })
	res := <-w.begun
	res.Body = body
	return res, nil
}

func (p inProcess) serve(w *pipedAnswer, r *http.Request) {
	defer r.Body.Close()
	defer func() {
		var err error
		if cause := recover(); cause != nil { // net/http does not watch this goroutine
			p.log.Error("call of the console panicked", "call", r.URL.Path, "panic", fmt.Sprint(cause), "stack", string(debug.Stack()))
			err = errPanicked
		}
		w.Flush()
		_ = w.CloseWithError(err) // never fails
	}()
	p.handler.ServeHTTP(w, r)
}

// pipedAnswer is the handler's end.
type pipedAnswer struct {
	*io.PipeWriter
	header http.Header
	once   sync.Once
	begun  chan *http.Response
}

func (w *pipedAnswer) Header() http.Header { return w.header }
func (w *pipedAnswer) Flush()              { w.WriteHeader(http.StatusOK) }

func (w *pipedAnswer) WriteHeader(status int) {
	w.once.Do(func() {
		w.begun <- &http.Response{StatusCode: status, Status: http.StatusText(status), ProtoMajor: 1, ProtoMinor: 1, Header: w.header.Clone()}
	})
}

func (w *pipedAnswer) Write(p []byte) (int, error) {
	w.Flush()
	return w.PipeWriter.Write(p)
}

// pipedBody is the client's end.
type pipedBody struct {
	*io.PipeReader
	cancel  context.CancelFunc
	handler sync.WaitGroup
}

func (b *pipedBody) Close() error {
	b.cancel()
	err := b.PipeReader.Close()
	b.handler.Wait()
	return err
}
