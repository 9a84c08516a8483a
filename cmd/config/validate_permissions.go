package config

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
)

// checkOwnerAccess reports the configured files that the node's user cannot open. That user is the owner of the data
// directory. The check runs only as root, because root can open any file and so passes the other checks. It considers
// only modes and POSIX ACLs. Other mechanisms may grant access, so it adds notices instead of errors.
func (v *validator) checkOwnerAccess() {
	if v.host.EUID != 0 {
		return
	}
	uid, gid, found := ownerOf(v.Cluster.DataDir)
	if !found || uid == 0 {
		return // root needs no check, and a missing directory will belong to the user who starts the node
	}
	owner := lookupAccount(uid, gid)
	for _, k := range v.keys.keys {
		if k.file == "" || !v.relevant(k.path) {
			continue
		}
		for _, path := range textsOf(k.into) {
			if denied := owner.firstDenied(path, 4); denied != "" {
				v.notice(k.path, "%s is not readable by %s, who owns cluster.datadir and runs the node: run %s",
					path, owner.name, owner.remedy(denied))
			}
		}
	}
	if root := v.Storage.Filesystem.RootDirectory; v.Storage.Driver == "filesystem" && v.Storage.CheckResponds() == nil && exists(root) {
		if denied := owner.firstDenied(root, 2); denied != "" {
			v.notice(v.StorageSection()+".filesystem.rootdirectory",
				"%s is not writable by %s, who owns cluster.datadir and runs the node: run `chown -R %s %s`",
				root, owner.name, owner.name, denied)
		}
	}
}

// ownerOf returns the owner and group of a file or directory.
func ownerOf(path string) (uid, gid uint32, found bool) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, 0, false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return s.Uid, s.Gid, true
}

// account is an operating system user, for checking file permissions.
type account struct {
	// name and group are numeric IDs if they cannot be resolved.
	name, group string
	uid         uint32
	groups      []uint32
}

func lookupAccount(uid, gid uint32) account {
	a := account{name: strconv.FormatUint(uint64(uid), 10), group: strconv.FormatUint(uint64(gid), 10), uid: uid, groups: []uint32{gid}}
	if g, err := user.LookupGroupId(a.group); err == nil {
		a.group = g.Name
	}
	u, err := user.LookupId(a.name)
	if err != nil {
		return a // for example, a user that exists only in a container
	}
	a.name = u.Username
	ids, err := u.GroupIds()
	if err != nil {
		return a
	}
	for _, id := range ids {
		if n, err := strconv.ParseUint(id, 10, 32); err == nil {
			a.groups = append(a.groups, uint32(n))
		}
	}
	return a
}

// remedy returns a shell command, to be run as root, that lets the account read a file or enter a directory.
func (a account) remedy(path string) string {
	mode := "640"
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		mode = "g+rx"
	}
	return fmt.Sprintf("`chgrp %s %s && chmod %s %s`", a.group, path, mode, path)
}

// firstDenied returns the first directory or file along path that the account cannot access, or "". bit is the permission
// needed on the last element: 4 to read or 2 to write. The directories above it need 1, to search. A path that cannot be
// inspected counts as accessible, because other checks report it.
func (a account) firstDenied(path string, bit uint32) string {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return ""
	}
	if real, err = filepath.Abs(real); err != nil {
		return ""
	}
	var above []string
	for dir := filepath.Dir(real); ; dir = filepath.Dir(dir) {
		above = append(above, dir)
		if dir == filepath.Dir(dir) {
			break
		}
	}
	for _, dir := range slices.Backward(above) {
		if !a.hasAccess(dir, 1) {
			return dir
		}
	}
	if !a.hasAccess(real, bit) {
		return real
	}
	return ""
}

// hasAccess reports whether the account has the permission bit on path. It uses the first class that applies: owner, ACL
// entry, group or other.
func (a account) hasAccess(path string, bit uint32) bool {
	info, err := os.Stat(path)
	uid, gid, found := ownerOf(path)
	if err != nil || !found {
		return true
	}
	mode := uint32(info.Mode().Perm())
	switch {
	case uid == a.uid:
		mode >>= 6
	case a.aclBits(path)&bit != 0: // with an ACL, the group bits hold its mask
		mode >>= 3
	case slices.Contains(a.groups, gid):
		mode >>= 3
	}
	return mode&bit != 0
}
