package bench

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"
)

// Hammer is a load that repeats one small GET on persistent connections. It writes and parses HTTP itself, because on a
// machine shared with the server the cost of net/http's client would dominate the measurement.
type Hammer struct {
	Path        string
	Headers     []string // complete header lines
	Want        []byte   // expected body; nil accepts any
	Connections int
	During      time.Duration
}

// responseTimeout is how long after the end of a Hammer load a response may still arrive.
const responseTimeout = 10 * time.Second

// Hammer runs h with its connections spread over the client's addresses. It connects before timing starts.
func (c *Client) Hammer(ctx context.Context, h Hammer) Work {
	conns, requests := make([]net.Conn, h.Connections), make([][]byte, h.Connections)
	for i := range conns {
		addr := c.addr()
		conn, err := c.dial(ctx, addr)
		if err != nil {
			return Work{Failed: 1, Err: err, Took: h.During}
		}
		defer conn.Close()
		lines := append([]string{"GET " + h.Path + " HTTP/1.1", "Host: " + addr}, h.Headers...)
		if c.Authorization != "" {
			lines = append(lines, "Authorization: "+c.Authorization)
		}
		conns[i], requests[i] = conn, []byte(strings.Join(lines, "\r\n")+"\r\n\r\n")
	}
	end := time.Now().Add(h.During)
	return runClients(h.Connections, func(i int, w *Work) {
		if err := h.drive(conns[i], requests[i], end, w); err != nil {
			w.record(Done{}, 0, err)
		}
	})
}

func (c *Client) dial(ctx context.Context, addr string) (net.Conn, error) {
	if c.tlsConfig != nil {
		return (&tls.Dialer{Config: c.tlsConfig}).DialContext(ctx, "tcp", addr)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
}

// drive repeats the request on one connection until end. It returns only errors that make the connection unusable.
func (h Hammer) drive(conn net.Conn, request []byte, end time.Time, w *Work) error {
	if err := conn.SetDeadline(end.Add(responseTimeout)); err != nil {
		return err
	}
	in := bufio.NewReaderSize(conn, 16<<10)
	for at := time.Now(); at.Before(end); {
		if _, err := conn.Write(request); err != nil {
			return err
		}
		status, body, err := ReadAnswer(in)
		if err != nil {
			return err
		}
		if status != 200 || h.Want != nil && !bytes.Equal(body, h.Want) {
			err = fmt.Errorf("GET %s: responded with %d: %.300s", h.Path, status, body)
		}
		now := time.Now()
		w.record(Done{Bytes: int64(len(body))}, now.Sub(at), err)
		at = now
	}
	return nil
}

// ReadAnswer reads one HTTP/1.1 response, which must have a Content-Length and fit in the reader's buffer. The body is
// valid until the next read.
func ReadAnswer(in *bufio.Reader) (status int, body []byte, err error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return 0, nil, err
	}
	if len(line) > 12 {
		status, _ = strconv.Atoi(string(line[9:12])) // on error the status is 0, which no caller accepts
	}
	length := -1
	for len(line) > 2 {
		if line, err = in.ReadSlice('\n'); err != nil {
			return 0, nil, err
		}
		const name = "content-length:"
		if len(line) > len(name) && strings.EqualFold(string(line[:len(name)]), name) {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(line[len(name):]))); err != nil {
				return 0, nil, fmt.Errorf("content length: %w", err)
			}
		}
	}
	if length < 0 {
		return 0, nil, errors.New("response without a content length")
	}
	if body, err = in.Peek(length); err != nil {
		return 0, nil, err
	}
	_, err = in.Discard(length)
	return status, body, err
}
