package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
)

// maxResponse limits the bytes that a server may send for one operation. 2,000 groups take a tenth of it.
const maxResponse = 4 << 20

// conn is a connection to one server. It is used by one call at a time.
type conn struct {
	*goldap.Conn
	*server
	socket *socket
}

// socket limits the bytes read, because the LDAP library keeps a whole response in memory.
type socket struct {
	net.Conn
	read atomic.Int64
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if s.read.Add(int64(n)) > maxResponse {
		return 0, errors.New("the response is longer than 4MiB")
	}
	return n, err
}

// dial connects to the server and sets up TLS. ctx must have a deadline.
func (s *server) dial(ctx context.Context) (*conn, error) {
	tlsConfig := s.tlsConfig()
	raw, err := outbound.Dial(ctx, "tcp", s.url.Host)
	if err != nil {
		return nil, err
	}
	c, secure := &conn{server: s, socket: &socket{Conn: raw}}, s.url.Scheme == "ldaps"
	var transport net.Conn = c.socket
	if secure {
		t := tls.Client(transport, tlsConfig)
		if err := t.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, fmt.Errorf("TLS handshake: %w%s", err, tlsHint(err, "if this port is for StartTLS, write ldap://"))
		}
		transport = t
	}
	c.Conn = goldap.NewConn(transport, secure)
	c.Start()
	if secure || s.cfg.Plain {
		return c, nil
	}
	// After a response with an unexpected message ID, the library stops reading and would not notice that the socket is
	// closed.
	end, _ := ctx.Deadline()
	c.SetTimeout(max(time.Until(end), time.Millisecond))
	defer c.SetTimeout(0)
	if err := c.do(ctx, func(c *conn) error { return c.StartTLS(tlsConfig) }); err != nil {
		return nil, fmt.Errorf("start TLS: %w%s", err, tlsHint(err, "if this port is for LDAPS, write ldaps://"))
	}
	return c, nil
}

func (s *server) tlsConfig() *tls.Config {
	c := &tls.Config{ServerName: s.url.Hostname(), RootCAs: s.cfg.roots.Value(), MinVersion: tls.VersionTLS12}
	if s.cfg.RSAKeyExchange {
		for _, suite := range tls.CipherSuites() {
			c.CipherSuites = append(c.CipherSuites, suite.ID)
		}
		c.CipherSuites = append(c.CipherSuites,
			tls.TLS_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_RSA_WITH_AES_128_CBC_SHA, tls.TLS_RSA_WITH_AES_256_CBC_SHA)
	}
	return c
}

// tlsHint suggests a fix for a TLS failure. It matches the error's text, because the library does not wrap the cause.
func tlsHint(err error, otherScheme string) string {
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(err.Error(), w) })
	}
	switch {
	case has("unknown authority"):
		return ": set auth.ldap.ca to the file of its certificate authority"
	case has("x509:"):
		return ": the server needs a certificate that is valid now for the host in auth.ldap.url"
	case has("EOF", "connection reset", "handshake failure", "not look like a TLS handshake", "unable to read LDAP response"):
		return ": " + otherScheme + " in auth.ldap.url; a server that offers only RSA key exchange needs auth.ldap.rsakeyexchange"
	}
	return ""
}

// do runs fn and interrupts it when ctx is done. It closes the connection after an interruption or an inconclusive error.
func (c *conn) do(ctx context.Context, fn func(*conn) error) error {
	c.socket.read.Store(0)
	stop := context.AfterFunc(ctx, func() { c.socket.Close() })
	err := fn(c)
	if !stop() || !isConclusive(err) {
		c.abort()
	}
	return err
}

// abort closes the socket first, because closing TLS could block on its close_notify.
func (c *conn) abort() {
	_, _ = c.socket.Close(), c.Close()
}

func (c *conn) bindService() error {
	password := cmp.Or(c.cfg.secret.Value(), c.cfg.Password)
	_, err := c.SimpleBind(&goldap.SimpleBindRequest{Username: c.cfg.BindDN, Password: password, AllowEmptyPassword: c.cfg.BindDN == ""})
	if err != nil {
		return fmt.Errorf("bind as auth.ldap.binddn: %w", err)
	}
	return nil
}

// tryPassword binds as the user. On success it rebinds as the service account, so that Login and Lookup see the same
// groups.
func (c *conn) tryPassword(dn, password string) error {
	switch err := c.Bind(dn, password); {
	case err == nil:
		return c.bindService()
	case goldap.IsErrorAnyOf(err, goldap.LDAPResultInvalidCredentials, // servers use the other codes for locked or passwordless accounts
		goldap.LDAPResultInappropriateAuthentication, goldap.LDAPResultConstraintViolation, goldap.LDAPResultUnwillingToPerform,
		goldap.LDAPResultInsufficientAccessRights):
		return errWrongPassword
	default:
		return fmt.Errorf("bind as %s: %w", dn, err)
	}
}
