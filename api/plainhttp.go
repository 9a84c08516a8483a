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

// Who speaks plain HTTP to a port of TLS is told so in one sentence, in the shape that clients of registries show. net/http
// has an answer of its own, but it is not JSON, comes for five methods only, and is lost where the request is longer than
// what TLS has read: closing a connection with unread bytes resets it, and the reset overtakes the answer.

const (
	// plainHeader bounds the request that is read before the answer, in bytes.
	plainHeader = 64 * kib
	// plainRest and plainLinger bound what is read after it, so that the client can take the answer.
	plainRest   = 256 * kib
	plainLinger = 500 * time.Millisecond
)

// errPlain is what the handshake of such a connection ends with; the words are net/http's.
var errPlain = errors.New("client sent an HTTP request to an HTTPS server")

// plainMethods are what an HTTP request can begin with; PRI is that of HTTP/2 without TLS. No record of TLS begins with a letter.
var plainMethods = []string{"GET ", "HEAD ", "POST ", "PUT ", "PATCH ", "DELETE ", "OPTIONS ", "TRACE ", "CONNECT ", "PRI "}

// plainAnswer is what such a client reads. Where the cluster issues the certificate perhaps nobody chose TLS.
func plainAnswer(c TLSConfig) []byte {
	text := "Client sent an HTTP request to an HTTPS server: use https://"
	if c.CertFile == "" {
		text += ", or set `http.tls: none` in the registry's configuration if a proxy in front of it terminates TLS"
	}
	type entry struct {
		Code    string `json:"code"`
		Message string `json:"message"`
	}
	body, _ := json.Marshal(struct { // two strings are always encoded
		Errors []entry `json:"errors"`
	}{[]entry{{"UNSUPPORTED", text}}})
	return append(body, '\n')
}

// tellPlain answers plain HTTP on the connections of l, which are for TLS. It reads no earlier than the handshake does, so Accept
// waits for nobody, and within the handshake's deadlines.
func tellPlain(l net.Listener, c TLSConfig) net.Listener {
	return &plainListener{l, plainAnswer(c)}
}

type plainListener struct {
	net.Listener
	answer []byte
}

func (l *plainListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &plainConn{Conn: c, answer: l.answer}, nil
}

// plainConn looks at the first bytes of a connection. crypto/tls has one reader at a time.
type plainConn struct {
	net.Conn
	answer []byte
	// judged is set once the connection is known to be no plain HTTP.
	judged bool
	// head is what was read and is still to be given on.
	head []byte
}

func (c *plainConn) Read(p []byte) (int, error) {
	if c.judged && len(c.head) == 0 {
		return c.Conn.Read(p)
	}
	var err error
	if !c.judged {
		var n int
		if n, err = c.Conn.Read(p); n == 0 || !undecided(p[:n]) && !beginsPlain(p[:n]) {
			c.judged = n > 0
			return n, err
		}
		c.head = bytes.Clone(p[:n])
		for err == nil && undecided(c.head) {
			var more [8]byte
			n, err = c.Conn.Read(more[:])
			c.head = append(c.head, more[:n]...)
		}
		if beginsPlain(c.head) {
			return 0, c.refuse()
		}
		c.judged = true
	}
	n := copy(p, c.head)
	c.head = c.head[n:]
	return n, err
}

// undecided: so far it is the beginning of a method, and not the whole of it.
func undecided(head []byte) bool {
	for _, method := range plainMethods {
		if len(head) > 0 && len(head) < len(method) && strings.HasPrefix(method, string(head)) {
			return true
		}
	}
	return false
}

func beginsPlain(head []byte) bool {
	for _, method := range plainMethods {
		if bytes.HasPrefix(head, []byte(method)) {
			return true
		}
	}
	return false
}

// refuse reads the request's header, answers, and lets the client read that.
func (c *plainConn) refuse() error {
	r := bufio.NewReader(io.LimitReader(io.MultiReader(bytes.NewReader(c.head), c.Conn), plainHeader))
	request, err := http.ReadRequest(r)
	var gone net.Error
	if errors.As(err, &gone) {
		return err // nobody waits for an answer
	}
	answer := http.Response{
		StatusCode: http.StatusBadRequest, ProtoMajor: 1, ProtoMinor: 1, Request: request, Close: true,
		Header:        http.Header{"Content-Type": {"application/json; charset=utf-8"}},
		ContentLength: int64(len(c.answer)), Body: io.NopCloser(bytes.NewReader(c.answer)),
	}
	w := bufio.NewWriter(c.Conn)
	if err := errors.Join(answer.Write(w), w.Flush()); err != nil {
		return err
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // the client may be gone
	}
	_ = c.SetReadDeadline(time.Now().Add(plainLinger))
	_, _ = io.CopyN(io.Discard, c.Conn, plainRest)
	return errPlain
}

// NetConn answers the connection below, as tls.Conn does.
func (c *plainConn) NetConn() net.Conn { return c.Conn }
