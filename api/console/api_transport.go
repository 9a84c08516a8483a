package console

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
)

const requestIDHeader = "X-Request-Id"

// inProcess is an HTTP client that calls a handler directly. The response passes through a pipe, so streams are not
// buffered.
type inProcess struct{ handler http.Handler }

// Do implements connect.HTTPClient. Closing the response body cancels the handler and waits for it.
func (p inProcess) Do(r *http.Request) (*http.Response, error) {
	v, ok := r.Context().Value(visitKey{}).(*visit)
	if !ok {
		return nil, errors.New("console API call has no browser request in its context")
	}
	ctx, cancel := context.WithCancel(r.Context())
	r = r.Clone(ctx)
	out, in := io.Pipe()
	w := &pipeResponseWriter{PipeWriter: in, header: http.Header{}, begun: make(chan *http.Response, 1)}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	body := &pipedBody{PipeReader: out, cancel: cancel}
	body.handler.Go(func() {
		defer r.Body.Close()
		defer close(w.begun)
		_ = w.CloseWithError(v.recovering(func() error { // never fails
			p.handler.ServeHTTP(w, r)
			w.Flush()
			return nil
		}))
	})
	res, ok := <-w.begun
	if !ok {
		_ = body.Close() // never fails
		return nil, panicError()
	}
	res.Body = body
	return res, nil
}

// pipeResponseWriter is the handler's end of the pipe.
type pipeResponseWriter struct {
	*io.PipeWriter
	header http.Header
	once   sync.Once
	begun  chan *http.Response
}

func (w *pipeResponseWriter) Header() http.Header { return w.header }
func (w *pipeResponseWriter) Flush()              { w.WriteHeader(http.StatusOK) }

func (w *pipeResponseWriter) WriteHeader(status int) {
	w.once.Do(func() {
		w.begun <- &http.Response{
			StatusCode: status,
			Status:     http.StatusText(status),
			ProtoMajor: 1,
			ProtoMinor: 1,
			Header:     w.header.Clone(),
		}
	})
}

func (w *pipeResponseWriter) Write(p []byte) (int, error) {
	w.Flush()
	return w.PipeWriter.Write(p)
}

// pipedBody is the client's end of the pipe.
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
