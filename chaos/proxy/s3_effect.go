package proxy

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// needsBody reports whether the request body must be buffered for later delivery.
func (e *Effect) needsBody() bool { return e.Do == Late || e.Do == LateLost || e.Do == Twice }

// serve handles one request, injecting a fault if a rule applies.
func (s *S3) serve(w http.ResponseWriter, r *http.Request, node string) {
	if !s.trackHandler() {
		abort(w)
		return
	}
	defer s.group.Done()
	q := &request{Request: r, node: node}
	q.operation, _, q.key = operationOf(r.Method, r.URL, r.Header)
	q.rule = s.selectRule(q)
	if q.rule == nil {
		s.forward(w, q)
		return
	}
	e := q.rule.Effect
	switch e.Do {
	case Refuse:
		writeError(w, q)
	case Hang:
		s.hang(r, q.rule)
		abort(w)
	case Stale:
		s.serveStale(w, q)
	case Lag:
		if sleepUnlessDone(r.Context(), s.lifetime, e.For) {
			s.forward(w, q)
		}
	case Late, LateLost, Twice:
		s.serveDelayed(w, q)
	default: // Lose, Truncate and Corrupt are applied to the response
		s.forward(w, q)
	}
}

// forward sends a request to the server and relays the response through modifyResponse.
func (s *S3) forward(w http.ResponseWriter, q *request) {
	s.proxy.ServeHTTP(w, q.WithContext(context.WithValue(q.Context(), requestKey{}, q)))
}

// hang reads the body and waits without responding.
func (s *S3) hang(r *http.Request, rule *activeRule) {
	_, _ = io.Copy(io.Discard, r.Body) // the context reports a disconnect
	var end <-chan time.Time
	if rule.Effect.For > 0 {
		t := time.NewTimer(rule.Effect.For)
		defer t.Stop()
		end = t.C
	}
	select {
	case <-end:
	case <-rule.removed:
	case <-r.Context().Done():
	case <-s.lifetime.Done():
	}
}

// serveDelayed delivers a request after a delay, either instead of or in addition to delivering it now.
func (s *S3) serveDelayed(w http.ResponseWriter, q *request) {
	body, err := s.bufferBody(q)
	if err != nil {
		abort(w)
		return
	}
	again := q.Clone(context.WithoutCancel(q.Context()))
	deliver := func() { s.group.Go(func() { defer s.releaseBody(body); s.deliver(q, again, body) }) }
	switch q.rule.Effect.Do {
	case LateLost:
		deliver()
		abort(w)
	case Twice:
		defer deliver() // even if the client has disconnected
		s.forward(w, q)
	default: // Late: the client gets the response if it is still waiting
		defer s.releaseBody(body)
		if !sleepUnlessDone(s.lifetime, s.lifetime, q.rule.Effect.For) {
			s.countDropped(q)
			abort(w)
			return
		}
		ctx, cancel := context.WithTimeout(again.Context(), deliveryTimeout)
		defer cancel()
		defer context.AfterFunc(s.lifetime, cancel)()
		q.Request = q.WithContext(ctx)
		s.forward(w, q)
	}
}

// deliver sends a request after the rule's delay and discards the response. The client's signature is still valid,
// because servers accept one for 15 minutes.
func (s *S3) deliver(q *request, again *http.Request, body []byte) {
	if !sleepUnlessDone(s.lifetime, s.lifetime, q.rule.Effect.For) {
		s.countDropped(q)
		return
	}
	ctx, cancel := context.WithTimeout(s.lifetime, deliveryTimeout)
	defer cancel()
	again = again.WithContext(ctx)
	again.URL.Scheme, again.URL.Host = "http", s.target // keep the signed Host header
	again.RequestURI = ""
	again.Header.Del("Expect")
	again.Body = io.NopCloser(bytes.NewReader(body))
	if len(body) == 0 {
		again.Body = http.NoBody
	}
	response, err := s.transport.RoundTrip(again)
	if err != nil {
		s.countDropped(q)
		return
	}
	_, _ = io.Copy(io.Discard, response.Body) // no client is waiting
	response.Body.Close()
}

func (s *S3) countDropped(q *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[q.rule.Name].Dropped++
}

var errLost = errors.New("the answer is lost")

// modifyResponse applies a fault to the server's response. If no rule applies, it caches list responses.
func (s *S3) modifyResponse(response *http.Response) error {
	q, _ := response.Request.Context().Value(requestKey{}).(*request)
	if q.rule == nil {
		return s.cacheList(q, response)
	}
	e := q.rule.Effect
	switch {
	case e.Do == Lose:
		_, _ = io.Copy(io.Discard, response.Body) // the request was executed; its result is irrelevant
		response.Body.Close()
		sleepUnlessDone(q.Context(), s.lifetime, e.For)
		return errLost
	case response.ContentLength <= 0 || q.Method == http.MethodHead:
	case e.Do == Truncate:
		response.Body = &truncated{ReadCloser: response.Body, left: response.ContentLength / 2}
	case e.Do == Corrupt:
		if e.Bare {
			for name := range response.Header {
				if strings.HasPrefix(name, "X-Amz-Checksum-") {
					response.Header.Del(name)
				}
			}
		}
		bit := int64(q.corruptAt * float64(8*response.ContentLength))
		response.Body = &corrupted{ReadCloser: response.Body, at: bit / 8, bit: 1 << (bit % 8)}
	}
	return nil
}

// handleProxyError resets the client's connection when the server fails to respond or its response is dropped.
func (s *S3) handleProxyError(w http.ResponseWriter, _ *http.Request, _ error) { abort(w) }

// writeError responds with an S3 error without contacting the server.
func writeError(w http.ResponseWriter, q *request) {
	_, _ = io.CopyN(io.Discard, q.Body, maxBody) // otherwise a client that is still sending would see a reset
	name := q.rule.Effect.Code
	if name == "" {
		name = "SlowDown"
	}
	status, message := errorOf(name)
	body, err := xml.Marshal(struct {
		XMLName   xml.Name `xml:"Error"`
		Code      string
		Message   string
		Resource  string
		RequestID string `xml:"RequestId"`
	}{Code: name, Message: message, Resource: q.URL.Path, RequestID: "CHAOS"})
	if err != nil { // strings always marshal
		abort(w)
		return
	}
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	if q.Method != http.MethodHead {
		fmt.Fprintf(w, "%s%s", xml.Header, body)
	}
}

// abort resets the client's connection.
func abort(w http.ResponseWriter) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil { // already hijacked
		return
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		reset(tcp)
	}
	conn.Close()
}

// sleepUnlessDone waits for d. It returns false if either context ends first.
func sleepUnlessDone(ctx, other context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
		return false
	case <-other.Done():
		return false
	}
	return true
}

// truncated is a body that fails with io.ErrUnexpectedEOF after a number of bytes.
type truncated struct {
	io.ReadCloser
	left int64
}

func (b *truncated) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.ErrUnexpectedEOF
	}
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	return n, err
}

// corrupted is a body with one bit flipped.
type corrupted struct {
	io.ReadCloser
	at  int64 // offset of the byte from the current position
	bit byte
}

func (b *corrupted) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.at >= 0 && b.at < int64(n) {
		p[b.at] ^= b.bit
	}
	b.at -= int64(n)
	return n, err
}
