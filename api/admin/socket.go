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

// pathBound is the longest socket path in bytes; the kernels allow 104 to 108 with the ending zero.
const pathBound = 103

// probeTime is how long a process behind an old socket has to take a connection.
const probeTime = time.Second

// Listen opens the operators' socket at path with mode 0600. A socket that nobody
// listens on (its process died) is replaced; one that answers, and a file that is no
// socket, are refused. Connections of other users than root and our own are closed
// and logged. Close removes the socket, and Keep brings it back when somebody else did.
func Listen(ctx context.Context, path string, log *slog.Logger) (net.Listener, error) {
	if len(path) > pathBound {
		return nil, tooLong(path)
	}
	if err := clearStale(ctx, path); err != nil {
		return nil, err
	}
	l, err := bind(ctx, path)
	if err != nil {
		return nil, err
	}
	return &socket{path: path, log: log, now: l}, nil
}

func bind(ctx context.Context, path string) (*net.UnixListener, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen on the admin socket: %w", err)
	}
	// Between Listen and Chmod the peer check alone guards; the mode is the second lock, not the first.
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("protect the admin socket: %w", err), l.Close())
	}
	return l.(*net.UnixListener), nil // what a unix address gives
}

// clearStale removes a socket whose process is gone.
func clearStale(ctx context.Context, path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check the admin socket: %w", err)
	}
	if info.Mode()&fs.ModeSocket == 0 {
		return inTheWay(path)
	}
	dialer := net.Dialer{Timeout: probeTime}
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

// socket lets only the right users in.
type socket struct {
	path string
	log  *slog.Logger

	mu sync.Mutex // guards what follows
	// now is replaced when the file was deleted under it, as cleaners of temporary files do: nobody would find the node any more.
	now    *net.UnixListener
	closed bool
}

// keepEvery is how often Keep looks.
const keepEvery = 5 * time.Second

// Keep makes the socket of a Listen listener anew when its file was deleted, until ctx ends.
func Keep(ctx context.Context, l net.Listener) error {
	s, ok := l.(*socket)
	if !ok {
		return nil
	}
	tick := time.NewTicker(keepEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			s.keep(ctx)
		}
	}
}

// keep looks once. A directory that is gone too, or cannot be written now, is for others to tell of: the next look tries again.
func (s *socket) keep(ctx context.Context) {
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
	s.now.SetUnlinkOnClose(false)
	_ = s.now.Close() // Accept goes on with the next
	s.now = next
}

func (s *socket) current() *net.UnixListener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now
}

// Addr is the path.
func (s *socket) Addr() net.Addr { return s.current().Addr() }

// Close removes the socket.
func (s *socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.now.Close()
}

// Accept answers the next connection of a user who may.
func (s *socket) Accept() (net.Conn, error) {
	for {
		l := s.current()
		c, err := l.Accept()
		if err != nil && l != s.current() {
			continue
		}
		if err != nil {
			return nil, err
		}
		id, err := identify(c)
		if err == nil {
			return &peer{Conn: c, id: id}, nil
		}
		s.log.Warn("admin socket: connection refused", "reason", err)
		_ = c.Close()
	}
}

// peer is a connection whose other end is known.
type peer struct {
	net.Conn
	id policy.Identity
}

// ConnContext is for http.Server.ConnContext: it says who sits at the other end
// of a connection that a Listen listener accepted, and nothing of others.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if p, ok := c.(*peer); ok {
		return withIdentity(ctx, p.id)
	}
	return ctx
}

// identify asks the kernel who is at the other end, and whether that user may.
func identify(c net.Conn) (policy.Identity, error) {
	uid, err := peerUID(c)
	if err != nil {
		return policy.Identity{}, fmt.Errorf("read peer credentials: %w", err)
	}
	if err := permit(uid, os.Geteuid()); err != nil {
		return policy.Identity{}, err
	}
	return policy.Identity{Name: nameOf(uid), Method: methodSocket}, nil
}

// permit lets root in, and the user that runs the node.
func permit(uid, own int) error {
	if uid != 0 && uid != own {
		return fmt.Errorf("user id %d is neither root nor %d, who runs this node", uid, own)
	}
	return nil
}

func nameOf(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return "uid:" + strconv.Itoa(uid)
}
