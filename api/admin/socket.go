package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/user"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// maxSocketPath is the longest socket path in bytes. Kernels allow 104 to 108, including the terminating zero.
const maxSocketPath = 103

// probeTimeout is how long the process behind an existing socket has to accept a connection.
const probeTimeout = time.Second

// Listen opens the admin socket at path with mode 0600. It replaces the socket of a dead process, and fails if a process
// is listening there or the file is not a socket. Connections from users other than root and the node's own user are
// closed and logged. Close removes the socket. See Keep for a socket that another process deletes.
func Listen(ctx context.Context, path string, log *slog.Logger) (net.Listener, error) {
	if len(path) > maxSocketPath {
		return nil, pathTooLongError(path)
	}
	if err := removeStaleSocket(ctx, path); err != nil {
		return nil, err
	}
	l, err := bind(ctx, path)
	if err != nil {
		return nil, err
	}
	return &socketListener{path: path, log: log, listener: l}, nil
}

func bind(ctx context.Context, path string) (*net.UnixListener, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen on the admin socket: %w", err)
	}
	// Until Chmod returns, only the peer check protects the socket. That check is the main defense, and the mode is a
	// second one.
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("protect the admin socket: %w", err), l.Close())
	}
	return l.(*net.UnixListener), nil // always this type for a Unix address
}

// removeStaleSocket removes a socket whose process has exited.
func removeStaleSocket(ctx context.Context, path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check the admin socket: %w", err)
	}
	if info.Mode()&fs.ModeSocket == 0 {
		return fileExistsError(path)
	}
	dialer := net.Dialer{Timeout: probeTimeout}
	c, err := dialer.DialContext(ctx, "unix", path)
	if err == nil {
		_ = c.Close()
		return fmt.Errorf("socket %s: another pontoon process is listening on it: "+
			"stop that process, or give this one its own cluster.datadir", path)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("connect to the existing admin socket: %w", err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("replace the admin socket of a dead process: %w", err)
	}
	return nil
}

// socketListener accepts only connections from root and the node's own user.
type socketListener struct {
	path string
	log  *slog.Logger

	mu sync.Mutex // guards the fields below
	// listener is replaced if the socket file is deleted, as cleaners of temporary files do. Clients could not reach the
	// node otherwise.
	listener *net.UnixListener
	closed   bool
}

// socketCheckInterval is how often Keep checks the socket file.
const socketCheckInterval = 5 * time.Second

// Keep recreates the socket of a listener from Listen whenever its file is deleted. It blocks until ctx is done.
func Keep(ctx context.Context, l net.Listener) error {
	s, ok := l.(*socketListener)
	if !ok {
		return nil
	}
	tick := time.NewTicker(socketCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			s.recreateIfDeleted(ctx)
		}
	}
}

// recreateIfDeleted checks the socket file once. It does not report a missing or unwritable directory; the next check
// tries again.
func (s *socketListener) recreateIfDeleted(ctx context.Context) {
	if _, err := os.Lstat(s.path); !errors.Is(err, fs.ErrNotExist) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	next, err := bind(ctx, s.path)
	if err != nil {
		return
	}
	s.log.Warn("the admin socket was deleted, and has been created again", "path", s.path)
	s.listener.SetUnlinkOnClose(false)
	_ = s.listener.Close() // Accept continues with the new listener
	s.listener = next
}

func (s *socketListener) current() *net.UnixListener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listener
}

// Addr returns the socket's path.
func (s *socketListener) Addr() net.Addr { return s.current().Addr() }

// Close removes the socket.
func (s *socketListener) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.listener.Close()
}

// Accept returns the next connection from an allowed user.
func (s *socketListener) Accept() (net.Conn, error) {
	for {
		l := s.current()
		c, err := l.Accept()
		if err != nil && l != s.current() {
			continue
		}
		if err != nil {
			return nil, err
		}
		id, err := identifyPeer(c)
		if err == nil {
			return &peerConn{Conn: c, id: id}, nil
		}
		s.log.Warn("admin socket: connection denied", "reason", err)
		_ = c.Close()
	}
}

// peerConn is a connection with the identity of its peer.
type peerConn struct {
	net.Conn
	id policy.Identity
}

// PeerName returns the name of the peer's user account.
func (c *peerConn) PeerName() string { return c.id.Name }

// ConnContext is meant for http.Server.ConnContext. It adds the peer's identity to the context of a connection that a
// listener from Listen accepted, or of a simulated one with the method PeerName. For any other connection it returns ctx.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if p, ok := c.(interface{ PeerName() string }); ok {
		return withIdentity(ctx, policy.Identity{Name: p.PeerName(), Method: methodSocket})
	}
	return ctx
}

// peerUID returns the user ID of the peer of a Unix socket.
func peerUID(c net.Conn) (uid int, err error) {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return 0, fmt.Errorf("connection is a %T, expected a unix socket", c)
	}
	raw, err := u.SyscallConn()
	if err != nil {
		return 0, err
	}
	controlErr := raw.Control(func(fd uintptr) { uid, err = socketPeerUID(int(fd)) })
	return uid, errors.Join(controlErr, err)
}

// identifyPeer returns the identity from a connection's peer credentials, or an error if that user is not allowed.
func identifyPeer(c net.Conn) (policy.Identity, error) {
	uid, err := peerUID(c)
	if err != nil {
		return policy.Identity{}, fmt.Errorf("read peer credentials: %w", err)
	}
	if err := checkUID(uid, os.Geteuid()); err != nil {
		return policy.Identity{}, err
	}
	return policy.Identity{Name: userName(uid), Method: methodSocket}, nil
}

// checkUID allows root and the user that runs the node.
func checkUID(uid, nodeUID int) error {
	if uid != 0 && uid != nodeUID {
		return fmt.Errorf("user id %d is neither root nor %d, who runs this node", uid, nodeUID)
	}
	return nil
}

func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return "uid:" + strconv.Itoa(uid)
}
