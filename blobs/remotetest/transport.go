package remotetest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
)

// Transport returns a RoundTripper that calls the registry in process, for any host name.
func (r *Registry) Transport() http.RoundTripper { return Transport(r) }

// Transport returns a RoundTripper that calls h in process and streams its responses. The handler runs in a goroutine
// that ends when the request's context is done, or when the response body is fully read or closed.
func Transport(h http.Handler) http.RoundTripper { return handlerTransport{h} }

type handlerTransport struct{ handler http.Handler }

var errBroken = errors.New("connection reset by peer")

func (t handlerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(req.Context())
	in := req.Clone(ctx)
	in.Host = req.URL.Host
	if in.Body == nil {
		in.Body = http.NoBody
	}
	pipeReader, pipeWriter := io.Pipe()
	context.AfterFunc(ctx, func() { pipeWriter.CloseWithError(ctx.Err()) })
	w := &pipeResponseWriter{
		header:   http.Header{},
		body:     pipeWriter,
		head:     req.Method == http.MethodHead,
		response: make(chan *http.Response, 1),
	}
	go w.serve(t.handler, in)
	select {
	case res := <-w.response:
		if res != nil {
			res.Request, res.Body = req, cancelingBody{pipeReader, cancel}
			return res, nil
		}
	case <-ctx.Done():
	}
	cancel()
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	return nil, errBroken
}

type cancelingBody struct {
	io.Reader
	cancel func()
}

func (b cancelingBody) Close() error {
	b.cancel()
	return nil
}

// pipeResponseWriter is an http.ResponseWriter that writes the body to a pipe.
type pipeResponseWriter struct {
	header     http.Header
	body       *io.PipeWriter
	head, sent bool
	// response receives the response when its headers are written, and is closed when the handler returns.
	response chan *http.Response
}

func (w *pipeResponseWriter) serve(h http.Handler, req *http.Request) {
	defer close(w.response)
	defer req.Body.Close()
	defer func() {
		if p := recover(); p != nil {
			if err, ok := p.(error); !ok || !errors.Is(err, http.ErrAbortHandler) {
				panic(p)
			}
			w.body.CloseWithError(io.ErrUnexpectedEOF)
		}
	}()
	h.ServeHTTP(w, req)
	w.WriteHeader(http.StatusOK)
	w.body.CloseWithError(io.EOF)
}

func (w *pipeResponseWriter) Header() http.Header { return w.header }
func (w *pipeResponseWriter) Flush()              { w.WriteHeader(http.StatusOK) }

func (w *pipeResponseWriter) WriteHeader(status int) {
	if w.sent {
		return
	}
	w.sent = true
	length, err := strconv.ParseInt(w.header.Get("Content-Length"), 10, 64)
	if err != nil {
		length = -1
	}
	w.response <- &http.Response{
		StatusCode:    status,
		Status:        http.StatusText(status),
		Header:        w.header.Clone(),
		ContentLength: length,
		ProtoMajor:    1,
		ProtoMinor:    1,
	}
}

func (w *pipeResponseWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.head || len(p) == 0 {
		return len(p), nil
	}
	return w.body.Write(p)
}
