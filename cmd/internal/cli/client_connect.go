package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/remote"
)

// connection is a way to reach a node: its admin socket, or the address in --registry.
type connection struct {
	http connect.HTTPClient
	url  string
	// dialSocket opens the admin socket. It is nil with --registry.
	dialSocket func(context.Context) (net.Conn, error)
	// client is set only by Released. If it implements the client interface of a service, it is used instead of http and
	// url.
	client any
}

// connectToNode returns a connection to the node that the flags select. It fails immediately if no node listens on the socket.
func (a *app) connectToNode(ctx context.Context) (*connection, error) {
	if a.registry.Registry != "" {
		return a.connectToRegistry(ctx)
	}
	path, err := a.socketPath()
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", path) }
	probe, err := dial(ctx)
	if err != nil {
		return nil, socketError(path, err)
	}
	_ = probe.Close() // nothing was written
	return &connection{url: "http://socket", dialSocket: dial, http: &http.Client{Transport: &http.Transport{
		// The socket allows few connections, and the node closes idle ones to admit new ones. That could fail a call that is
		// just starting on a reused connection.
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}}}, nil
}

// connectToRegistry returns the connection to --registry. It looks up the credentials only once.
func (a *app) connectToRegistry(ctx context.Context) (*connection, error) {
	if a.registryConn == nil {
		client, err := remote.Open(ctx, a.registry)
		if err != nil {
			return nil, &usageError{text: "--registry: " + err.Error()}
		}
		a.registryConn = &connection{http: client, url: client.URL()}
	}
	return a.registryConn, nil
}

// socketPath returns --socket, or else the admin socket in the configured data directory. It reads the configuration only once,
// because the file may be a pipe.
func (a *app) socketPath() (string, error) {
	if a.socket == "" && a.configuredSocket == "" {
		c, err := config.Load(a.configPath, a.process.Host)
		if err != nil {
			return "", err
		}
		a.configuredSocket = filepath.Join(c.Cluster.DataDir, config.SocketName)
	}
	return cmp.Or(a.socket, a.configuredSocket), nil
}

// socketError explains why no node listens on the socket at path, and what to do.
func socketError(path string, err error) error {
	advice := err.Error()
	switch {
	case errors.Is(err, fs.ErrNotExist) && isDataDirLocked(filepath.Dir(path)):
		advice = "a node is running here, but its admin socket is missing: the node is starting or stopping, or the socket was deleted. " +
			"Try again in a few seconds, when the node has recreated it (a node of an earlier release must be restarted)"
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		advice = "no node runs here: start one with `pontoon serve`, or select one with --registry, --socket or --config"
	case errors.Is(err, fs.ErrPermission):
		err := fmt.Errorf("%s: the admin socket belongs to another user: "+
			"run this command as root or as the user of the node (your user ID is %d): %w",
			path, os.Geteuid(), fs.ErrPermission)
		return &exitError{exitUnavailable, err}
	}
	return &exitError{exitUnavailable, fmt.Errorf("%s: %s", path, advice)}
}

// explainMissingData extends a connection error if the data directory has no node data. A node whose data directory was
// removed has lost its socket too, and has stopped or is about to stop.
func (a *app) explainMissingData(err error) error {
	socket, pathErr := a.socketPath()
	if pathErr != nil || a.registry.Registry != "" {
		return err
	}
	dir := filepath.Dir(socket)
	if _, pathErr := os.Stat(filepath.Join(dir, "node.json")); !errors.Is(pathErr, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w. %s contains no node data either. If a node ran here, its data directory was emptied, moved or unmounted, "+
		"and the node has stopped or is about to stop (see its log). The next start creates a new node", err, dir)
}

// isDataDirLocked reports whether a process holds the lock of a data directory, which means that a node runs there even
// if its socket is missing. It reads /proc/locks (see proc_locks(5)), because taking the lock could block a node that is
// starting. On systems other than Linux it returns false.
func isDataDirLocked(dataDir string) bool {
	info, err := os.Stat(filepath.Join(dataDir, "LOCK"))
	if err != nil {
		return false
	}
	lock, ok := info.Sys().(*syscall.Stat_t)
	locks, err := os.ReadFile("/proc/locks")
	if err != nil || !ok {
		return false
	}
	for line := range strings.Lines(string(locks)) {
		fields := strings.Fields(line) // 1: FLOCK  ADVISORY  WRITE 4711 00:1b:34668 0 EOF
		if len(fields) > 5 && fields[1] == "FLOCK" && strings.HasSuffix(fields[5], ":"+strconv.FormatUint(lock.Ino, 10)) {
			return true
		}
	}
	return false
}
