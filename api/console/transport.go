package console

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
)

const requestIDHeader = "X-Request-Id"

// inProcess is a client of HTTP that hands each request to a handler. The answer comes through a pipe, so a stream is never
// held whole.
type inProcess struct{ handler http.Handler }

// Do implements connect.HTTPClient. Closing the answer's body ends the handler, and waits for it.
func (p inProcess) Do(r *http.Request) (*http.Response, error) {
	v, ok := r.Context().Value(visitKey{}).(*visit)
	if !ok {
		return nil, errors.New("console API call has no browser request in its context")
	}
	ctx, cancel := context.WithCancel(r.Context())
	r = r.Clone(ctx)
	out, in := io.Pipe()
	w := &pipedAnswer{PipeWriter: in, header: http.Header{}, begun: make(chan *http.Response, 1)}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	body := &pipedBody{PipeReader: out, cancel: cancel}
	body.handler.Go(func() {
		defer r.Body.Close()
		defer close(w.begun)
		_ = w.CloseWithError(v.guarded(func() error { // never fails
			p.handler.ServeHTTP(w, r)
			w.Flush()
			return nil
		}))
	})
	res, ok := <-w.begun
	if !ok {
		_ = body.Close() // never fails
		return nil, panicked()
	}
	res.Body = body
	return res, nil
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
