package config

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster"
)

// directories looks whether those that a start makes or writes can be made and written.
func (e *examination) directories() {
	data := e.Cluster.DataDir
	if !e.wrong("cluster.datadir") {
		if err := usable(data); err != nil {
			way := "choose a persistent directory that this user can write to"
			if uid, gid, there := belongsTo(data); there && int(uid) != os.Geteuid() {
				way = "run pontoon as its owner, " + identify(uid, gid).name + ", or choose another directory"
			}
			e.refuse("cluster.datadir", fmt.Errorf("%w: %s", err, way))
			return
		}
		e.refuse("cluster.datadir", admin.ExaminePath(filepath.Join(data, SocketName)))
		e.refuse("cluster.datadir", cluster.ExamineDirectory(data, e.Cluster.ID))
	}
	// A member whose directory of layers is not mounted starts, and says so: it serves manifests, and takes layers once it is.
	if e.Storage.Driver == "filesystem" && !errors.Is(cluster.HasState(data), cluster.ErrHasState) {
		e.refuse("storage.filesystem.rootdirectory", storeDirectory(e.Storage.Filesystem.RootDirectory, data))
	}
	if e.Backup.Enabled && e.Backup.Directory != "" {
		e.refuse("backup.directory", storeDirectory(e.Backup.Directory, data))
	}
	if e.Cache.Size > 0 && e.Cache.Directory != "" { // a node serves without it
		if err := usable(e.Cache.Directory); err != nil {
			e.tell("cache.directory", "%v: layers are served from storage until this is fixed", err)
		}
	}
	if e.Audit.Directory != "" {
		e.refuse("audit.directory", usable(e.Audit.Directory))
	}
}

// usable answers why a directory can be neither written nor made, with those above it.
func usable(dir string) error {
	at := dir
	info, err := os.Stat(at)
	for (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)) && filepath.Dir(at) != at {
		at = filepath.Dir(at)
		info, err = os.Stat(at)
	}
	made := ""
	if at != dir {
		made = dir + " cannot be created because "
	}
	if err == nil && !info.IsDir() {
		return fmt.Errorf("%s%s is %s, expected a directory", made, at, kindOfFile(info.Mode()))
	}
	if err == nil {
		err = unix.Access(at, unix.R_OK|unix.W_OK|unix.X_OK)
	}
	if err != nil {
		return fmt.Errorf("%s%s is not writable by this user (%d): %w", made, at, os.Geteuid(), reason(err))
	}
	return nil
}

// reason is an error of the system without the path, which the sentence has.
func reason(err error) error {
	var at *fs.PathError
	if errors.As(err, &at) {
		return at.Err
	}
	return err
}

// storeDirectory answers why blobs/fs could not open a directory: it makes the last folder of the path and one in it, and a store
// that was opened before may be read only. data is made before.
func storeDirectory(root, data string) error {
	parent := filepath.Dir(root)
	if !exists(root) && !exists(parent) && !within(data, parent) {
		return fmt.Errorf("%s cannot be created because %s does not exist: mount or create that directory", root, parent)
	}
	if exists(filepath.Join(root, "_objects")) {
		return nil
	}
	return usable(root)
}

// within answers whether dir is top or below it.
func within(dir, top string) bool {
	rest, err := filepath.Rel(top, dir)
	return err == nil && rest != ".." && !strings.HasPrefix(rest, "../")
}

// addresses looks whether this host has the addresses to listen on, and this user the ports. Whether a port is taken is the moment's.
func (e *examination) addresses(ctx context.Context) {
	for _, l := range []struct{ key, addr string }{
		{"http.addr", e.HTTP.Addr}, {"http.debug.addr", e.HTTP.DebugAddr},
		{"cluster.addr", e.Cluster.Addr}, {"cluster.gossip.addr", e.Cluster.GossipAddr},
	} {
		e.refuse(l.key, ownAddress(ctx, l.addr))
	}
}

// ownAddress binds a UDP port for an instant, since that is where the system says no, and nobody can connect to it.
func ownAddress(ctx context.Context, addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil // none
	}
	if _, err := netip.ParseAddr(host); err != nil && host != "" {
		return nil // a name, which other machines tell
	}
	const privileged = 1024
	if n, err := strconv.Atoi(port); err != nil || n >= privileged {
		port = "0"
	}
	c, err := new(net.ListenConfig).ListenPacket(ctx, "udp", net.JoinHostPort(host, port))
	switch {
	case err == nil:
		return c.Close()
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%s is not an address of this host: use one of its addresses, or :%s for all interfaces", host, portOf(addr))
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("port %s is privileged, and this user (%d) cannot bind it: use port %d or higher, or give the process CAP_NET_BIND_SERVICE", port, os.Geteuid(), privileged)
	}
	return nil
}

func portOf(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }
