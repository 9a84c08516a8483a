package config

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster"
)

// checkDirectories verifies that the directories that the node writes to are writable or can be created.
func (v *validator) checkDirectories() {
	data := v.Cluster.DataDir
	if !v.hasProblem("cluster.datadir") {
		if err := checkWritable(data); err != nil {
			remedy := "choose a persistent directory that this user can write to"
			if uid, gid, found := ownerOf(data); found && int(uid) != os.Geteuid() {
				remedy = "run pontoon as its owner, " + lookupAccount(uid, gid).name + ", or choose another directory"
			}
			v.reject("cluster.datadir", fmt.Errorf("%w: %s", err, remedy))
			return
		}
		v.reject("cluster.datadir", admin.ExaminePath(filepath.Join(data, SocketName)))
		if !v.StartsAsStandby() { // A standby can repeat an interrupted failover.
			v.reject("cluster.datadir", cluster.ExamineDirectory(data, v.Cluster.ID))
		}
	}
	// An existing member starts even if its layer directory is not mounted. It reports that, serves manifests, and
	// accepts layers once the directory is mounted.
	if v.Storage.Driver == "filesystem" && !errors.Is(cluster.HasState(data), cluster.ErrHasState) {
		v.reject(v.StorageSection()+".filesystem.rootdirectory", checkStoreDirectory(v.Storage.Filesystem.RootDirectory, data))
	}
	// A backup mount that is missing or hangs must not keep a node out of its cluster. The backup jobs report it.
	entersCluster := v.occasion == Starting && (v.isMember() || !v.Cluster.Alone())
	if v.Backup.Enabled && v.Backup.Directory != "" && !entersCluster {
		v.reject("backup.directory", checkStoreDirectory(v.Backup.Directory, data))
	}
	if v.Cache.Size > 0 && v.Cache.Directory != "" { // the cache is optional, so this is only a notice
		if err := checkWritable(v.Cache.Directory); err != nil {
			v.notice("cache.directory", "%v: layers are served from storage until this is fixed", err)
		}
	}
	if v.Audit.Directory != "" {
		v.reject("audit.directory", checkWritable(v.Audit.Directory))
	}
}

// checkWritable returns an error unless dir is writable or can be created, with its parents.
func checkWritable(dir string) error {
	if err := fs.CheckResponds(dir); err != nil {
		return err
	}
	at := dir
	info, err := os.Stat(at)
	for (errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)) && filepath.Dir(at) != at {
		at = filepath.Dir(at)
		info, err = os.Stat(at)
	}
	prefixText := ""
	if at != dir {
		prefixText = dir + " cannot be created because "
	}
	if err == nil && !info.IsDir() {
		return fmt.Errorf("%s%s is %s, expected a directory", prefixText, at, kindOfFile(info.Mode()))
	}
	if err == nil {
		err = unix.Access(at, unix.R_OK|unix.W_OK|unix.X_OK)
	}
	if err != nil {
		return fmt.Errorf("%s%s is not writable by this user (%d): %w", prefixText, at, os.Geteuid(), withoutPath(err))
	}
	return nil
}

// withoutPath unwraps an os.PathError, for messages that already contain the path.
func withoutPath(err error) error {
	var at *os.PathError
	if errors.As(err, &at) {
		return at.Err
	}
	return err
}

// checkStoreDirectory returns an error if the filesystem driver could not open root. The driver creates only the last
// element of root and one subdirectory, and an existing store may be read-only. The data directory, data, is created
// before the store.
func checkStoreDirectory(root, data string) error {
	if err := fs.CheckResponds(root); err != nil {
		return err
	}
	parent := filepath.Dir(root)
	if !exists(root) && !exists(parent) && !within(data, parent) {
		return fmt.Errorf("%s cannot be created because %s does not exist: mount or create that directory", root, parent)
	}
	if exists(filepath.Join(root, "_objects")) {
		return nil
	}
	return checkWritable(root)
}

// within reports whether dir is top or a descendant of top.
func within(dir, top string) bool {
	rest, err := filepath.Rel(top, dir)
	return err == nil && rest != ".." && !strings.HasPrefix(rest, "../")
}

// checkAddresses verifies that the listen addresses belong to this host and that this user may bind their ports. It does
// not check whether a port is in use.
func (v *validator) checkAddresses(ctx context.Context) {
	for _, l := range []struct{ key, addr string }{
		{"http.addr", v.HTTP.Addr}, {"http.debug.addr", v.HTTP.DebugAddr},
		{"cluster.addr", v.Cluster.Addr}, {"cluster.gossip.addr", v.Cluster.GossipAddr},
	} {
		v.reject(l.key, checkBindable(ctx, l.addr))
	}
}

// checkBindable briefly binds a UDP socket. The system applies the same checks as for TCP, but no client can connect.
func checkBindable(ctx context.Context, addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil // the listener is disabled
	}
	if _, err := netip.ParseAddr(host); err != nil && host != "" {
		return nil // a host name, which would need DNS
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
		return fmt.Errorf("port %s is privileged, and this user (%d) cannot bind it: "+
			"use port %d or higher, or give the process CAP_NET_BIND_SERVICE", port, os.Geteuid(), privileged)
	}
	return nil
}

func portOf(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }
