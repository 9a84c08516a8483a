package audit

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/meta/units"
)

const (
	// syslogPriority is the facility "log audit" with the severity "informational" (RFC 5424, section 6.2.1).
	syslogPriority = 13*8 + 6
	syslogTimeout  = 5 * time.Second
)

// Syslog is a Sink that writes to a syslog server. Unlike log/syslog, it supports deadlines and TLS. It is not safe for
// concurrent use.
type Syslog struct {
	scheme, address, host string
	tls                   *tls.Config
	conn                  net.Conn
	// disconnected is closed when the server has closed the connection. The first write after that would succeed, but be
	// lost.
	disconnected chan struct{}
}

// NewSyslog returns a sink for an address of the form udp://HOST:PORT, tcp://HOST:PORT, tls://HOST:PORT or unix:///PATH.
// host is the host name in the messages, and trust may be nil. The sink connects when it sends the first line.
func NewSyslog(address, host string, trust *tls.Config) (*Syslog, error) {
	errSyntax := errors.New("udp://, tcp:// or tls:// with HOST:PORT, or unix:///dev/log")
	u, err := url.Parse(address)
	if err != nil || u.User != nil || u.RawQuery != "" {
		return nil, errSyntax
	}
	if host == "" || !needsNoEscaping(host) {
		host = "-"
	}
	s := &Syslog{scheme: u.Scheme, address: u.Host, host: strings.ReplaceAll(host, " ", "-"), tls: trust}
	switch {
	case u.Scheme == "unix" && u.Host == "" && u.Path != "":
		s.scheme, s.address = "unixgram", u.Path
	case u.Scheme != "udp" && u.Scheme != "tcp" && u.Scheme != "tls", u.Hostname() == "", u.Port() == "", len(u.Path) > 1:
		return nil, errSyntax
	}
	return s, nil
}

// Send implements Sink.
func (s *Syslog) Send(ctx context.Context, line []byte) (err error) {
	select {
	case <-s.disconnected:
		if err := s.Close(); s.scheme == "udp" {
			return errors.Join(fmt.Errorf("nothing is listening at %s", s.address), err)
		}
	default:
	}
	if s.conn != nil && outbound.IsDead(s.conn) {
		return errors.Join(fmt.Errorf("%s no longer acknowledges packets", s.address), s.Close())
	}
	if s.conn == nil {
		if s.conn, err = s.dial(ctx); err != nil {
			return err
		}
		s.disconnected = make(chan struct{})
		go func() {
			defer close(s.disconnected)
			_, _ = io.Copy(io.Discard, s.conn) // only the end of the connection matters
		}()
	}
	conn := s.conn
	err = conn.SetWriteDeadline(time.Now().Add(syslogTimeout))
	defer context.AfterFunc(ctx, func() { _ = conn.SetWriteDeadline(time.Now()) })()
	if err == nil {
		_, err = conn.Write(s.message(bytes.TrimSuffix(line, []byte("\n"))))
	}
	if err != nil {
		_ = s.Close()
	}
	return err
}

func (s *Syslog) dial(ctx context.Context) (net.Conn, error) {
	d := outbound.StreamDialer(syslogTimeout)
	if s.scheme == "tls" {
		return (&tls.Dialer{NetDialer: d, Config: s.tls}).DialContext(ctx, "tcp", s.address)
	}
	return d.DialContext(ctx, s.scheme, s.address)
}

// message frames a line. Records contain text that clients chose, and JSON encoding leaves some control characters and all
// bidirectional ones as they are.
func (s *Syslog) message(record []byte) []byte {
	at, line := timeOf(record), units.Escape(string(record))
	if s.scheme == "unixgram" { // journald reads only the older format, RFC 3164
		return fmt.Appendf(nil, "<%d>%s pontoon: %s", syslogPriority, at.Local().Format(time.Stamp), line)
	}
	message := fmt.Appendf(nil, "<%d>1 %s %s pontoon - audit - %s", syslogPriority, at.Format(timeLayout), s.host, line)
	switch s.scheme {
	case "tcp": // RFC 6587, section 3.4.2
		return append(message, '\n')
	case "tls": // RFC 5425, section 4.3
		return fmt.Appendf(nil, "%d %s", len(message), message)
	}
	return message
}

// Close closes the connection. A later Send opens a new one.
func (s *Syslog) Close() (err error) {
	if s.conn != nil {
		err = s.conn.Close()
		<-s.disconnected
		s.conn, s.disconnected = nil, nil
	}
	return err
}
