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

// owner tells root what the user cannot open to whom the data directory belongs: root opens everything, and it is that user who
// runs the node. It goes by modes and POSIX ACLs; where others give more it is a warning too many, so it refuses nothing.
func (e *examination) owner() {
	if e.host.EUID != 0 {
		return
	}
	uid, gid, there := belongsTo(e.Cluster.DataDir)
	if !there || uid == 0 {
		return // it is made by whoever starts the node
	}
	who := identify(uid, gid)
	for _, k := range e.keys.keys {
		if k.file == "" || !e.relevant(k.path) {
			continue
		}
		for _, path := range textsOf(k.into) {
			if at := who.barred(path, 4); at != "" {
				e.tell(k.path, "%s is not readable by %s, who owns cluster.datadir and runs the node: run %s", path, who.name, who.remedy(at))
			}
		}
	}
	if root := e.Storage.Filesystem.RootDirectory; e.Storage.Driver == "filesystem" && exists(root) {
		if at := who.barred(root, 2); at != "" {
			e.tell("storage.filesystem.rootdirectory", "%s is not writable by %s, who owns cluster.datadir and runs the node: run `chown -R %s %s`",
				root, who.name, who.name, at)
		}
	}
}

// belongsTo answers whose a file or directory is.
func belongsTo(path string) (uid, gid uint32, there bool) {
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

// person is a user as modes of files see one.
type person struct {
	// name and group are those of people, or numbers.
	name, group string
	uid         uint32
	groups      []uint32
}

func identify(uid, gid uint32) person {
	p := person{name: strconv.FormatUint(uint64(uid), 10), group: strconv.FormatUint(uint64(gid), 10), uid: uid, groups: []uint32{gid}}
	if g, err := user.LookupGroupId(p.group); err == nil {
		p.group = g.Name
	}
	u, err := user.LookupId(p.name)
	if err != nil {
		return p // such as one that only a container knows
	}
	p.name = u.Username
	ids, err := u.GroupIds()
	if err != nil {
		return p
	}
	for _, id := range ids {
		if n, err := strconv.ParseUint(id, 10, 32); err == nil {
			p.groups = append(p.groups, uint32(n))
		}
	}
	return p
}

// remedy is what root types to let the person read a file, or into a folder.
func (p person) remedy(at string) string {
	mode := "640"
	if info, err := os.Stat(at); err == nil && info.IsDir() {
		mode = "g+rx"
	}
	return fmt.Sprintf("`chgrp %s %s && chmod %s %s`", p.group, at, mode, at)
}

// barred answers the first file or folder on the way to path that is closed to the person; bit is 4 to read it, 2 to write. What
// cannot be looked at counts as open: others say that.
func (p person) barred(path string, bit uint32) string {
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
		if !p.may(dir, 1) {
			return dir
		}
	}
	if !p.may(real, bit) {
		return real
	}
	return ""
}

// may goes by the three triples of a mode: the first that is meant for the person decides.
func (p person) may(path string, bit uint32) bool {
	info, err := os.Stat(path)
	uid, gid, there := belongsTo(path)
	if err != nil || !there {
		return true
	}
	mode := uint32(info.Mode().Perm())
	switch {
	case uid == p.uid:
		mode >>= 6
	case p.granted(path)&bit != 0: // the triple of the group is the ACL's mask
		mode >>= 3
	case slices.Contains(p.groups, gid):
		mode >>= 3
	}
	return mode&bit != 0
}
