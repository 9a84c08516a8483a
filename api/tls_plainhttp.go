package api

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// A client that sends plain HTTP to the TLS port gets an OCI error response, which registry clients display. net/http has
// its own response for this case, but it is not JSON and covers only five methods. It is also lost if the request is
// longer than what TLS has read, because closing a connection with unread data sends a reset that discards the response.

const (
	// maxPlainHeader is the maximum number of bytes that are read before the response is sent.
	maxPlainHeader = 64 * kib
	// maxPlainDiscard and plainLinger limit the data that is discarded afterwards so that the client can read the
	// response.
	maxPlainDiscard = 256 * kib
	plainLinger     = 500 * time.Millisecond
)

// errPlainHTTP fails the handshake of such a connection. The text is the same as in net/http.
var errPlainHTTP = errors.New("client sent an HTTP request to an HTTPS server")

// plainMethods lists the prefixes of an HTTP request. PRI starts HTTP/2 without TLS. No TLS record starts with a letter.
var plainMethods = []string{"GET ", "HEAD ", "POST ", "PUT ", "PATCH ", "DELETE ", "OPTIONS ", "TRACE ", "CONNECT ", "PRI "}

// plainHTTPErrorBody returns the body of the error response. If the cluster issues the certificate, the operator may not
// have chosen TLS, so the message also explains how to disable it.
func plainHTTPErrorBody(c TLSConfig) []byte {
	text := "Client sent an HTTP request to an HTTPS server: use https://"
	if c.CertFile == "" {
		text += ", or set `http.tls: none` in the registry's configuration if a proxy in front of it terminates TLS"
	}
	type entry struct {
		Code    string `json:"code"`
		Message string `json:"message"`
	}
	body, _ := json.Marshal(struct { // encoding strings cannot fail
		Errors []entry `json:"errors"`
	}{[]entry{{"UNSUPPORTED", text}}})
	return append(body, '\n')
}

// rejectPlainHTTP wraps the listener below TLS so that plain HTTP requests get an error response. The detection happens
// in the handshake's first read, so it does not block Accept and is subject to the handshake's deadlines.
func rejectPlainHTTP(l net.Listener, c TLSConfig) net.Listener {
	return &sniffListener{l, plainHTTPErrorBody(c)}
}

type sniffListener struct {
	net.Listener
	errorBody []byte
}

func (l *sniffListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &sniffConn{Conn: c, errorBody: l.errorBody}, nil
}

// sniffConn inspects the first bytes of a connection. It needs no lock, because crypto/tls does not read concurrently.
type sniffConn struct {
	net.Conn
	errorBody []byte
	// sniffed is true once the connection is known not to be plain HTTP.
	sniffed bool
	// head holds bytes that were read for the detection and not yet returned.
	head []byte
}

func (c *sniffConn) Read(p []byte) (int, error) {
	if c.sniffed && len(c.head) == 0 {
		return c.Conn.Read(p)
	}
	var err error
	if !c.sniffed {
		var n int
		if n, err = c.Conn.Read(p); n == 0 || (!isPartialMethod(p[:n]) && !startsWithMethod(p[:n])) {
			c.sniffed = n > 0
			return n, err
		}
		c.head = bytes.Clone(p[:n])
		for err == nil && isPartialMethod(c.head) {
			var more [8]byte
			n, err = c.Conn.Read(more[:])
			c.head = append(c.head, more[:n]...)
		}
		if startsWithMethod(c.head) {
			return 0, c.reject()
		}
		c.sniffed = true
	}
	n := copy(p, c.head)
	c.head = c.head[n:]
	return n, err
}

// isPartialMethod reports whether head is a non-empty, incomplete prefix of an HTTP method.
func isPartialMethod(head []byte) bool {
	for _, method := range plainMethods {
		if len(head) > 0 && len(head) < len(method) && strings.HasPrefix(method, string(head)) {
			return true
		}
	}
	return false
}

func startsWithMethod(head []byte) bool {
	for _, method := range plainMethods {
		if bytes.HasPrefix(head, []byte(method)) {
			return true
		}
	}
	return false
}

// reject reads the request header, sends the error response, and gives the client time to read it.
func (c *sniffConn) reject() error {
	r := bufio.NewReader(io.LimitReader(io.MultiReader(bytes.NewReader(c.head), c.Conn), maxPlainHeader))
	request, err := http.ReadRequest(r)
	var netErr net.Error
	if errors.As(err, &netErr) {
		return err // the client has disconnected or timed out
	}
	res := http.Response{
		StatusCode: http.StatusBadRequest, ProtoMajor: 1, ProtoMinor: 1, Request: request, Close: true,
		Header:        http.Header{"Content-Type": {"application/json; charset=utf-8"}},
		ContentLength: int64(len(c.errorBody)), Body: io.NopCloser(bytes.NewReader(c.errorBody)),
	}
	w := bufio.NewWriter(c.Conn)
	if err := errors.Join(res.Write(w), w.Flush()); err != nil {
		return err
	}
	if closer, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		_ = closer.CloseWrite() // the client may have disconnected
	}
	_ = c.SetReadDeadline(time.Now().Add(plainLinger))
	_, _ = io.CopyN(io.Discard, c.Conn, maxPlainDiscard)
	return errPlainHTTP
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *sniffConn) NetConn() net.Conn { return c.Conn }
