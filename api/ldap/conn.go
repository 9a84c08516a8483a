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
)

// maxAnswer is how many bytes a server may send for one question. 2,000 groups take a tenth of it.
const maxAnswer = 4 << 20

// conn is used by one call at a time.
type conn struct {
	*goldap.Conn
	*server
	socket *socket
}

// socket bounds what is read, since the library keeps all of an answer in memory.
type socket struct {
	net.Conn
	read atomic.Int64
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if s.read.Add(int64(n)) > maxAnswer {
		return 0, errors.New("the response is longer than 4MiB")
	}
	return n, err
}

// dial needs a ctx with a deadline.
func (s *server) dial(ctx context.Context) (*conn, error) {
	trust := &tls.Config{ServerName: s.url.Hostname(), RootCAs: s.cfg.roots.Value(), MinVersion: tls.VersionTLS12}
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", s.url.Host)
	if err != nil {
		return nil, err
	}
	c, secure := &conn{server: s, socket: &socket{Conn: raw}}, s.url.Scheme == "ldaps"
	var line net.Conn = c.socket
	if secure {
		t := tls.Client(line, trust)
		if err := t.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, fmt.Errorf("TLS handshake: %w%s", err, remedy(err, "if this port is for StartTLS, write ldap://"))
		}
		line = t
	}
	c.Conn = goldap.NewConn(line, secure)
	if c.Start(); secure || s.cfg.Plain {
		return c, nil
	}
	// After an answer to some other request the library reads no more, and would not notice that the socket is closed.
	end, _ := ctx.Deadline()
	c.SetTimeout(max(time.Until(end), time.Millisecond))
	defer c.SetTimeout(0)
	if err := c.during(ctx, func(c *conn) error { return c.StartTLS(trust) }); err != nil {
		return nil, fmt.Errorf("start TLS: %w%s", err, remedy(err, "if this port is for LDAPS, write ldaps://"))
	}
	return c, nil
}

// remedy says what may help when TLS does not come about. It goes by words, since the library keeps no more of a cause.
func remedy(err error, otherScheme string) string {
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(err.Error(), w) })
	}
	switch {
	case has("unknown authority"):
		return ": set auth.ldap.ca to the file of its certificate authority"
	case has("x509:"):
		return ": the server needs a certificate that is valid now for the host in auth.ldap.url"
	case has("EOF", "connection reset", "handshake failure", "not look like a TLS handshake", "unable to read LDAP response"):
		return ": " + otherScheme + " in auth.ldap.url; a server that offers only RSA key exchange needs GODEBUG=tlsrsakex=1 on the nodes"
	}
	return ""
}

// during cuts fn short when ctx ends. Then, or without a verdict, the connection is ended.
func (c *conn) during(ctx context.Context, fn func(*conn) error) error {
	c.socket.read.Store(0)
	stop := context.AfterFunc(ctx, func() { c.socket.Close() })
	err := fn(c)
	if !stop() || !verdict(err) {
		c.end()
	}
	return err
}

// end closes the socket first, or TLS would wait to say goodbye.
func (c *conn) end() {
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

// tryPassword leaves the connection bound as the service if the password is right: the person may see other groups than Lookup does.
func (c *conn) tryPassword(dn, password string) error {
	switch err := c.Bind(dn, password); {
	case err == nil:
		return c.bindService()
	case goldap.IsErrorAnyOf(err, goldap.LDAPResultInvalidCredentials, // the others are how servers say locked, or without a password
		goldap.LDAPResultInappropriateAuthentication, goldap.LDAPResultConstraintViolation, goldap.LDAPResultUnwillingToPerform,
		goldap.LDAPResultInsufficientAccessRights):
		return errRefused
	default:
		return fmt.Errorf("bind as %s: %w", dn, err)
	}
}
