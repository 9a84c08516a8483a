package api

import (
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// response wraps an http.ResponseWriter. It counts bytes, adds the Server-Timing header, and disconnects a client that
// stops reading (API-2). ReadFrom preserves sendfile, and http.ResponseController reaches other features through Unwrap.
// Like any ResponseWriter, it is not safe for concurrent use.
type response struct {
	inner http.ResponseWriter
	ctl   *http.ResponseController
	state *requestState
	// idleTimeout is how long one write may block.
	idleTimeout time.Duration
	// draining is true while responses ask clients to close the connection (API-4).
	draining *atomic.Bool

	// body is the request body, or nil if there is none.
	body *requestBody
	// wait tracks the write that is in progress.
	wait clientWait

	status  int
	written int64
	// latency is the time from the request header to the response header.
	latency time.Duration
	// abort is true if the response cannot be completed and the connection must be closed.
	abort bool

	mu       sync.Mutex // guards extended and serializes changes to the write deadline
	extended time.Time
}

// chunkSize is the maximum size of one write to the connection. The write deadline applies to each chunk, which implies a
// minimum rate for the client: with a timeout of 60s, for example, 2.2 KiB/s.
const chunkSize = 128 * kib

const (
	// fastChunkSize replaces chunkSize for a fast client. It takes a fifth less CPU time.
	fastChunkSize = 1024 * kib
	// A client is fast if it has received fastAfter bytes, which exceeds the socket buffers, at fastRate bytes per second.
	fastAfter = 16 * fastChunkSize
	fastRate  = 32 * fastChunkSize
)

// nextChunkSize returns the maximum size of the next write.
func (w *response) nextChunkSize() int {
	if w.written >= fastAfter && float64(w.written) >= fastRate*time.Since(w.state.begin).Seconds() {
		return fastChunkSize
	}
	return chunkSize
}

func (w *response) Header() http.Header { return w.inner.Header() }

// Unwrap returns the underlying writer for http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.inner }

func (w *response) WriteHeader(status int) {
	if (w.status == 0 && status >= 200) || status == http.StatusSwitchingProtocols {
		w.status, w.latency = status, time.Since(w.state.begin)
		h := w.inner.Header()
		h["Server-Timing"] = []string{w.state.timing.header(w.latency)}
		// A load balancer can send the client's retry to another node only on a new connection.
		if w.draining.Load() || status == http.StatusServiceUnavailable {
			h.Set("Connection", "close") // in HTTP/2, net/http sends GOAWAY instead
		}
	}
	w.inner.WriteHeader(status)
}

func (w *response) Write(p []byte) (int, error) {
	return writeChunks(w, p, w.inner.Write)
}

// WriteString avoids a copy for handlers that use io.WriteString.
func (w *response) WriteString(s string) (int, error) {
	return writeChunks(w, s, func(part string) (int, error) { return io.WriteString(w.inner, part) })
}

func writeChunks[T string | []byte](w *response, p T, write func(T) (int, error)) (total int, err error) {
	w.ensureHeader()
	for {
		part := p[total:min(len(p), total+w.nextChunkSize())]
		begin := w.beginWrite(len(part) >= chunkSize)
		n, err := write(part)
		total += n
		err = w.endWrite(begin, int64(n), err)
		if err != nil || total == len(p) {
			return total, err
		}
	}
}

// ReadFrom copies src in chunks, each of which may use sendfile. It unwraps an io.LimitedReader, because the sendfile
// path does not handle two nested ones.
func (w *response) ReadFrom(src io.Reader) (int64, error) {
	w.ensureHeader()
	limited, ok := src.(*io.LimitedReader)
	if !ok {
		limited = &io.LimitedReader{R: src, N: 1<<63 - 1}
	}
	var total int64
	for limited.N > 0 {
		want := min(limited.N, int64(w.nextChunkSize()))
		n, err := w.copyChunk(&io.LimitedReader{R: limited.R, N: want})
		total += n
		limited.N -= n
		if err != nil || n < want {
			return total, err
		}
	}
	return total, nil
}

func (w *response) copyChunk(part *io.LimitedReader) (n int64, err error) {
	begin := w.beginWrite(true)
	defer func() { err = w.endWrite(begin, n, err) }() // deferred because reading from part may panic
	if rf, ok := w.inner.(io.ReaderFrom); ok {
		return rf.ReadFrom(part)
	}
	return io.Copy(struct{ io.Writer }{w.inner}, part)
}

// Flush implements http.Flusher.
func (w *response) Flush() { _ = w.FlushError() }

// FlushError flushes on behalf of http.ResponseController.
func (w *response) FlushError() error {
	w.ensureHeader()
	begin := w.beginWrite(false)
	return w.endWrite(begin, 0, w.ctl.Flush())
}

func (w *response) ensureHeader() {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
}

// endWrite completes the accounting that beginWrite started, and returns the error of the write.
func (w *response) endWrite(begin time.Time, n int64, err error) error {
	if w.wait.end() && err == nil {
		err = os.ErrDeadlineExceeded
	}
	w.written += n
	w.state.clientWait.Add(int64(time.Since(begin)))
	return err
}

// beginWrite advances the write deadline and starts tracking the write. To avoid timer updates, a small write keeps a
// deadline that was set recently.
func (w *response) beginWrite(fullChunk bool) time.Time {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if fullChunk || now.Sub(w.extended) >= w.idleTimeout/8 {
		w.extended = now
		_ = w.ctl.SetWriteDeadline(now.Add(w.idleTimeout)) // httptest's recorder does not support deadlines
	}
	w.wait.begin(now)
	return now
}

// SetWriteDeadline is called through http.ResponseController. The deadline applies until the handler's next write.
func (w *response) SetWriteDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.extended = time.Time{}
	return w.ctl.SetWriteDeadline(t)
}

// SetReadDeadline is called through http.ResponseController. From then on, the handler alone manages the read deadline.
// If the server kept advancing it, a deadline that is meant to interrupt a read could be overwritten.
func (w *response) SetReadDeadline(t time.Time) error {
	if w.body == nil {
		return w.ctl.SetReadDeadline(t)
	}
	return w.body.setDeadline(t)
}

// finish sets deadlines for the work that net/http does after the handler returns: flushing buffered output and reading
// the rest of the request body.
func (w *response) finish() {
	now := time.Now()
	w.mu.Lock()
	if w.idleTimeout > stallThreshold || now.Sub(w.extended) >= w.idleTimeout/8 { // otherwise the last write's deadline is recent enough
		_ = w.ctl.SetWriteDeadline(now.Add(min(w.idleTimeout, stallThreshold)))
	}
	w.mu.Unlock()
	if w.body != nil && !w.body.atEOF.Load() {
		_ = w.ctl.SetReadDeadline(now.Add(min(w.idleTimeout, 5*time.Second)))
	}
}
