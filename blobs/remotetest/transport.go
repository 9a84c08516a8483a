package remotetest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
)

// Transport reaches the registry without a socket, under any host's name.
func (r *Registry) Transport() http.RoundTripper { return Transport(r) }

// Transport reaches a handler without a socket, and streams its answers. The handler runs in a goroutine that ends with the
// request's context, or when the body is read or closed.
func Transport(h http.Handler) http.RoundTripper { return direct{h} }

type direct struct{ handler http.Handler }

var errBroken = errors.New("connection reset by peer")

func (d direct) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(req.Context())
	in := req.Clone(ctx)
	if in.Host = req.URL.Host; in.Body == nil {
		in.Body = http.NoBody
	}
	from, to := io.Pipe()
	context.AfterFunc(ctx, func() { to.CloseWithError(ctx.Err()) })
	w := &piped{header: http.Header{}, body: to, head: req.Method == http.MethodHead, headed: make(chan *http.Response, 1)}
	go w.serve(d.handler, in)
	select {
	case res := <-w.headed:
		if res != nil {
			res.Request, res.Body = req, body{from, cancel}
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

type body struct {
	io.Reader
	cancel func()
}

func (b body) Close() error {
	b.cancel()
	return nil
}

// piped is a ResponseWriter.
type piped struct {
	header     http.Header
	body       *io.PipeWriter
	head, sent bool
	// headed gets the response, and is closed when the handler has ended.
	headed chan *http.Response
}

func (w *piped) serve(h http.Handler, req *http.Request) {
	defer close(w.headed)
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

func (w *piped) Header() http.Header { return w.header }
func (w *piped) Flush()              { w.WriteHeader(http.StatusOK) }

func (w *piped) WriteHeader(status int) {
	if w.sent {
		return
	}
	w.sent = true
	length, err := strconv.ParseInt(w.header.Get("Content-Length"), 10, 64)
	if err != nil {
		length = -1
	}
	w.headed <- &http.Response{StatusCode: status, Status: http.StatusText(status), Header: w.header.Clone(), ContentLength: length, ProtoMajor: 1, ProtoMinor: 1}
}

func (w *piped) Write(p []byte) (int, error) {
	if w.WriteHeader(http.StatusOK); w.head || len(p) == 0 {
		return len(p), nil
	}
	return w.body.Write(p)
}
